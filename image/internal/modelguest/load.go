package modelguest

import (
	"bytes"
	"crypto/subtle"
	"fmt"
	"strconv"

	"github.com/duet-ft/duet/hvd/mem"
)

// Load is what the guest does beside serving requests. It checks what it has written, and answers
// all requests with an error once something is wrong.
type Load struct {
	Pages  int // of memory that each CPU fills with noise at each Tick
	Blocks int // of 4 KiB that it writes and flushes at each Tick; it reads some back
	Spin   Spin
	// DataMiB makes the blocks those of a database: of 8 KiB, at random places in so much of the disk,
	// and with bursts. It must not change once blocks were written.
	DataMiB int
	// MemoryGiB is the size of memory whose costs in KVM are modelled.
	MemoryGiB int
}

// Spin says what the first CPU does when it has nothing to do.
type Spin int

// The ways.
const (
	Halts    Spin = iota
	Traps         // it computes, and makes system calls at which it can be stopped
	Computes      // it only computes, so that each input takes a resync
)

// Command tells the guest to work so from now on.
func (l Load) Command() string {
	return fmt.Sprint("LOAD ", l.Pages, l.Blocks, l.Spin, l.DataMiB, l.MemoryGiB)
}

func (g guest) setLoad(words []string) string {
	for i, v := range []variable{pagesPerTick, blocksPerTick, spinning, dataMiB, memoryGiB} {
		n, err := strconv.ParseUint(words[i], 10, 24)
		if err != nil {
			return "-ERR no such load"
		}
		g.set(v, n)
	}
	return "+OK"
}

// beginTick reports whether this CPU has had a tick since the last call, and takes on its pages.
func (g guest) beginTick() bool {
	now := g.get(g.own(ticks))
	if g.get(g.own(ticksWorked)) == now {
		return false
	}
	g.set(g.own(ticksWorked), now)
	goal := g.get(pagesGoal)
	g.set(g.own(pagesOwed), max(g.get(pagesPerTick), goal-min(goal, g.get(g.own(pagesWritten)))))
	return true
}

// fewestPages is how many pages each CPU has written at least.
func (g guest) fewestPages() uint64 {
	fewest := g.get(pagesWritten)
	for g.id = range g.cpus {
		fewest = min(fewest, g.get(g.own(pagesWritten)))
	}
	return fewest
}

func (g guest) idle() exit {
	if g.get(g.own(pagesOwed)) > 0 {
		g.writePages()
		return syscall
	}
	spin := Spin(g.get(spinning))
	if spin == Halts || g.id > 0 {
		return halt
	}
	x := g.get(spun)
	for range 10_000 {
		x = x*6364136223846793005 + 1442695040888963407
	}
	if g.set(spun, x); spin == Traps {
		return syscall
	}
	return exit{}
}

// noise is the content of the nth page or block of this boot. It combines two parts of content at
// a distance that depends on n, which is much cheaper than a generator and as incompressible.
//
// With checkpoints, 15 of 16 heap pages get only a short part of it. They all cross the link, and on
// a busy computer the lab's link would take seconds for one checkpoint.
func (g guest) noise(addr, n uint64) (b [mem.PageSize]byte) {
	boot := g.get(bootID)
	subtle.XORBytes(b[:], content(boot+n*mem.PageSize, mem.PageSize), content(boot>>32+n*8209, mem.PageSize))
	if g.concurrent && addr >= heapAt && n/g.cpus%16 != 0 {
		clear(b[128:])
	}
	return b
}

func (g guest) fill(addr, n uint64) {
	b := g.noise(addr, n)
	g.write(addr, b[:])
}

func (g guest) check(addr, n uint64) {
	if b := g.noise(addr, n); !bytes.Equal(g.view(addr, mem.PageSize), b[:]) {
		g.next(damaged)
	}
}

// HeapPages is how many pages Load.Pages writes in turn in a guest with that much memory.
func HeapPages(memoryBytes uint64) uint64 { return (memoryBytes - heapAt) / mem.PageSize }

// writePages goes round the heap, a few pages at a time so that the guest can be stopped and serves
// in between. A page must still have what the last round wrote. Of n CPUs, each has every nth page.
func (g guest) writePages() {
	owed := g.own(pagesOwed)
	pages, now := HeapPages(g.m.RAM())/g.cpus*g.cpus, min(g.get(owed), 32)
	g.set(owed, g.get(owed)-now)
	for range now {
		n := g.next(g.own(pagesWritten))*g.cpus + g.id
		at := heapAt + n%pages*mem.PageSize
		if at >= mem.LowMax {
			at += mem.HighBase - mem.LowMax
		}
		if n >= pages {
			g.check(at, n-pages)
		}
		g.fill(at, n)
	}
}
