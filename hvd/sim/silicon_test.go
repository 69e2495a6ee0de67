package sim

import (
	"strings"
	"testing"

	"github.com/duet-ft/duet/image/tier"
)

// TestSeedsOnSilicon: with points, counters that are late and bits that differ unseen, all holds that holds without them. Above all, what
// leaves at the level verified was executed equally (checkVerified).
func TestSeedsOnSilicon(t *testing.T) {
	tier.In(t, "slow")
	o := Options{Silicon: true}
	play(t, *seedsFlag/5, o)
	var met silicon
	for seed := uint64(1); seed <= 2000 && (met.points == 0 || met.missed == 0 || met.unseen == 0); seed++ {
		w, err := run(seed, o)
		if err != nil {
			t.Fatal(err)
		}
		met = silicon{met.points + w.silicon.points, met.missed + w.silicon.missed, met.unseen + w.silicon.unseen}
	}
	if met.points == 0 || met.missed == 0 || met.unseen == 0 {
		t.Errorf("the histories met %+v", met)
	}
}

// TestMissedPointIsNoExecution has a secondary that missed a point acknowledge its log, and wants that found.
func TestMissedPointIsNoExecution(t *testing.T) {
	tier.In(t, "slow")
	const most = 10000
	for seed := uint64(1); seed <= most; seed++ {
		if _, err := Run(seed, Options{Silicon: true, bugs: bugs{missedCounts: true}}); err != nil && strings.Contains(err.Error(), "has not executed with the same outcome") {
			t.Log(err)
			return
		}
	}
	t.Fatalf("not found in %d seeds", most)
}
