package main

import (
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
