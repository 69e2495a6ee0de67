package mirror

import (
	"cmp"
	"errors"
	"math/bits"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/internal/localdisk"
	"github.com/duet-ft/duet/hvd/internal/mirror/core"
)

// overdueAfter is how long a write waits for the replacement. One that pauses is left behind, and
// what it misses is copied again.
const overdueAfter = 50 * time.Millisecond

var errResized = errors.New("the volume has grown meanwhile")

// fill copies a disk to its replacement, as md's --replace and ZFS's replacing vdev do.
type fill struct {
	from       *twin
	to         localdisk.Disk
	device     api.LocalDisk
	token      core.ID // see marker
	size       int64
	generation atomic.Bool // the disk's record has been written since the last checkpoint

	mu         sync.Mutex
	todo       []uint64 // for each chunk, the blocks to copy
	left       int64    // their number
	cursor     int      // the chunk at which to continue
	accesses   []*access
	overdue    int  // writes of the replacement
	unverified bool // see noteRead
	err        error
}

// access is a copy or a write that is under way.
type access struct {
	core.Extent
	copies  bool
	missed  bool // a write that the replacement may not end up with
	overdue bool
	parts   int // of a write: the disks that haven't done it yet
}

func newFill(from *twin, to localdisk.Disk, device api.LocalDisk, token core.ID, size int64) *fill {
	chunks := (size + core.Usual.Chunk() - 1) / core.Usual.Chunk()
	return &fill{from: from, to: to, device: device, token: token, size: size, todo: make([]uint64, chunks)}
}

// add has a range copied. f.mu is held, as for begin and end.
func (f *fill) add(e core.Extent) {
	for c, blocks := range core.Usual.Masks(e.Off, min(e.Len, f.size-e.Off)) {
		f.left += int64(bits.OnesCount64(blocks &^ f.todo[c]))
		f.todo[c] |= blocks
	}
}

// begin notes an access. A copy may overwrite a write that runs beside it with older data.
func (f *fill) begin(a *access) *access {
	for _, other := range f.accesses {
		if other.copies != a.copies && other.Overlaps(a.Extent) {
			a.missed, other.missed = a.missed || !a.copies, other.missed || !other.copies
		}
	}
	f.accesses = append(f.accesses, a)
	return a
}

func (f *fill) end(a *access) {
	if a.parts--; a.parts > 0 {
		return
	}
	f.accesses = slices.DeleteFunc(f.accesses, func(other *access) bool { return other == a })
	if a.missed {
		f.add(a.Extent)
	}
	if a.overdue {
		f.overdue--
	}
}

func (f *fill) locked(do func()) {
	f.mu.Lock()
	defer f.mu.Unlock()
	do()
}

func (f *fill) fail(err error) { f.locked(func() { f.err = cmp.Or(f.err, err) }) }

// mirror begins a write on the replacement. The caller calls wait when its own disk has done it.
func (f *fill) mirror(data []byte, e core.Extent) (wait func()) {
	f.mu.Lock()
	defer f.mu.Unlock()
	a := f.begin(&access{Extent: e, parts: 1})
	if f.overdue > 0 || f.err != nil {
		a.missed = true
		return func() { f.locked(func() { f.end(a) }) }
	}
	a.parts++
	done := make(chan struct{})
	go func() {
		f.fail(put(f.to, data, core.StoreOffset+e.Off, e.Len))
		f.locked(func() { f.end(a) })
		close(done)
	}()
	return func() {
		select {
		case <-done:
		case <-time.After(overdueAfter):
		}
		f.locked(func() {
			if a.parts > 1 { // it may overtake later writes
				a.missed, a.overdue = true, true
				f.overdue++
			}
			f.end(a)
		})
	}
}

// noteRead covers the last writes before a crash, which either disk may have lost. The resync that
// follows reads wherever those can be, so until it has ended, all that is read is copied again.
func (f *fill) noteRead(e core.Extent) {
	f.locked(func() {
		if f.unverified && e.Off >= 0 {
			f.add(e)
		}
	})
}

