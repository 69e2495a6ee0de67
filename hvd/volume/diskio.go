package volume

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/duet-ft/duet/ftlink/persist"
)

// SectorSize is the unit of a virtual disk, in bytes, whatever the volume's
// blocks are.
const SectorSize = 512

// ErrBounds says that sectors outside of a virtual disk were asked for.
var ErrBounds = errors.New("outside of the virtual disk")

// DiskIO reads and writes one virtual disk, in sectors of 512 bytes. Its methods
// may be called concurrently.
//
// On a volume with blocks of 4096 bytes, a write that doesn't cover whole blocks
// reads the rest of its first and last block and writes them back. That is safe
// within one DiskIO: such a write excludes all other writes of the disk while
// it runs, aligned ones go side by side. It is safe between hosts because one
// host writes a virtual disk at a time. It is slow, so guests are told of the
// blocks (Shape).
type DiskIO struct {
	b         Blocks
	layout    atomic.Pointer[layout]
	beyond    *func(context.Context) error // see OnBeyond; a pointer, so that DiskIO is comparable
	blockSize int
	mu        sync.RWMutex // writers: shared when aligned, exclusive when not
	trims     chan struct{}
	unsynced  atomic.Bool // Write was called since the last Sync
}

// layout is where a disk lies.
type layout struct {
	extents []Extent
	ends    []uint64 // the disk's block behind each extent
}

// NewDiskIO gives access to an extent of the volume.
func NewDiskIO(b Blocks, e Extent) (*DiskIO, error) { return OpenExtents(b, []Extent{e}) }

// OpenExtents gives access to extents of the volume, as one disk.
func OpenExtents(b Blocks, list []Extent) (*DiskIO, error) {
	l, err := newLayout(b, list)
	if err != nil {
		return nil, err
	}
	_, bs := b.Capacity()
	if bs < SectorSize || bs%SectorSize != 0 {
		return nil, fmt.Errorf("volume has blocks of %d bytes; expected a multiple of %d", bs, SectorSize)
	}
	d := &DiskIO{b: b, blockSize: bs, trims: make(chan struct{}, trimsAtOnce)}
	d.layout.Store(l)
	return d, nil
}

func newLayout(b Blocks, list []Extent) (*layout, error) {
	if len(list) == 0 {
		return nil, errors.New("virtual disk has no blocks")
	}
	blocks, _ := b.Capacity()
	l, end := &layout{extents: slices.Clone(list)}, uint64(0)
	for _, e := range list {
		if e.Blocks == 0 || e.FirstLBA >= blocks || e.Blocks > blocks-e.FirstLBA {
			return nil, fmt.Errorf("virtual disk at blocks %d to %d leaves the volume, which has %d", e.FirstLBA, e.end(), blocks)
		}
		end += e.Blocks
		l.ends = append(l.ends, end)
	}
	return l, nil
}

// Grow takes the extents that the disk has by now, while it is in use. It ignores a list that
// doesn't extend its own.
func (d *DiskIO) Grow(ctx context.Context, list []Extent) error {
	for {
		old := d.layout.Load()
		if slices.Equal(list, old.extents) || !Extends(list, old.extents) {
			return nil
		}
		if err := d.b.Measure(ctx); err != nil { // the volume may have been enlarged for it
			return err
		}
		l, err := newLayout(d.b, list)
		if err != nil || d.layout.CompareAndSwap(old, l) {
			return err
		}
	}
}

// OnBeyond has f called before a request fails for lying behind the disk's end. f may call Grow:
// the other host's guest can know of a growth first. Set it before use.
func (d *DiskIO) OnBeyond(f func(context.Context) error) { d.beyond = &f }

// Reach looks for a growth, if the disk has fewer sectors than end: see OnBeyond.
func (d *DiskIO) Reach(ctx context.Context, end uint64) error {
	if d.beyond == nil || end <= d.Sectors() {
		return nil
	}
	return (*d.beyond)(ctx)
}

// Extent is where the disk lies, or its first piece.
func (d *DiskIO) Extent() Extent { return d.layout.Load().extents[0] }

// Extents are the pieces that hold its first blocks.
func (d *DiskIO) Extents(blocks uint64) []Extent { return cut(d.layout.Load().extents, 0, blocks) }

// blocks is the size of the disk in blocks of the volume.
func (d *DiskIO) blocks() uint64 {
	ends := d.layout.Load().ends
	return ends[len(ends)-1]
}

// Sectors is the size of the disk.
func (d *DiskIO) Sectors() uint64 { return d.blocks() * uint64(d.blockSize/SectorSize) }

// each calls do for the ranges of the volume that hold n blocks of the disk, from first on.
func (d *DiskIO) each(first, n uint64, do func(lba, n uint64) error) error {
	l := d.layout.Load()
	for i, _ := slices.BinarySearch(l.ends, first+1); n > 0; i++ {
		left := l.ends[i] - first
		if err := do(l.extents[i].end()-left, min(n, left)); err != nil {
			return err
		}
		first, n = l.ends[i], n-min(n, left)
	}
	return nil
}

// transfer reads or writes whole blocks of the disk.
func (d *DiskIO) transfer(ctx context.Context, do func(Blocks, context.Context, uint64, []byte) error, first uint64, p []byte) error {
	bs := uint64(d.blockSize)
	return d.each(first, uint64(len(p))/bs, func(lba, n uint64) error {
		part := p[:n*bs]
		p = p[n*bs:]
		return do(d.b, ctx, lba, part)
	})
}

