package sim

import (
	"strings"
	"testing"

	"github.com/duet-ft/duet/image/tier"
)

// TestDroppedFUAIsFound has the mirror lose its cache behind commits that had neither FUA nor a sync.
func TestDroppedFUAIsFound(t *testing.T) {
	for name, kind := range map[string]Kind{"lockstep": Lockstep, "checkpoints": Checkpoints} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			for seed := uint64(1); seed <= 2000; seed++ {
				_, err := Run(seed, Options{Kind: kind, Mirror: true, bugs: bugs{dropsFUA: true}})
				if err == nil || !strings.Contains(err.Error(), "clients were told") || strings.Contains(err.Error(), "failed flush") {
					continue
				}
				t.Log(err)
				if _, err := Run(seed, Options{Kind: kind, Mirror: true}); err != nil {
					t.Errorf("without the mistake: %v", err)
				}
				return
			}
			t.Error("no acknowledged write was lost")
		})
	}
}

// TestRollbacksWithFUA is TestRollbacks where a commit ends without a sync.
func TestRollbacksWithFUA(t *testing.T) {
	tier.In(t, "slow")
	n := max(50, *seedsFlag/50)
	if total := play(t, n, Options{Mirror: true, Rollbacks: true}); total.Reported == 0 || total.SkippedSyncs == 0 {
		t.Errorf("%d rollbacks were reported, and %d syncs skipped", total.Reported, total.SkippedSyncs)
	}
}
