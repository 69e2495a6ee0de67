package boottest

import (
	"context"
	"fmt"
	"net"
	"regexp"
	"slices"
	"testing"
	"time"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/image/lab"
	"github.com/duet-ft/duet/image/progress"
	"github.com/duet-ft/duet/image/tier"
)

// TestPowerOff has a host with a hardware watchdog power off by its API, and switches it on again.
func TestPowerOff(t *testing.T) {
	tier.In(t, "ci")
	l := startBeside(t)
	h := boot(t, l, lab.HostConfig{
		Name: "off", Number: 24, Extra: []string{"-global", "ICH9-LPC.noreboot=false"},
		Perm: map[string][]byte{"duet/host.json": []byte(`{"name": "a", "token": "t"}`)},
	})
	c := api.Dial(api.Config{Address: h.IP(), Token: "t", DialContext: func(ctx context.Context, _, address string) (net.Conn, error) {
		return l.Net.Dial(ctx, address)
	}})
	defer c.Close()
	await := func(what string, look func(context.Context) (bool, string)) {
		t.Helper()
		if err := progress.Until(t.Context(), time.Second, h.Watch, what, look); err != nil {
			t.Fatalf("%v\n%s", err, h.ConsoleTail())
		}
	}
	var host api.Host
	answers := func(ctx context.Context) (ok bool, detail string) {
		var err error
		host, err = c.Host(ctx)
		return err == nil, fmt.Sprint(err)
	}
	await("the API", answers)
	if _, err := c.ShutdownHost(t.Context(), "", false); err != nil {
		t.Fatal(err)
	}
	await("the host to power off", func(context.Context) (bool, string) { return h.Off() != nil, "it is on" })
	if err := h.Machine().Err(); err != nil || h.Console().Find(regexp.MustCompile(`reboot: Power down`)) == "" {
		t.Fatalf("the emulator has ended without a power-off: %v\n%s", err, h.ConsoleTail())
	}

	c.Close()
	if err := h.Boot(); err != nil {
		t.Fatal(err)
	}
	await("the API", answers)
	if host.Drained || host.ShuttingDown != "" {
		t.Errorf("after power-on: %+v", host)
	}
	events, err := c.Events(t.Context())
	if !slices.ContainsFunc(events, func(e api.Event) bool { return e.Reason == api.ReasonPoweredOff }) {
		t.Errorf("the last event before the power-off isn't on the disk: %+v, %v", events, err)
	}
}
