package sim

import (
	"strings"
	"testing"

	"github.com/duet-ft/duet/image/tier"
)

// TestRollbacks: no guest writes to a volume that has lost what it acknowledged, and none boots
// from one that is behind what its host remembers.
func TestRollbacks(t *testing.T) {
	tier.In(t, "slow")
	n := max(200, *seedsFlag/10)
	if total := play(t, n, Options{Rollbacks: true}); uint64(total.Reported) < n/5 {
		t.Errorf("only %d of %d rollbacks were reported", total.Reported, n)
	}
}

// In these histories the volume goes back to before a takeover while the other host is frozen.
func TestRollbackDoesNotUndoATakeover(t *testing.T) {
	for _, seed := range []uint64{276, 553, 740, 53594, 104427, 142358794} {
		count, err := Run(seed, Options{Rollbacks: true, Kind: EitherKind})
		if err != nil || count.Reported == 0 {
			t.Errorf("seed %d: %d reports, %v", seed, count.Reported, err)
		}
	}
	// Here no heartbeat reaches the frozen host, which is the limit that the manual states.
	if count, err := Run(90482, Options{Rollbacks: true, Kind: EitherKind}); err != nil || count.Unheard != 1 {
		t.Errorf("%d takeovers were unheard, %v", count.Unheard, err)
	}
}

// TestRollbackMutations shows that each part of the proof is needed.
func TestRollbackMutations(t *testing.T) {
	for name, b := range map[string]bugs{"samples": {noSamples: true}, "the host's memory": {hostsForget: true}} {
		t.Run("without "+name, func(t *testing.T) {
			t.Parallel()
			for seed := uint64(1); seed <= 2000; seed++ {
				_, err := Run(seed, Options{Rollbacks: true, bugs: b})
				if err != nil && strings.Contains(err.Error(), "lacks what its guest has acknowledged") {
					t.Log(err)
					return
				}
			}
			t.Error("no guest wrote to a stale volume")
		})
	}
}
