package checkpoint

import (
	"encoding/binary"
	"errors"
	"fmt"
	"time"

	"github.com/zeebo/xxh3"

	"github.com/duet-ft/duet/hvd/mem"
)

// The secondary changes its pages in place, so nothing else would find one that is damaged there, or
// a write that the primary has missed. Hence a window moves over the memory, and each checkpoint has
// a hash of the pages in it. Neither the guest nor an acknowledgement waits for that hash:
//
//	primary    hashes the window while the guest runs, and afterwards hashes again, from their
//	           shadows, those pages that the next checkpoint finds written
//	secondary  hashes it once it has acknowledged and applied that checkpoint
const (
	// The window takes leastCycle for all memory, unless that needs more than windowRate pages a
	// second, which are about 2 % of a core. Lockstep has the same figures.
	leastCycle, windowRate = 50 * time.Second, 32 << 10
	maxWindow              = windowRate
)

// Cycle is how long it takes until all of a memory of so many pages has been compared.
func Cycle(pages int) time.Duration {
	return max(leastCycle, time.Duration(pages)*time.Second/windowRate)
}

// ErrDiffers says that a secondary has applied a checkpoint, and has other memory than the primary.
var ErrDiffers = errors.New("the memory differs from the primary's")

// window is a range of pages, and a hash of 8 bytes for each.
type window struct {
	first int
	sums  []byte
}

func (w *window) hash(memory []byte, count int) {
	w.sums = w.sums[:0]
	for n := w.first; n < w.first+count; n++ {
		w.sums = binary.LittleEndian.AppendUint64(w.sums, xxh3.Hash(pageOf(memory, n)[:]))
	}
}

// HashAhead hashes the pages that are due after this much more time, for the next checkpoint. It is
// called at most once between Encode and the next Plan, and the guest may run meanwhile.
func (e *Encoder) HashAhead(passed time.Duration) {
	if e.forRelease2 {
		return
	}
	pages := len(e.memory) / mem.PageSize
	each := Cycle(pages) / time.Duration(pages)
	e.owed = min(e.owed+passed, Cycle(pages))
	count := min(int(e.owed/each), maxWindow, pages-e.window.first)
	e.owed -= time.Duration(count) * each
	e.window.hash(e.memory, count)
}

// encodeWindow returns the entry for what HashAhead has hashed, and moves the window on.
func (e *Encoder) encodeWindow() []byte {
	w := &e.window
	count := len(w.sums) / 8
	for i := range count {
		if at := e.index.get(w.first + i); at > 0 && e.all[at-1].seen == e.now {
			binary.LittleEndian.PutUint64(w.sums[8*i:], xxh3.Hash(e.all[at-1].content[:]))
		}
	}
	body := binary.AppendUvarint(binary.AppendUvarint(nil, uint64(w.first)), uint64(count))
	body = binary.LittleEndian.AppendUint64(body, xxh3.Hash(w.sums))
	w.first, w.sums = (w.first+count)%(len(e.memory)/mem.PageSize), w.sums[:0]
	e.sum.add(body)
	return e.entry([]byte{partWindow}, body)
}

// expected is the primary's hash of a window.
type expected struct {
	window
	count int
	sum   uint64
}

func (d *Decoder) readWindow(r *reader) error {
	d.sum.add(r.b)
	pages, x := uint64(len(d.memory)/mem.PageSize), &d.expected
	first := r.number(pages)
	x.first, x.count = int(first), int(r.number(min(maxWindow, pages-first)))
	sum := r.take(8)
	if r.bad || len(r.b) > 0 {
		return corrupt("its window is malformed")
	}
	x.sum = binary.LittleEndian.Uint64(sum)
	return nil
}

// verify compares the memory with what the checkpoint that was just applied says of it.
func (d *Decoder) verify(c *Checkpoint) error {
	if c.MemorySum != 0 && c.MemorySum != Sum(d.memory) {
		return ErrDiffers
	}
	x := &d.expected
	count := x.count
	if x.count = 0; count > 0 {
		if x.hash(d.memory, count); xxh3.Hash(x.sums) != x.sum {
			return fmt.Errorf("%w in pages %d to %d", ErrDiffers, x.first, x.first+count-1)
		}
	}
	return nil
}
