package drive

import (
	"bytes"
	"math/rand/v2"
	"os"
	"slices"
)

// cacheBytes is how much a drive caches. Beyond that, its oldest writes become durable.
const cacheBytes = 64 << 20

// cache is a volatile write cache. Writes go to the file at once, and it keeps what they replaced.
type cache struct {
	file    *os.File
	random  *rand.Rand
	undo    []replaced // oldest first
	bytes   int
	dropped int64 // sectors
}

// replaced is what a range held before a write that isn't durable yet.
type replaced struct {
	off  int64
	data []byte
}

func (c *cache) write(data []byte, off int64) error {
	old := make([]byte, len(data))
	if _, err := c.file.ReadAt(old, off); err != nil || bytes.Equal(old, data) { // holes stay
		return err
	}
	c.undo = append(c.undo, replaced{off, old})
	for c.bytes += len(old); c.bytes > cacheBytes; c.undo = c.undo[1:] {
		c.bytes -= len(c.undo[0].data)
	}
	_, err := c.file.WriteAt(data, off)
	return err
}

// settle makes data durable that was just written at off, and nothing else.
func (c *cache) settle(data []byte, off int64) {
	for _, r := range c.undo {
		from, to := max(off, r.off), min(off+int64(len(data)), r.off+int64(len(r.data)))
		if from < to {
			copy(r.data[from-r.off:], data[from-off:to-off])
		}
	}
}

func (c *cache) flush() { c.undo, c.bytes = nil, 0 }

// drop leaves each sector with any content that it has had since it was last durable. Sectors
// choose independently, so writes are torn and reordered.
func (c *cache) drop() error {
	defer c.flush()
	for _, r := range slices.Backward(c.undo) {
		now := make([]byte, len(r.data))
		if _, err := c.file.ReadAt(now, r.off); err != nil {
			return err
		}
		for at := 0; at < len(now); at += SectorSize {
			sector, old := now[at:at+SectorSize], r.data[at:at+SectorSize]
			if c.random.IntN(2) == 0 && !bytes.Equal(sector, old) {
				copy(sector, old)
				c.dropped++
			}
		}
		if _, err := c.file.WriteAt(now, r.off); err != nil {
			return err
		}
	}
	return nil
}
