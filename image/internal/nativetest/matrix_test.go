package nativetest

import (
	"flag"
	"runtime"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/duet-ft/duet/image/matrix"
	"github.com/duet-ft/duet/image/pairlab"
	"github.com/duet-ft/duet/image/tier"
)

var (
	pairsFlag = flag.Int("pairs", 2*runtime.NumCPU(), "TestMatrix: how many pairs run side by side; each takes a third of a slow core")
	cellsFlag = flag.String("cells", ".", "TestMatrix: run the cells whose names match")
	cpusFlag  = flag.Int("cpus", 0, "TestMatrix, TestSoak, TestLargeFrames: protect the guests by checkpoints, with so many CPUs")
)

// bothKinds are the cells that run a second time without -cpus, for a guest with 4 CPUs.
var bothKinds = []string{
	"protected:host-killed-primary", "protected:host-killed-secondary", "protected:link-cut-both", "protected:volume-stalled-primary",
	"seeding:process-killed-secondary", "switching-over:process-killed-primary",
}

// runCell runs a cell on a pair of its own; cpus is pairlab.Config.CPUs.
func runCell(t *testing.T, cell matrix.Cell, cpus int) {
	ctx, pair := startPair(t, pairlab.Config{CPUs: cpus})
	trial, err := matrix.New(ctx, pair, nil, func(line string) { t.Log(line) })
	if err != nil {
		t.Fatal(err)
	}
	defer trial.Close()
	out, err := trial.Run(ctx, cell)
	if err != nil {
		t.Fatal(err)
	}
	t.Log(out)
}

// TestFailover cuts the power of the primary while clients write.
func TestFailover(t *testing.T) {
	tier.In(t, "native-failovers", "race")
	t.Parallel()
	cells := matrix.Cells()
	runCell(t, cells[slices.IndexFunc(cells, func(c matrix.Cell) bool { return c.Name() == "protected:host-killed-primary" })], 0)
}

// TestMatrix runs all cells that need no emulated host, or those of them that -cells names.
func TestMatrix(t *testing.T) {
	tier.In(t, "native-matrix", "race")
	cells := slices.DeleteFunc(matrix.Cells(), func(c matrix.Cell) bool { return !c.Native() })
	if len(cells) < 75 {
		t.Errorf("only %d cells run on a native pair", len(cells))
	}
	for _, name := range bothKinds {
		if _, err := matrix.Select(cells, name); err != nil {
			t.Error(err)
		}
	}
	cells, err := matrix.Select(cells, *cellsFlag)
	if err != nil {
		t.Fatal(err)
	}
	begun, places := time.Now(), make(chan struct{}, *pairsFlag)
	var all sync.WaitGroup
	run := func(name string, cell matrix.Cell, cpus int) { // not t.Parallel, whose limit is for tests that compute
		places <- struct{}{}
		all.Go(func() {
			defer func() { <-places }()
			t.Run(name, func(t *testing.T) { runCell(t, cell, cpus) })
		})
	}
	for _, cell := range cells {
		if run(cell.Name(), cell, *cpusFlag); *cpusFlag == 0 && slices.Contains(bothKinds, cell.Name()) {
			run(cell.Name()+",4-cpus", cell, 4)
		}
	}
	all.Wait()
	t.Logf("%d cells in %v", len(cells), time.Since(begun).Round(time.Second))
}
