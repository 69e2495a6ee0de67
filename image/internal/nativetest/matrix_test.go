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
)

var (
	pairsFlag = flag.Int("pairs", 3*runtime.NumCPU(), "TestMatrix: how many pairs run side by side; most of the time they wait")
	cellsFlag = flag.String("cells", ".", "TestMatrix: run the cells whose names match")
)

// runCell runs a cell on a pair of its own.
func runCell(t *testing.T, cell matrix.Cell) {
	ctx, pair := startPair(t, pairlab.Config{})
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
	t.Parallel()
	cells := matrix.Cells()
	runCell(t, cells[slices.IndexFunc(cells, func(c matrix.Cell) bool { return c.Name() == "protected:host-killed-primary" })])
}

// TestMatrix runs all cells that need no emulated host, or those of them that -cells names.
func TestMatrix(t *testing.T) {
	cells := slices.DeleteFunc(matrix.Cells(), func(c matrix.Cell) bool { return !c.Native() })
	if len(cells) < 75 {
		t.Errorf("only %d cells run on a native pair", len(cells))
	}
	cells, err := matrix.Select(cells, *cellsFlag)
	if err != nil {
		t.Fatal(err)
	}
	begun, places := time.Now(), make(chan struct{}, *pairsFlag)
	var all sync.WaitGroup
	for _, cell := range cells { // not t.Parallel, whose limit is for tests that compute
		places <- struct{}{}
		all.Go(func() {
			defer func() { <-places }()
			t.Run(cell.Name(), func(t *testing.T) { runCell(t, cell) })
		})
	}
	all.Wait()
	t.Logf("%d cells in %v", len(cells), time.Since(begun).Round(time.Second))
}
