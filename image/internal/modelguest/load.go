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
	Blocks int // of 4 KiB that it writes and flushes at each Tick, at most MaxBlocks; it reads one back
	Spin   Spin
}

// MaxBlocks is the most that Load.Blocks can be.
const MaxBlocks = 16

// Spin says what the first CPU does when it has nothing to do.
type Spin int

// The ways.
const (
	Halts    Spin = iota
	Traps         // it computes, and makes system calls at which it can be stopped
	Computes      // it only computes, so that each input takes a resync
)

// Command tells the guest to work so from now on.
func (l Load) Command() string { return fmt.Sprintf("LOAD %d %d %d", l.Pages, l.Blocks, l.Spin) }

func (g guest) setLoad(words []string) string {
	for i, v := range []variable{pagesPerTick, blocksPerTick, spinning} {
		n, err := strconv.ParseUint(words[i], 10, 16)
		if err != nil || v == blocksPerTick && n > MaxBlocks {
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

const (
	// ringBlocks is how many blocks of the disk are written in turn.
	ringBlocks = 512
	readInto   = blocksAt + MaxBlocks*mem.PageSize
)

func blockOnDisk(n uint64) uint64 { return ringOnDisk + n%ringBlocks*mem.PageSize }

func (g guest) writeBlocks() {
	for i := range g.get(blocksPerTick) {
		n, at := g.next(blocksWritten), blocksAt+i*mem.PageSize
		g.fill(at, n)
		g.request(opWrite, blockOnDisk(n), at, mem.PageSize)
	}
}

// blockToCheck is the newest block or an older one in turn: the first is still in the host's write
// cache, the others come from the volume. It reports false if nothing was written since the last.
func (g guest) blockToCheck() (n uint64, due bool) {
	all := g.get(blocksWritten)
	if all == g.get(blocksChecked) {
		return 0, false
	}
	return all - 1 - all%3*min(all-1, ringBlocks-1)/2, true
}

func (g guest) readBlock() {
	if n, due := g.blockToCheck(); due {
		g.request(opRead, blockOnDisk(n), readInto, mem.PageSize)
	}
}

func (g guest) checkBlock() {
	if n, due := g.blockToCheck(); due {
		g.check(readInto, n)
		g.set(blocksChecked, g.get(blocksWritten))
	}
}
