package boottest

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/duet-ft/duet/image/lab"
	"github.com/duet-ft/duet/image/matrix"
	"github.com/duet-ft/duet/image/pairlab"
	"github.com/duet-ft/duet/image/tier"
)

var (
	cellsFlag     = flag.String("cells", ".", "TestMatrix: run the matrix' cells whose names match")
	restFlag      = flag.Bool("cells.rest", false, "TestMatrix: of those, only the cells that no native pair can run")
	failoversFlag = flag.Int("failovers", 0, "TestSoakPair, and TestMatrix before the cells that restart the guest: how often the guest changes hosts")
	lightFlag     = flag.Bool("light", false, "TestMatrix and TestSoakPair: shorten seedings, by a guest whose free memory is zero and clients that rest meanwhile")
)

// soakFailovers is the length of a soak without -failovers.
const soakFailovers = 25

// startTrial makes a pair with a trial on it, which is protected unless the guest is to run alone.
func startTrial(t *testing.T, alone bool) (context.Context, *pairlab.Pair, *matrix.Trial) {
	t.Helper()
	p := startPair(t, pairlab.Config{Proxied: true, StorageNetwork: true, Extra: lab.PCIePort})
	if *lightFlag && !alone {
		p.zeroFreeMemory(t)
	}
	if !alone {
		p.protected(t)
	} else if err := p.pair.Alone(p.ctx); err != nil {
		t.Fatal(err)
	}
	m, err := matrix.New(p.ctx, p.pair, nil, func(line string) { t.Log(line) })
	if err != nil {
		t.Fatal(err)
	}
	if *lightFlag {
		m.Rest = 5 * time.Second
	}
	return p.ctx, p.pair, m
}

// zeroFreeMemory overwrites what the boot has left in the guest's memory, so that no seeding has to send it.
func (p *trial) zeroFreeMemory(t *testing.T) {
	t.Helper()
	if err := p.pair.Alone(p.ctx); err != nil {
		t.Fatal(err)
	}
	p.logIn(t)
	conn := p.console(t)
	defer conn.Close()
	p.typeAt(t, conn, "sync; echo 3 >/proc/sys/vm/drop_caches; set -- $(grep MemFree /proc/meminfo); "+
		"dd if=/dev/zero of=/dev/null count=1 bs=$(($2-16000))K; echo z$((3*3))d\r", "z9d")
	if _, err := p.pair.API(p.primary).Protect(p.ctx, p.pair.GuestName()); err != nil {
		t.Fatal(err)
	}
}

// endTrial ends the clients and the guest, and checks its file system.
func endTrial(t *testing.T, ctx context.Context, pair *pairlab.Pair, m *matrix.Trial) {
	t.Helper()
	m.Close()
	if err := pair.Shutdown(ctx); err != nil {
		t.Fatal(err)
	}
	if err := pair.Fsck(ctx); err != nil {
		t.Error(err)
	}
}

// TestMatrix runs the cells that -cells names. One that fails doesn't keep the others from being run, as long as the pair
// is protected again.
func TestMatrix(t *testing.T) {
	tier.In(t, "nightly")
	cells, err := matrix.Select(slices.DeleteFunc(matrix.CellsOn(*targetFlag), func(c matrix.Cell) bool {
		return !c.Emulated() || c.NoWitness || *restFlag && c.Native()
	}), *cellsFlag)
	if err != nil {
		t.Fatal(err)
	}
	alone := cells[0].When == matrix.Alone && *failoversFlag == 0
	ctx, pair, m := startTrial(t, alone)
	soak := sync.OnceFunc(func() {
		if err := m.Soak(ctx, *failoversFlag); err != nil {
			t.Error(err)
		}
	})
	var late int
	for _, c := range cells {
		if c.Restarts || c.When == matrix.Alone { // the soak belongs to the guest's long uptime, and to a protected pair
			soak()
		}
		begin := time.Now()
		out, err := m.Run(ctx, c)
		if errors.Is(err, matrix.ErrHeldUp) {
			t.Log(err)
			continue
		}
		if err != nil {
			t.Errorf("FAILED %v\n%s", err, pair.Tails())
			if err := m.Recovers(ctx, c); err != nil {
				t.Fatal(err)
			}
			continue
		}
		t.Logf("ok %v (%.1f s)", out, time.Since(begin).Seconds())
		if out.Late() {
			late++
		}
	}
	t.Logf("%d cells; in %d of them a client waited for longer than the table has it", len(cells), late)
	soak()
	if err := pair.Alone(ctx); err != nil { // that spares minutes; TestSoakPair has a guest switch itself off while it is protected
		t.Fatal(err)
	}
	endTrial(t, ctx, pair, m)
}

// TestSoakPair has one guest change hosts again and again, and looks whether the hosts' programs grow. At last the guest is rebooted,
// and switched off, both while it is protected.
func TestSoakPair(t *testing.T) {
	tier.In(t, "nightly")
	ctx, pair, m := startTrial(t, false)
	if err := m.Soak(ctx, cmp.Or(*failoversFlag, soakFailovers)); err != nil {
		t.Fatal(err)
	}
	if err := m.Reboot(ctx); err != nil {
		t.Error(err)
	}
	endTrial(t, ctx, pair, m)
}
