package volume

import (
	"errors"
	"testing"

	"github.com/duet-ft/duet/hvd/iscsi"
)

// TestFormatMeetsHost has a host that waits for the volume open and reserve it before each of Format's writes in turn, as soon as it can be opened.
func TestFormatMeetsHost(t *testing.T) {
	ctx, met := t.Context(), 0
	for at, n := 1, 1; at <= n; at++ {
		m := NewMemory(64<<20/512, 512)
		tool, host := m.Session("tool"), m.Session("host")
		var v *Volume
		n = 0
		tool.Fault = func(op Op, _ uint64, _ int) Fault {
			if op != OpWrite && op != OpSync {
				return Fault{}
			}
			if n++; n == at {
				if opened, err := Open(ctx, host); err == nil {
					v = opened
					must(t, host.Join(ctx))
				}
			}
			return Fault{}
		}
		if err := Format(ctx, tool); err != nil {
			t.Fatalf("a host came before write %d: %v", at, err)
		}
		if v == nil {
			continue
		}
		met++
		n++ // Format has ended early
		must(t, v.Repair(ctx))
		if h, err := Inspect(ctx, host); err != nil || h.Err != nil || h.Damaged() {
			t.Errorf("a host came before write %d, and has repaired the volume: %+v, %v", at, h, err)
		}
	}
	if met < 2 {
		t.Errorf("a host could open the volume before %d writes only", met)
	}
}

// TestFormatMeetsStranger expects a failure if somebody reserves the volume before it is Duet's.
func TestFormatMeetsStranger(t *testing.T) {
	m := NewMemory(64<<20/512, 512)
	tool := m.Session("tool")
	tool.Fault = func(op Op, _ uint64, _ int) Fault {
		if op == OpWrite {
			must(t, m.Session("stranger").Join(t.Context()))
		}
		return Fault{}
	}
	if err := Format(t.Context(), tool); !errors.Is(err, iscsi.ErrReservationConflict) {
		t.Errorf("Format: %v, want a reservation conflict", err)
	}
}
