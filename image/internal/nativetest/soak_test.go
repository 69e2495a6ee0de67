package nativetest

import (
	"cmp"
	"flag"
	"math/rand/v2"
	"testing"

	"github.com/duet-ft/duet/image/matrix"
	"github.com/duet-ft/duet/image/pairlab"
	"github.com/duet-ft/duet/image/tier"
)

var (
	failoversFlag = flag.Int("failovers", 40, "TestSoak: how many failovers")
	seedFlag      = flag.Uint64("seed", 1, "TestSoak, TestBackupsUnderFaults: chooses the faults; 0 draws a seed")
)

// TestSoak has 8 VMs fail over again and again, under random faults on top of each other.
func TestSoak(t *testing.T) {
	tier.In(t, "ci")
	seed := drawSeed(t)
	_, pair := startPair(t, pairlab.Config{Guests: 8, Processors: 1, CPUs: *cpusFlag, Target: *targetFlag})
	report, err := matrix.SoakRandomly(t.Context(), pair, seed, *failoversFlag, func(line string) { t.Log(line) })
	if t.Logf("seed %d: %s", seed, report); err != nil {
		t.Error(err)
	}
}

func drawSeed(t *testing.T) uint64 {
	seed := cmp.Or(*seedFlag, rand.Uint64N(1e9))
	t.Log("seed ", seed)
	return seed
}
