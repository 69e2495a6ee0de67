package modelguest

import "github.com/duet-ft/duet/hvd/mem"

const (
	// ringBlocks is how many blocks of the disk are written in turn, without Load.DataMiB.
	ringBlocks = 512
	// commitBlocks fit into the disk's queue beside the clients' writes.
	commitBlocks  = 32
	databaseBlock = 8 << 10
	readInto      = blocksAt + commitBlocks*databaseBlock
	// Every burstEvery ticks, a database writes the blocks of burstTicks at once.
	burstEvery, burstTicks = 100, 10
)

// blocks returns how many places the load writes to, and their size.
func (g guest) blocks() (count, size uint64) {
	if mib := g.get(dataMiB); mib > 0 {
		return mib << 20 / databaseBlock, databaseBlock
	}
	return ringBlocks, mem.PageSize
}

// blockOnDisk is where the nth block goes. No place is used again before all others were.
func (g guest) blockOnDisk(n uint64) uint64 {
	const prime = 2654435761
	count, size := g.blocks()
	if size == databaseBlock {
		return diskBytes + n%count*prime%count*size
	}
	return ringOnDisk + n%count*size
}

// oweBlocks takes on the blocks of a tick. What the disk hasn't taken stays owed, up to one burst.
func (g guest) oweBlocks() {
	burst := burstTicks * g.get(blocksPerTick)
	g.set(blocksOwed, min(g.get(blocksOwed)+g.get(blocksPerTick), burst))
	if g.get(dataMiB) > 0 && g.get(ticks)%burstEvery == 0 {
		g.set(blocksOwed, burst)
	}
}

func (g guest) writeBlocks() {
	_, size := g.blocks()
	for i := range min(g.get(blocksOwed), commitBlocks) {
		n, at := g.next(blocksWritten), blocksAt+i*size
		g.eachPage(at, n, g.fill)
		g.request(opWrite, g.blockOnDisk(n), at, uint32(size))
		g.set(blocksOwed, g.get(blocksOwed)-1)
	}
}

// eachPage fills or checks the nth block in memory.
func (g guest) eachPage(at, n uint64, do func(addr, n uint64)) {
	_, size := g.blocks()
	for i := range size / mem.PageSize {
		do(at+i*mem.PageSize, n*size/mem.PageSize+i)
	}
}

// blockToCheck is the newest block or an older one in turn: the first is still in the host's write
// cache, the others come from the volume. It reports false if nothing was written since the last.
func (g guest) blockToCheck() (n uint64, due bool) {
	all := g.get(blocksWritten)
	if all == g.get(blocksChecked) {
		return 0, false
	}
	count, _ := g.blocks()
	return all - 1 - all%3*min(all-1, count-1)/2, true
}

func (g guest) readBlock() {
	if n, due := g.blockToCheck(); due {
		_, size := g.blocks()
		g.request(opRead, g.blockOnDisk(n), readInto, uint32(size))
	}
}

func (g guest) checkBlock() {
	if n, due := g.blockToCheck(); due {
		g.eachPage(readInto, n, g.check)
		g.set(blocksChecked, g.get(blocksWritten))
	}
}
