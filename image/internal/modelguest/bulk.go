package modelguest

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"strconv"
	"sync"

	"github.com/duet-ft/duet/hvd/virtio/blk"
)

const (
	// maxContent is the most that content returns, and so the largest request of a Bulk.
	maxContent = 1 << 20
	// period is prime, so data that is misplaced by whole sectors or segments differs.
	period = 1<<20 - 3

	bulkBytes, bulkDepth = 4 << 20, 32 // under way at most
)

var pattern = sync.OnceValue(func() []byte {
	b := make([]byte, period)
	_, _ = rand.NewChaCha8([32]byte{}).Read(b) // it never fails
	return bytes.Repeat(b, 3)[:period+maxContent]
})

// content is a part of an endless text that can't be compressed, and costs nothing to produce.
func content(offset, n uint64) []byte { return pattern()[offset%period:][:n] }

// Bulk is a series of disk requests behind the guest's own data. The guest serves nobody meanwhile.
type Bulk struct {
	Count, Size, Stride uint64 // the last two in bytes
	Seed                uint64 // chooses the data
}

// DiskBytes is the size of the disk that it needs.
func (b Bulk) DiskBytes() uint64 { return diskBytes + b.Count*b.Stride }

// Write is the command that is answered when all is written and flushed.
func (b Bulk) Write() string { return b.command(opWrite) }

// Check is the command that reads it back. If anything differs, all further commands fail.
func (b Bulk) Check() string { return b.command(opRead) }

func (b Bulk) command(op blk.Op) string {
	return fmt.Sprint("BULK ", uint32(op), b.Count, b.Size, b.Stride, b.Seed)
}

func (g guest) startBulk(words []string) string {
	var n [5]uint64
	var err error
	for i := 0; i < len(n) && err == nil; i++ {
		n[i], err = strconv.ParseUint(words[i], 10, 32)
	}
	op, size, stride := n[0], n[2], n[3]
	if err != nil || op > uint64(opWrite) || size == 0 || size > min(stride, maxContent) || (size|stride)%blk.SectorSize != 0 {
		return "-ERR no such series"
	}
	for i, v := range []variable{bulkOp, bulkCount, bulkSize, bulkStride, bulkSeed} {
		g.set(v, n[i])
	}
	g.set(bulkQueued, 0)
	g.set(bulkDone, 0)
	return "+OK"
}

// continueBulk checks what the last batch has read, and reports whether it has queued another.
func (g guest) continueBulk() bool {
	op, size, first := blk.Op(g.get(bulkOp)), g.get(bulkSize), g.get(bulkQueued)
	data := func(n uint64) []byte { return content(g.get(bulkSeed)+n*size, size) }
	for n, at := g.get(bulkDone), uint64(bulkAt); op == opRead && n < first; n, at = n+1, at+size {
		if !bytes.Equal(g.view(at, size), data(n)) {
			g.next(damaged)
		}
	}
	if g.set(bulkDone, first); first == g.get(bulkCount) {
		return false
	}
	end := min(g.get(bulkCount), first+min(bulkDepth, bulkBytes/size))
	for n, at := first, uint64(bulkAt); n < end; n, at = n+1, at+size {
		if op == opWrite {
			g.write(at, data(n))
		}
		g.request(op, diskBytes+n*g.get(bulkStride), at, uint32(size))
	}
	g.set(bulkQueued, end)
	return true
}
