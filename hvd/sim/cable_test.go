package sim

import (
	"testing"
	"time"

	"github.com/duet-ft/duet/ftlink/pair"
)

// movesInTime pulls the cable that the primary's clients and volume share, in a world with the
// product's timings, and reports whether the other host runs the VM 3 s later.
func movesInTime(t *testing.T, seed uint64, b bugs) bool {
	w := newWorld(seed, Options{Long: true, OneAtATime: true, Keep: []Step{}, bugs: b})
	defer w.close()
	w.play(5*time.Second + w.between(0, time.Second)) // at any time between two reads of the block
	live, standby := w.protected()
	if live == nil || standby == nil {
		t.Fatalf("seed %d: not protected", seed)
	}
	w.pullCable(live.host, w.lasts(time.Minute), true)
	if w.play(w.now + 3*time.Second); w.err != nil {
		t.Fatalf("seed %d: %v", seed, w.err)
	}
	return w.copyIn(pair.Alone) == standby
}

func TestPulledCableMovesVMWithinThreeSeconds(t *testing.T) {
	found := false
	for seed := range uint64(30) {
		found = found || !movesInTime(t, seed, bugs{ignoresCut: true})
		if !movesInTime(t, seed, bugs{}) {
			t.Errorf("seed %d: the VM hasn't moved", seed)
		}
	}
	if !found {
		t.Error(`the mutation "the process isn't told of the cable" isn't found`)
	}
}
