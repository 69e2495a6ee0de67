package mirror

import (
	"bytes"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/internal/localdisk"
	"github.com/duet-ft/duet/hvd/internal/mirror/core"
)

// steppedDisk is a disk in memory, whose reads and writes a test can hold up.
type steppedDisk struct {
	localdisk.Disk
	mu     sync.Mutex
	data   []byte
	before func(write bool, off int64) // is called in front of a write, and behind a read
}

func newSteppedDisk(h core.Header) *steppedDisk {
	d := &steppedDisk{data: make([]byte, core.StoreOffset+h.Size), before: func(bool, int64) {}}
	copy(d.data[core.StoreOffset:], random(int(h.Size)))
	copy(d.data, core.Stored{Header: h}.Start())
	return d
}

func (d *steppedDisk) ReadAt(b []byte, off int64) (int, error) {
	defer d.before(false, off)
	d.mu.Lock()
	defer d.mu.Unlock()
	return copy(b, d.data[off:]), nil
}

func (d *steppedDisk) WriteAt(b []byte, off int64) (int, error) {
	d.before(true, off)
	d.mu.Lock()
	defer d.mu.Unlock()
	return copy(d.data[off:], b), nil
}

func (d *steppedDisk) WriteDurably(b []byte, off int64) error { return put(d, b, off, 0) }
func (d *steppedDisk) Zero(off, n int64) error                { return put(d, make([]byte, n), off, n) }
func (d *steppedDisk) Flush() error                           { return nil }

// TestFillEndsEqual has writes race the copy of their blocks, and each other on a replacement that
// leaves some of them overdue.
func TestFillEndsEqual(t *testing.T) {
	t.Parallel()
	const size, writers = 2 * mib, 4
	for range 8 {
		h := core.Header{Size: size, BlockSize: 512, Disk: NewID()}
		old, next := newSteppedDisk(h), newSteppedDisk(core.Header{Size: size})
		var late atomic.Int64
		old.before = func(bool, int64) { time.Sleep(rand.N(time.Millisecond)) }
		next.before = func(write bool, _ int64) {
			time.Sleep(rand.N(time.Millisecond))
			if write && late.Add(1) == 20 {
				time.Sleep(2 * overdueAfter)
			}
		}
		both := newTwin(old)
		f := newFill(both, next, api.LocalDisk{}, NewID(), size)
		f.add(core.Extent{Len: size})
		both.fill.Store(f)
		var all sync.WaitGroup
		for w := range int64(writers) {
			all.Go(func() {
				for range 40 { // each has its own sectors, as the node's range lock provides
					_, _ = both.WriteAt(random(4096), core.StoreOffset+rand.Int64N(4)*size/4+w*4096)
				}
			})
		}
		never := func(core.Extent) bool { return false }
		for range 10 {
			f.copyRuns(2, never)
		}
		all.Wait()
		for f.finish(size) == nil {
			f.copyRuns(2, never)
		}
		stored, err := localdisk.ReadHeader(both)
		if !bytes.Equal(old.data[core.StoreOffset:], next.data[core.StoreOffset:]) || both.disk() != next {
			t.Fatal("the replacement differs, or isn't used")
		}
		if err != nil || stored.Header != h || stored.Gen != 1 {
			t.Fatalf("its header is %+v: %v", stored, err)
		}
	}
}

// TestWriteDuringItsCopy: the copy has read a block, and writes it after a guest has.
func TestWriteDuringItsCopy(t *testing.T) {
	const size = 64 << 10
	old, next := newSteppedDisk(core.Header{Size: size, BlockSize: 512}), newSteppedDisk(core.Header{Size: size})
	both := newTwin(old)
	f := newFill(both, next, api.LocalDisk{}, NewID(), size)
	f.add(core.Extent{Len: size})
	both.fill.Store(f)
	old.before = func(bool, int64) {
		old.before = func(bool, int64) {}
		_, _ = both.WriteAt(random(4096), core.StoreOffset)
	}
	f.copyRuns(1, func(core.Extent) bool { return false })
	if left, _, _ := f.state(); left != size {
		t.Errorf("%d bytes are left to copy", left)
	}
}

// TestDurableWriteReachesTheReplacement writes a block that has been copied already, and the map.
func TestDurableWriteReachesTheReplacement(t *testing.T) {
	const size = 64 << 10
	old, next := newSteppedDisk(core.Header{Size: size, BlockSize: 512}), newSteppedDisk(core.Header{Size: size})
	both := newTwin(old)
	f := newFill(both, next, api.LocalDisk{}, NewID(), size)
	both.fill.Store(f)
	data := random(4096)
	_ = both.WriteDurably(data, core.StoreOffset)
	_ = both.WriteDurably(data, core.MapOffset)
	if left, _, _ := f.state(); left == 0 && !bytes.HasPrefix(next.data[core.StoreOffset:], data) {
		t.Error("the replacement lacks the write, and won't get it")
	}
	if bytes.HasPrefix(next.data[core.MapOffset:], data) {
		t.Error("the replacement has got the disk's own map")
	}
}
