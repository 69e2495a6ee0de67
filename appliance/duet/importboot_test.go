package main

import (
	"bytes"
	"encoding/json"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/diskimage/formats"
	"github.com/duet-ft/duet/hvd/diskimage/ovf"
)

// TestImportOnOlderHosts: what the VM had, and a host doesn't know, is left out and told. What the user has asked for isn't.
func TestImportOnOlderHosts(t *testing.T) {
	for who, refusal := range map[string]error{
		"this host":      api.Errorf(http.StatusBadRequest, `invalid VM definition: unknown field "boot" or "more_nics"`),
		"the other host": api.Refusef(http.StatusConflict, api.ReasonOlderPartner, "update that host first"),
	} {
		host := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if b, _ := io.ReadAll(r.Body); bytes.Contains(b, []byte(`"boot"`)) || bytes.Contains(b, []byte(`"more_nics"`)) {
				api.WriteError(w, refusal.(*api.Error))
				return
			}
			_ = json.NewEncoder(w).Encode(api.VM{Name: "db"})
		}))
		defer host.Close()
		var said strings.Builder
		e := env{client: api.Dial(api.Config{Address: host.Listener.Addr().String()}), out: &said, notes: &said, timeout: time.Minute}
		defer e.client.Close()
		define := func(args ...string) (plan, error) {
			w, _ := parseWishes(args)
			p, _ := makePlan(ovf.Machine{UEFI: true, MACs: []string{"", ""}, Disks: []ovf.Disk{{File: "a", Size: 1}}}, "db.ova", w)
			return p, definePlanned(t.Context(), e, p)
		}
		p, err := define()
		if err == nil {
			err = chooseBoot(t.Context(), e, p, &formats.Machine{Machine: ovf.Machine{UEFI: true}}, nil)
		}
		for _, want := range []string{"only its first network card, as the release of " + who, "boots directly, though it started by UEFI before: the release of " + who} {
			if err != nil || !strings.Contains(said.String(), want) {
				t.Errorf("%v; it doesn't say %q:\n%s", err, want, &said)
			}
		}
		for _, arg := range []string{"boot=firmware", "nic2=vlan=30"} {
			if _, err := define(arg); err == nil {
				t.Errorf("%s is dropped for %s", arg, who)
			}
		}
	}
}
