package main

import (
	"strings"
	"testing"

	"github.com/duet-ft/duet/hvd/api"
)

// Only the primary sets Protected, and its secondary must not say the opposite.
func TestProtectionOnBothHosts(t *testing.T) {
	for want, vm := range map[string]api.VM{
		"yes":          {Role: "primary", Protected: true},
		"by this host": {Role: "secondary"},
		"no":           {Role: "receiving"},
		"no, as told":  {Role: "secondary", Unprotected: true},
	} {
		if got := protection(vm); got != want {
			t.Errorf("%s: %q, want %q", vm.Role, got, want)
		}
	}
}

func TestShowCheckpoints(t *testing.T) {
	v := api.VM{Live: true}
	v.Checkpoints = &api.Checkpoints{Count: 4, Pages: 1000, PauseMedianMS: 0.5, PauseP99MS: 2, SlowedPercent: 30}
	var out strings.Builder
	showCheckpoints(&out, v)
	for _, want := range []string{"4, of 250 pages", "0.50 ms, 99 % below 2.00 ms", "slowed down\t30 %"} {
		if !strings.Contains(out.String(), want) {
			t.Errorf("no %q in\n%s", want, &out)
		}
	}
}

func TestShowAgent(t *testing.T) {
	p := newPair(t, func(h *host) {
		h.extra, h.state = "db", api.VMState{GuestAgent: "qemu-guest-agent", GuestAddresses: &[]string{"192.0.2.7", "2001:db8::7"}}
		h.becomes = []api.VMStatus{{VM: api.VM{VMState: h.state}, LastBackup: &someTime}}
	})
	p.logIn(t)
	for line, want := range map[string][]string{
		"vm show db": {"guest agent qemu-guest-agent guest addresses 192.0.2.7, 2001:db8::7 ", "last backup 2026-01-02 02:00:00"},
		"vm list":    {" 192.0.2.7 "},
	} {
		out, err := duet(t, "", strings.Fields(line)...)
		for _, part := range want {
			if err != nil || !strings.Contains(strings.Join(strings.Fields(out), " "), part) {
				t.Errorf("%s: %v, no %q in\n%s", line, err, part, out)
			}
		}
	}
}