// take begins the copy of up to so many runs of blocks, each within a chunk.
func (f *fill) take(runs int) (list []*access) {
	f.mu.Lock()
	defer f.mu.Unlock()
	g := core.Usual
	for len(list) < runs && f.left > 0 && f.overdue == 0 && f.err == nil {
		c := f.cursor
		if rest := f.todo[c]; rest != 0 {
			first := bits.TrailingZeros64(rest)
			count := min(bits.TrailingZeros64(^(rest >> first)), int(g.Run))
			f.todo[c] &^= (1<<count - 1) << first
			f.left -= int64(count)
			off := int64(c)*g.Chunk() + int64(first)*g.Block
			list = append(list, f.begin(&access{Extent: core.Extent{Off: off, Len: min(int64(count)*g.Block, f.size-off)}, copies: true}))
		}
		if f.todo[c] == 0 {
			f.cursor = (c + 1) % len(f.todo)
		}
	}
	return list
}

// copyRuns copies up to so many runs at once. It returns how many it has tried, and those that the
// disk can't read or that skip refuses. Those stay under way until retry.
func (f *fill) copyRuns(runs int, skip func(core.Extent) bool) (tried int, unreadable []core.Extent) {
	var all sync.WaitGroup
	list := f.take(runs)
	for _, a := range list {
		all.Go(func() {
			data, err := make([]byte, a.Len), errWeak
			if !skip(a.Extent) {
				_, err = f.from.disk().ReadAt(data, core.StoreOffset+a.Off)
			}
			if err != nil {
				f.locked(func() { unreadable = append(unreadable, a.Extent) })
				return // it stays an access, so that a checkpoint includes it
			}
			if core.Zeros(data) {
				data = nil
			}
			f.fail(put(f.to, data, core.StoreOffset+a.Off, a.Len))
			f.locked(func() { f.end(a) })
		})
	}
	all.Wait()
	return len(list), unreadable
}

// retry has the unreadable runs copied again, and returns their number. No copy is under way.
func (f *fill) retry() (runs int) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, a := range slices.Clone(f.accesses) {
		if a.copies {
			a.missed = true
			f.end(a)
			runs++
		}
	}
	return runs
}

// state returns the bytes that are left, whether the fill may end now, and its failure.
func (f *fill) state() (left int64, ready bool, err error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	left, ready = f.left*core.Usual.Block, !f.unverified && f.overdue == 0
	for _, a := range f.accesses {
		if a.copies {
			left, ready = left+a.Len, false
		}
	}
	return min(left, f.size), ready, f.err
}

// finish copies the rest while writes wait, and puts the replacement in the disk's place. It
// returns the old disk, or nil if it is too early.
func (f *fill) finish(limit int64) (old localdisk.Disk) {
	f.fail(f.to.Flush()) // so that the last one is short
	f.from.gate.Lock()
	defer f.from.gate.Unlock()
	if left, ready, _ := f.state(); !ready || left > limit {
		return nil
	}
	for tried := 1; tried > 0; {
		tried, _ = f.copyRuns(queueDepth, func(core.Extent) bool { return false })
	}
	old = f.from.disk()
	h, noHeader := localdisk.ReadHeader(old)
	marks, noMap := readMap(old, h)
	if left, _, err := f.state(); left > 0 || cmp.Or(err, noHeader, noMap) != nil {
		return nil
	}
	if h.Size != f.size {
		f.fail(errResized)
		return nil
	}
	h.Gen++ // after a crash the host finds both disks, and takes the later one
	err := f.to.Flush()
	if err == nil {
		err = f.to.WriteDurably(marks, core.MapOffset)
	}
	if err == nil {
		err = writeStart(f.to, h)
	}
	f.fail(err)
	if err != nil || !f.from.fill.CompareAndSwap(f, nil) {
		return nil
	}
	f.from.current.Store(&f.to)
	return old
}

// release closes the replacement, unless it has taken the disk's place.
func (f *fill) release() {
	if f.from.fill.CompareAndSwap(f, nil) {
		f.to.Close()
	}
}
