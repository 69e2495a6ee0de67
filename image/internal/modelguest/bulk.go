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
	Skip                uint64 // bytes before the first request, such as those of Load.DataMiB
}

// DiskBytes is the size of the disk that it needs.
func (b Bulk) DiskBytes() uint64 { return diskBytes + b.Skip + b.Count*b.Stride }

// Write is the command that is answered when all is written and flushed.
func (b Bulk) Write() string { return b.command(opWrite) }

// Check is the command that reads it back. If anything differs, all further commands fail.
func (b Bulk) Check() string { return b.command(opRead) }

// Request returns where on the disk the nth request writes, and what.
func (b Bulk) Request(n uint64) (offset uint64, data []byte) {
	return diskBytes + b.Skip + n*b.Stride, content(b.Seed+n*b.Size, b.Size)
}

func (b Bulk) command(op blk.Op) string {
	line := fmt.Sprint("BULK ", uint32(op), b.Count, b.Size, b.Stride, b.Seed)
	if b.Skip == 0 { // The guest of a released host takes no sixth argument.
		return line
	}
	return fmt.Sprint(line, " ", b.Skip)
}

func (g guest) startBulk(words []string) string {
	var n [6]uint64
	var err error
	for i := 0; i < len(words) && err == nil; i++ {
		n[i], err = strconv.ParseUint(words[i], 10, 32)
	}
	op, size, stride := n[0], n[2], n[3]
	if err != nil || op > uint64(opWrite) || size == 0 || size > min(stride, maxContent) || (size|stride|n[5])%blk.SectorSize != 0 {
		return "-ERR no such series"
	}
	for i, v := range []variable{bulkOp, bulkCount, bulkSize, bulkStride, bulkSeed, bulkSkip} {
		g.set(v, n[i])
	}
	g.set(bulkQueued, 0)
	g.set(bulkDone, 0)
	return "+OK"
}

// bulkData is the address and the content of the nth request, which must be of the present batch.
func (g guest) bulkData(n uint64) (at uint64, data []byte) {
	size := g.get(bulkSize)
	return bulkAt + (n-g.get(bulkDone))*size, content(g.get(bulkSeed)+n*size, size)
}

// queueBulk queues one request, as a system call would, and submits the batch when it is full.
func (g guest) queueBulk() exit {
	op, size, n := blk.Op(g.get(bulkOp)), g.get(bulkSize), g.next(bulkQueued)
	at, data := g.bulkData(n)
	if op == opWrite {
		g.write(at, data)
	}
	g.request(op, diskBytes+g.get(bulkSkip)+n*g.get(bulkStride), at, uint32(size))
	if n+1 < min(g.get(bulkCount), g.get(bulkDone)+min(bulkDepth, bulkBytes/size)) {
		return syscall
	}
	return g.submit(written)
}

// checkBulk ends a batch, and compares what it has read.
func (g guest) checkBulk() {
	for n := g.get(bulkDone); n < g.get(bulkQueued) && blk.Op(g.get(bulkOp)) == opRead; n++ {
		if at, data := g.bulkData(n); !bytes.Equal(g.view(at, uint64(len(data))), data) {
			g.next(damaged)
		}
	}
	g.set(bulkDone, g.get(bulkQueued))
}
