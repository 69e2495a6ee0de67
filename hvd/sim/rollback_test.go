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
