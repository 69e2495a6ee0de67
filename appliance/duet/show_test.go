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
