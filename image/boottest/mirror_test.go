package boottest

import (
	"testing"

	"github.com/duet-ft/duet/image/matrix"
	"github.com/duet-ft/duet/image/pairlab"
	"github.com/duet-ft/duet/image/tier"
)

// TestMirrorPowerCut cuts the power of both hosts and of the witness while clients write. The
// hosts' disks lose a random part of what wasn't flushed, so this tries the real disk code.
func TestMirrorPowerCut(t *testing.T) {
	tier.In(t, "nightly", tier.Cost{Cores: 2, Minutes: 8})
	p := startPair(t, pairlab.Config{Target: pairlab.Mirror, StorageNetwork: true})
	p.protected(t)
	trial, err := matrix.New(p.ctx, p.pair, nil, func(line string) { t.Log(line) })
	if err != nil {
		t.Fatal(err)
	}
	// Whichever host leads will do, and a switchover would cost minutes.
	leader, err := p.pair.WaitMirrored(p.ctx)
	if err != nil {
		t.Fatal(err)
	}
	side := map[bool]matrix.Side{true: matrix.Primary, false: matrix.Secondary}[leader == p.primary]
	cells, err := matrix.Select(matrix.CellsOn(pairlab.Mirror), "protected:power-cut-both,"+side.String()+"-leads")
	if err != nil {
		t.Fatal(err)
	}
	out, err := trial.Run(p.ctx, cells[0])
	if err != nil {
		t.Fatal(err)
	}
	t.Logf("%v\ndisk of a: %+v\ndisk of b: %+v", out, p.pair.Disks("a")[0].Counts(), p.pair.Disks("b")[0].Counts())
	if err := p.pair.Alone(p.ctx); err != nil {
		t.Fatal(err)
	}
	endTrial(t, p.ctx, p.pair, trial)
}
