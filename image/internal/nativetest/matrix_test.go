package nativetest

import (
	"flag"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/duet-ft/duet/hvd/volume"
	"github.com/duet-ft/duet/image/internal/modelguest"
	"github.com/duet-ft/duet/image/matrix"
	"github.com/duet-ft/duet/image/pairlab"
	"github.com/duet-ft/duet/image/tier"
)

var (
	pairsFlag     = flag.Int("pairs", 2*runtime.NumCPU(), "TestMatrix: how many pairs run side by side; each takes a third of a slow core")
	cellsFlag     = flag.String("cells", ".", "TestMatrix: run the cells whose names match")
	referenceFlag = flag.String("reference", "^protected:(host-killed-primary|process-killed-secondary)$",
		"TestReferenceVM: run the cells whose names match")
	gibFlag    = flag.Int("gib", modelguest.Reference.Load.MemoryGiB, "TestReferenceVM: its modelled memory")
	targetFlag = flag.String("target", "", "TestMatrix, TestReferenceVM, TestSoak, TestOwnersAndFaults: what the volume is on, one of pairlab.Targets")
	cpusFlag   = flag.Int("cpus", 0, "TestMatrix, TestSoak, TestLargeFrames: protect the guests by checkpoints, with so many CPUs")
)

// bothKinds are the cells that run a second time without -cpus, for a guest with 4 CPUs.
var bothKinds = []string{
	"protected:host-killed-primary", "protected:host-killed-secondary", "protected:link-cut-both", "protected:volume-stalled-primary",
	"seeding:process-killed-secondary", "switching-over:process-killed-primary",
}

// onMirror are the cells of the mirror's matrix that run without -target, too.
var onMirror = []string{
	"protected:host-killed-primary,primary-leads", "protected:cables-pulled-primary,secondary-leads",
	"protected:flushes-fail-secondary,secondary-leads", "protected:disk-replaced-primary,primary-leads",
	"protected:witness-off-killed-forced-secondary,secondary-leads",
}

// runCell runs a cell on a pair of its own.
func runCell(t *testing.T, cell matrix.Cell, cfg pairlab.Config) {
	if cell.Slows && cfg.CPUs > 0 && cfg.Define == nil { // as in TestGuestOutrunsLink, hot pages alone slow nobody down
		cfg.Define = func(d *volume.Definition) { d.MemoryMiB += 48 }
	}
	if cell.Mirror {
		cfg.Target, cfg.NoWitness = pairlab.Mirror, cell.NoWitness
	}
	ctx, pair := startPair(t, cfg)
	trial, err := matrix.New(ctx, pair, nil, func(line string) { t.Log(line) })
	if err != nil {
		t.Fatal(err)
	}
	defer trial.Close()
	if cell.Mirror { // a resync and a state transfer follow each other, and both need the time
		trial.Rest = 100 * time.Millisecond
	}
	begun := time.Now()
	out, err := trial.Run(ctx, cell)
	if err != nil {
		t.Fatal(err)
	}
	if t.Log(out); cfg.Profile != nil {
		reply, err := dial(ctx, t, pair.Dial).do("BLOCKS")
		blocks, parseErr := strconv.Atoi(strings.TrimPrefix(reply, ":"))
		check(t, err, parseErr)
		if t.Logf("%.0f random writes a second", float64(blocks)/time.Since(begun).Seconds()); blocks == 0 {
			t.Error("the guest has written nothing")
		}
	}
}

// TestFailover cuts the power of the primary while clients write.
func TestFailover(t *testing.T) {
	tier.In(t, "ci")
	t.Parallel()
	cells := matrix.Cells()
	runCell(t, cells[slices.IndexFunc(cells, func(c matrix.Cell) bool { return c.Name() == "protected:host-killed-primary" })], pairlab.Config{})
}

// TestMatrix runs all cells that need no emulated host, or those of them that -cells names.
func TestMatrix(t *testing.T) {
	tier.In(t, "ci")
	cells := slices.DeleteFunc(matrix.CellsOn(*targetFlag), func(c matrix.Cell) bool { return !c.Native() })
	if len(cells) < 75 {
		t.Errorf("only %d cells run on a native pair", len(cells))
	}
	for _, name := range bothKinds {
		if _, err := matrix.Select(matrix.Cells(), name); err != nil {
			t.Error(err)
		}
	}
	for _, name := range onMirror {
		cell, err := matrix.Select(matrix.CellsOn(pairlab.Mirror), name)
		if check(t, err); *targetFlag == "" {
			cells = append(cells, cell...)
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
			t.Run(name, func(t *testing.T) { runCell(t, cell, pairlab.Config{CPUs: cpus, Target: *targetFlag}) })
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

// TestReferenceVM runs cells with the reference VM, one at a time: its writes take both cores.
func TestReferenceVM(t *testing.T) {
	tier.In(t, "ci")
	cells, err := matrix.Select(slices.DeleteFunc(matrix.CellsOn(*targetFlag), func(c matrix.Cell) bool { return !c.Native() }), *referenceFlag)
	check(t, err)
	profile := modelguest.Reference
	profile.Load.MemoryGiB = *gibFlag
	for _, cell := range cells {
		t.Run(cell.Name(), func(t *testing.T) { runCell(t, cell, pairlab.Config{Profile: &profile}) })
	}
}
