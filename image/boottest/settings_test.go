package boottest

import (
	"context"
	"errors"
	"fmt"
	"net"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/image/lab"
	"github.com/duet-ft/duet/image/progress"
	"github.com/duet-ft/duet/image/tier"
)

// TestCutOffByASetting moves a host to a VLAN that the network doesn't have. It comes back after
// two minutes, and the second time by a power cut.
func TestCutOffByASetting(t *testing.T) {
	tier.In(t, "nightly", tier.Cost{Cores: 2, Minutes: 4})
	const token = "0123456789abcdef"
	l, ctx := start(t), t.Context()
	h, err := l.NewHost(ctx, lab.HostConfig{
		Name: "cut-off", Number: 32, Perm: map[string][]byte{"duet/host.json": []byte(`{"token": "` + token + `"}`)},
	})
	if err = errors.Join(err, h.Boot()); err != nil {
		t.Fatal(err)
	}
	c := api.Dial(api.Config{
		Address: h.IP(), Token: token,
		DialContext: func(ctx context.Context, _, address string) (net.Conn, error) { return l.Net.Dial(ctx, address) },
	})
	await := func(what string, cond func(api.Settings) bool) {
		t.Helper()
		if err := progress.Until(ctx, time.Second, h.Watch, what, func(ctx context.Context) (bool, string) {
			ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
			defer cancel()
			s, err := c.Settings(ctx, "")
			return err == nil && cond(s), fmt.Sprint(s.Unconfirmed, err)
		}); err != nil {
			t.Fatal(err, h.ConsoleTail())
		}
	}
	await("the image's key for updates", func(s api.Settings) bool { return strings.Contains(string(s.Fields), "update_key") })
	for _, powerCut := range []bool{false, true} {
		from := h.Console().Now()
		if _, err := c.ChangeSettings(ctx, []byte(`{"vlan": 42, "mtu": 9000}`), api.SettingsChange{}); err != nil {
			t.Fatal(err)
		}
		limited, cancel := progress.Context(ctx, h.Watch)
		_, err := h.Machine().Wait(limited, regexp.MustCompile(`undone unless they are confirmed`), from)
		cancel()
		if powerCut {
			err = errors.Join(err, h.Kill(), h.Boot())
		}
		if err != nil {
			t.Fatal(err)
		}
		await("the old network", func(s api.Settings) bool {
			if s.Unconfirmed != nil {
				t.Fatal("the host can be reached outside of its VLAN")
			}
			return strings.Contains(s.Undone, "mtu, vlan") && !strings.Contains(string(s.Fields), "vlan")
		})
	}
}
