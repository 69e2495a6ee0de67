package machine

import (
	"testing"

	"github.com/duet-ft/duet/hvd/kvm"
)

// TestUndefinedIsNotCompared changes one copy's registers as a processor may, and as it may not.
func TestUndefinedIsNotCompared(t *testing.T) {
	for _, c := range []struct {
		what       string
		change     func(s *kvm.State)
		now, first bool // it counts from version 4 on, and before
	}{
		{"what is left in an unusable DS", func(s *kvm.State) { d := &s.Sregs.DS; d.Base, d.Limit, d.Type, d.DPL, d.G = 1, 2, 3, 3, 1 }, false, true},
		{"the limit of an unusable FS", func(s *kvm.State) { s.Sregs.FS.Limit = 1 }, false, true},
		{"the type of an unusable SS", func(s *kvm.State) { s.Sregs.SS.Type = 3 }, false, true},
		{"the base of an unusable LDT", func(s *kvm.State) { s.Sregs.LDT.Base = 1 }, false, true},
		{"the base of an unusable FS", func(s *kvm.State) { s.Sregs.FS.Base = 1 }, true, true},
		{"the base of an unusable GS", func(s *kvm.State) { s.Sregs.GS.Base = 1 }, true, true},
		{"the level of an unusable SS", func(s *kvm.State) { s.Sregs.SS.DPL = 3 }, true, true},
		{"the selector of an unusable DS", func(s *kvm.State) { s.Sregs.DS.Selector = 3 }, true, true},
		{"the limit of a usable ES", func(s *kvm.State) { s.Sregs.ES.Limit = 1 }, true, true},
		{"the high half of SYSENTER_EIP", func(s *kvm.State) { s.MSRs[2] = 1 << 40 }, true, false},
		{"which components are in use", func(s *kvm.State) { s.XSAVE[512] = 7 }, false, false},
	} {
		for whole, want := range map[bool]bool{true: c.now, false: c.first} {
			var one kvm.State
			r := &one.Sregs
			r.DS.Unusable, r.FS.Unusable, r.GS.Unusable, r.SS.Unusable, r.LDT.Unusable = 1, 1, 1, 1, 1
			other := one
			c.change(&other)
			clearUndefined(&one, whole)
			clearUndefined(&other, whole)
			if counts := one != other; counts != want {
				t.Errorf("%s, from version 4 on %v: it counts: %v", c.what, whole, counts)
			}
		}
	}
}
