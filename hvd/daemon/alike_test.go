package daemon

import (
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/duet-ft/duet/hvd/api"
)

func TestUPSOnOneHostOnly(t *testing.T) {
	a, b := configurable(t)
	a.format(t)
	a.start(t)
	silent, err := net.Listen("tcp", "127.0.0.1:0")
	state := filepath.Join(filepath.Dir(b.opt.Config), "settings.json")
	if err := errors.Join(err, os.WriteFile(state, []byte(`{"new": true}`), 0o600)); err != nil {
		t.Fatal(err)
	}
	defer silent.Close()
	c := a.awaitSettings(t, "s3cret", "a is up", has("name"))
	change(t, c, "", fmt.Sprintf(`{"ups": {"server": %q, "name": "ups"}}`, silent.Addr()))
	b.start(t)
	b.awaitSettings(t, "s3cret", "the new host has the UPS", has(`"ups"`))
	a.awaitReady(t, "s3cret")
	await := func(what string, warns bool) (s api.Status) {
		a.eventually(t, what, func() bool {
			var err error
			s, err = c.Status(t.Context())
			return err == nil && warns == slices.ContainsFunc(s.Components, func(c api.Component) bool {
				return c.Reason == api.ReasonSettingsDiffer && strings.HasSuffix(c.Text, "differ in ups (a: set, b: none)")
			})
		})
		return s
	}
	change(t, c, "b", `{"ups": null}`)
	a.eventually(t, "duet status succeeds all the same", func() bool { return await("the warning", true).Grade == api.Fine })
	if _, err := c.ChangeSettings(t.Context(), []byte(`{"ups": null}`), api.SettingsChange{Host: "b", Alone: true}); err != nil {
		t.Fatal(err)
	}
	await("no warning of a deliberate difference", false)
}
