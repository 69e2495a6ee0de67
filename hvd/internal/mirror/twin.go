package mirror

import (
	"bytes"
	"sync"
	"sync/atomic"

	"github.com/duet-ft/duet/hvd/internal/localdisk"
	"github.com/duet-ft/duet/hvd/internal/mirror/core"
)

// twin is the disk as the node uses it. While a replacement is filled beside it, that gets each
// write as well. It then takes the disk's place and identity, which the node never notices.
type twin struct {
	current atomic.Pointer[localdisk.Disk]
	fill    atomic.Pointer[fill] // nil without a replacement
	gate    sync.RWMutex         // writes wait while a fill begins or ends
}

func newTwin(d localdisk.Disk) *twin {
	t := new(twin)
	t.current.Store(&d)
	return t
}

func (t *twin) disk() localdisk.Disk { return *t.current.Load() }

// ReadAt doesn't hold the gate, since a bad sector takes seconds.
func (t *twin) ReadAt(b []byte, off int64) (int, error) {
	if f := t.fill.Load(); f != nil {
		f.noteRead(core.Extent{Off: off - core.StoreOffset, Len: int64(len(b))})
	}
	d := t.current.Load()
	n, err := (*d).ReadAt(b, off)
	if err != nil && d != t.current.Load() { // it has just been replaced and closed
		return t.ReadAt(b, off)
	}
	return n, err
}

// change calls write for the disk, and gives its replacement the same data, or for nil zeros. That
// needs no durable writes, since it is flushed before it takes over.
func (t *twin) change(data []byte, off, n int64, write func(localdisk.Disk) error) error {
	t.gate.RLock()
	defer t.gate.RUnlock()
	switch f := t.fill.Load(); {
	case f == nil:
	case off >= core.StoreOffset:
		defer f.mirror(bytes.Clone(data), core.Extent{Off: off - core.StoreOffset, Len: n})()
	case off == core.RecordOffset: // a replacement gets the disk's own records at the end
		defer f.generation.Store(true)
	}
	return write(t.disk())
}

func put(d localdisk.Disk, data []byte, off, n int64) error {
	if data == nil {
		return d.Zero(off, n)
	}
	_, err := d.WriteAt(data, off)
	return err
}

func (t *twin) WriteAt(b []byte, off int64) (int, error) {
	return len(b), t.change(b, off, int64(len(b)), func(d localdisk.Disk) error { return put(d, b, off, 0) })
}

func (t *twin) Zero(off, n int64) error {
	return t.change(nil, off, n, func(d localdisk.Disk) error { return d.Zero(off, n) })
}

func (t *twin) WriteDurably(data []byte, off int64) error {
	return t.change(data, off, int64(len(data)), func(d localdisk.Disk) error { return d.WriteDurably(data, off) })
}

func (t *twin) Flush() error {
	t.gate.RLock()
	defer t.gate.RUnlock()
	return t.disk().Flush()
}

func (t *twin) Close() error { return t.disk().Close() }
