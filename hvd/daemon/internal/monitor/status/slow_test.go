package status

import (
	"slices"
	"testing"
	"time"

	"github.com/duet-ft/duet/hvd/api"
)

// TestSlowedDoesNotFlicker has a guest on the other host whose load hovers around the limit for
// longer than the hold, stops for a moment, and ends.
func TestSlowedDoesNotFlicker(t *testing.T) {
	f, lines := good(), []string{}
	f.VMs = []api.VM{{Name: "db", Role: "secondary"}}
	for _, phase := range [][2]int{{9, 5}, {10, 1}, {5, 30}, {0, 10}, {60, 5}, {2, 20}, {9, 5}} {
		c := &api.Checkpoints{SlowedPercent: phase[0]}
		f.Partner.VMs = []api.Copy{{Name: "db", Role: "primary", Live: true, Protected: true, VMState: api.VMState{Checkpoints: c}}}
		for range phase[1] {
			f.Now = f.Now.Add(time.Second)
			f.Lags = f.Lags.After(f)
			v := Of(f).VMs[0]
			if v.Checkpoints != c || v.Is != api.IsProtected || !slices.Contains(v.Can, "switchover") {
				t.Fatalf("%+v", v)
			}
			lines = append(lines, v.State+": "+v.Line)
		}
	}
	want := []string{"ok: is protected", "warning: is slowed down: it changes its memory faster than checkpoints reach host a", "ok: is protected"}
	if got := slices.Compact(lines); !slices.Equal(got, want) {
		t.Errorf("the VM was %q", got)
	}
}
