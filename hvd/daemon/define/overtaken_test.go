package define

import (
	"errors"
	"testing"

	"github.com/duet-ft/duet/hvd/volume"
)

// The partner takes the VM, as for zeroing, before each access of this host's Take in turn.
func TestTakeReportsWhoOvertookIt(t *testing.T) {
	ctx := t.Context()
	for _, done := range []bool{false, true} {
		for n, overtaken := 1, true; overtaken; n++ {
			m, v, s := formatted(t)
			def, err := Create(ctx, v, volume.Definition{Name: "db", MemoryMiB: 64, Disks: []volume.DiskDef{{Name: "root", SizeBytes: 1 << 20}}})
			if err != nil {
				t.Fatal(err)
			}
			partner := other(t, m)
			overtaken = false
			between(s, n, func() {
				h, err := Take(ctx, partner, "b", def)
				if overtaken = err == nil; overtaken && done {
					_ = h.Release(ctx) // Otherwise the check below fails.
				}
			})
			_, err = Take(ctx, v, "a", def)
			if held := overtaken && !done; held != errors.Is(err, ErrHeld) || !held && err != nil {
				t.Errorf("before access %d, done %t: %v", n, done, err)
			}
		}
	}
}