// BlockSize is the volume's block size in bytes: what the guest should use.
func (d *DiskIO) BlockSize() int { return d.blockSize }

// span is a range of sectors in blocks of the disk.
type span struct {
	first   uint64
	blocks  uint64
	skip    int // bytes before the range in its first block
	aligned bool
}

func (d *DiskIO) span(ctx context.Context, sector uint64, n int) (s span, err error) {
	k := uint64(n / SectorSize)
	if n == 0 || n%SectorSize != 0 {
		return s, fmt.Errorf("%d bytes are not whole sectors of %d", n, SectorSize)
	}
	if err := d.Reach(ctx, sector+k); err != nil {
		return s, err
	}
	if sector >= d.Sectors() || k > d.Sectors()-sector {
		return s, fmt.Errorf("sectors %d to %d: %w, which has %d", sector, sector+k, ErrBounds, d.Sectors())
	}
	per := uint64(d.blockSize / SectorSize)
	first, end := sector/per, (sector+k+per-1)/per
	return span{
		first: first, blocks: end - first, skip: int(sector%per) * SectorSize,
		aligned: sector%per == 0 && k%per == 0,
	}, nil
}

// Read fills p, whole sectors of it, from sector on.
func (d *DiskIO) Read(ctx context.Context, sector uint64, p []byte) error {
	s, err := d.span(ctx, sector, len(p))
	if err != nil {
		return err
	}
	if s.aligned {
		return d.transfer(ctx, Blocks.Read, s.first, p)
	}
	whole := make([]byte, s.blocks*uint64(d.blockSize))
	if err := d.transfer(ctx, Blocks.Read, s.first, whole); err != nil {
		return err
	}
	copy(p, whole[s.skip:])
	return nil
}

// Write stores p, whole sectors of it, from sector on.
func (d *DiskIO) Write(ctx context.Context, sector uint64, p []byte) error {
	s, err := d.span(ctx, sector, len(p))
	if err != nil {
		return err
	}
	d.unsynced.Store(true)
	if s.aligned {
		d.mu.RLock()
		defer d.mu.RUnlock()
		return d.transfer(ctx, Blocks.Write, s.first, p)
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	bs := d.blockSize
	whole := make([]byte, s.blocks*uint64(bs))
	last := len(whole) - bs
	if err := d.transfer(ctx, Blocks.Read, s.first, whole[:bs]); err != nil {
		return err
	}
	if last > 0 {
		if err := d.transfer(ctx, Blocks.Read, s.first+s.blocks-1, whole[last:]); err != nil {
			return err
		}
	}
	copy(whole[s.skip:], p)
	return d.transfer(ctx, Blocks.Write, s.first, whole)
}

// zeroer is a volume that fills blocks with zeros by itself.
type zeroer interface {
	Zero(ctx context.Context, lba, n uint64) error
}

// zero is Write of zeros, which needn't go over the network where the volume can make them.
func (d *DiskIO) zero(ctx context.Context, sector uint64, n int) error {
	s, err := d.span(ctx, sector, n)
	if err != nil {
		return err
	}
	z, ok := d.b.(zeroer)
	if !ok || !s.aligned {
		return d.Write(ctx, sector, make([]byte, n))
	}
	d.mu.RLock()
	defer d.mu.RUnlock()
	return d.each(s.first, s.blocks, func(lba, n uint64) error { return z.Zero(ctx, lba, n) })
}

// Persist is Write, and returns once p is durable.
func (d *DiskIO) Persist(ctx context.Context, sector uint64, p []byte) error {
	return persist.Write(ctx, d, func() error { return d.Write(ctx, sector, p) })
}

// Losses is persist.Losses of the volume.
func (d *DiskIO) Losses() uint64 { return persist.Losses(d.b) }

// Sync flushes the volume. That alone doesn't make earlier writes durable: see ftlink/persist.
func (d *DiskIO) Sync(ctx context.Context) error {
	d.unsynced.Store(false)
	return d.b.Sync(ctx)
}

// HonoursFUA is iscsi.Session.HonoursFUA of the volume, and false for any other kind.
func (d *DiskIO) HonoursFUA() bool {
	b, ok := d.b.(interface{ HonoursFUA() bool })
	return ok && b.HonoursFUA()
}

// syncRest flushes if a callback of Fill or GrowDisk has written without doing so.
func (d *DiskIO) syncRest(ctx context.Context) error {
	if !d.unsynced.Load() {
		return nil
	}
	return d.Sync(ctx)
}

// Thin says that the volume stores nothing for blocks that were never written.
func (d *DiskIO) Thin() bool {
	t, ok := d.b.(thin)
	return ok && t.Thin()
}

// Hole says how many bytes from an offset on are alike, and whether the volume says that they are
// zeros. If it says nothing, the rest of the disk is no hole.
func (d *DiskIO) Hole(ctx context.Context, offset uint64) (n uint64, hole bool) {
	b, bs := d.b, uint64(d.blockSize)
	if u, guarded := b.(interface{ Unwrap() Blocks }); guarded {
		b = u.Unwrap()
	}
	rest := cut(d.layout.Load().extents, offset/bs, d.blocks())
	if m, ok := b.(holed); ok && len(rest) > 0 {
		if n, hole, err := m.Hole(ctx, rest[0].FirstLBA); err == nil {
			return min(n, rest[0].Blocks) * bs, hole
		}
	}
	return blocksOf(rest) * bs, false
}

type holed interface {
	Hole(ctx context.Context, lba uint64) (n uint64, hole bool, err error)
}
