package volume

import (
	"cmp"
	"context"
	"fmt"
	"hash/crc32"
	"maps"
	"slices"
)

// A move copies pieces between these sizes, and skips no smaller hole of the source.
const minPiece, maxPiece = 64 << 20, 1 << 30

// Move copies a volume to another unit. Nobody may use either meanwhile.
type Move struct {
	From *Volume
	To   Blocks
	// Destination names To in the mark that From gets, in up to 400 bytes.
	Destination string
	// Idle fails unless all VMs are stopped. It is called before and after the copy.
	Idle func(context.Context, *Volume) error
	// Progress is told the bytes that are copied, and then those that are verified.
	Progress func(verifying bool, done, total int64)
}

// piece is a part of the source, and its place in the destination.
type piece struct {
	Extent
	to  uint64
	sum uint32
}

// Check says why the volume doesn't fit. begun reports that To has an unfinished copy of it.
func (m Move) Check(ctx context.Context) (begun bool, err error) {
	if _, _, _, err := m.plan(ctx); err != nil {
		return false, err
	}
	h, err := readHeader(ctx, m.To, incomingLBA(m.To))
	return err == nil && h.refusal() == ErrIncoming && h.volume() == m.From.id, err
}

// plan packs all that is in use at the start of To. It returns the definitions and the GPT for
// that, and what to copy.
func (m Move) plan(ctx context.Context) (d definitions, t *table, list []piece, err error) {
	if d, t, err = m.From.state(ctx); err != nil {
		return d, nil, nil, err
	}
	blocks, bs := m.To.Capacity()
	switch {
	case bs != t.blockSize:
		return d, nil, nil, fmt.Errorf("%w: the volume has blocks of %d bytes, and the destination of %d; back the VMs up and restore them instead", ErrBlockSize, t.blockSize, bs)
	case len(d.drafts) > 0:
		return d, nil, nil, fmt.Errorf("VM %s: %w", d.drafts[0].VM, ErrDrafted)
	}
	unit := alignment / uint64(bs)
	next := mustBeEmptyHead / uint64(bs)
	place := func(e Extent) uint64 {
		list = append(list, piece{Extent: e, to: next})
		next += roundUp(e.Blocks, unit)
		return list[len(list)-1].to
	}
	all := []areas{}
	for _, vm := range d.vms {
		all = append(all, d.areasOf(vm))
	}
	for _, s := range d.snapshots {
		all = append(all, s.Extents)
	}
	for _, a := range all {
		for _, name := range slices.Sorted(maps.Keys(a)) {
			for i, e := range a[name] {
				a[name][i].FirstLBA = place(e)
			}
		}
	}
	for i, p := range t.parts {
		switch q := &t.parts[i]; {
		case p.typ == TypeMetadata && p.first == m.From.first:
			q.first, q.last = unit, unit+metadataSize/uint64(bs)-1
		case p.typ != TypeDisk && p.typ != GUID{}: // what people have added
			q.first = place(Extent{p.first, p.blocks()})
			q.last = q.first + p.blocks() - 1
		}
	}
	if need := max((next+1+arrayBlocks(bs))*uint64(bs), MinBytes); need > blocks*uint64(bs) {
		return d, nil, nil, fmt.Errorf("%w: its disks and snapshots need %s, and the destination has %s", ErrFull, size(roundUp(need, alignment)), size(blocks*uint64(bs)))
	}
	t.blocks = blocks
	t.show(d.partitions(m.From.id))
	return d, t, list, nil
}

// Run overwrites To with a copy, verifies that, and marks From as moved. FinishMove must follow if
// From has the mark, which it may have after an error.
func (m Move) Run(ctx context.Context) error {
	// That settles what an update has left half done, and gives this attempt its own generation.
	if err := m.From.Repair(ctx); err != nil {
		return err
	}
	d, t, list, err := m.plan(ctx)
	if err != nil {
		return err
	}
	head, err := m.head(ctx, d, t)
	if err = cmp.Or(err, m.Idle(ctx, m.From)); err != nil {
		return err
	}
	// From the first write on, To is no usable volume, and a repeated move knows it.
	at := incomingLBA(m.To)
	if err := writeDurably(ctx, m.To, at, head[at*uint64(t.blockSize):][:t.blockSize]); err != nil {
		return err
	}
	if list, err = m.copyAll(ctx, list); err != nil {
		return err
	}
	if err := writeDurably(ctx, m.To, 0, head); err != nil {
		return err
	}
	if err := writeTable(ctx, m.To, t); err != nil {
		return err
	}
	list = append(list, piece{Extent: Extent{Blocks: uint64(len(head) / t.blockSize)}, sum: crc32.Checksum(head, castagnoli)})
	if err := m.verify(ctx, list); err != nil {
		return err
	}
	if err := m.Idle(ctx, m.From); err != nil {
		return err
	}
	return m.From.markMoved(ctx, d.generation, m.Destination)
}

// head returns the destination's blocks up to the end of the partition "duet".
func (m Move) head(ctx context.Context, d definitions, t *table) ([]byte, error) {
	head := make([]byte, mustBeEmptyHead)
	meta := head[alignment:]
	if err := m.From.b.Read(ctx, m.From.first, meta); err != nil {
		return nil, err
	}
	primary, _ := t.encode()
	copy(head, primary)
	s := blank(m.To)
	s.id = m.From.id
	copy(meta[superblockAt:], s.encode())
	copy(meta[lockAt:], lockRecord{generation: d.generation}.encode(t.blockSize))
	// The destination's pool has given nothing yet, so only the spool's planned size is kept.
	spool := meta[spoolAt:][:t.blockSize]
	if planned := decodeSpool(spool).Planned; planned > 0 {
		copy(spool, Spool{Planned: planned}.encode(t.blockSize))
	}
	for i, at := range slotAt {
		slot, err := d.encode(i)
		if err != nil {
			return nil, err
		}
		copy(meta[at:], slot)
	}
	copy(meta[slotAt[0]:], header(meta[slotAt[0]:][:recordLen]).marked(markComing, s.id, m.Destination))
	return head, nil
}

// copyAll copies extents durably. It returns the pieces that weren't holes, with their checksums.
func (m Move) copyAll(ctx context.Context, list []piece) (copied []piece, err error) {
	_, blockSize := m.To.Capacity()
	bs, done, total := uint64(blockSize), int64(0), m.bytes(list)
	progress := func(n, _ int64) { m.Progress(false, done+n, total) }
	for _, rest := range list {
		for rest.Blocks > 0 {
			from, err := NewDiskIO(m.From.b, rest.Extent)
			if err != nil {
				return nil, err
			}
			n, hole := from.Hole(ctx, 0)
			if hole = hole && n >= minPiece; !hole {
				n = min(max(n, minPiece), maxPiece, rest.Blocks*bs)
			}
			to, err := NewDiskIO(m.To, Extent{rest.to, n / bs})
			if err == nil && hole {
				err = Zero(ctx, to, progress)
			} else if err == nil {
				r := &summer{ctx: ctx, d: from}
				_, err = CopyImage(ctx, to, r, int64(n), false, progress)
				copied = append(copied, piece{Extent{rest.FirstLBA, n / bs}, rest.to, r.sum})
			}
			if err != nil {
				return nil, err
			}
			rest, done = piece{Extent: Extent{rest.FirstLBA + n/bs, rest.Blocks - n/bs}, to: rest.to + n/bs}, done+int64(n)
		}
	}
	return copied, nil
}

func (m Move) verify(ctx context.Context, list []piece) error {
	_, bs := m.To.Capacity()
	done, total, buf := int64(0), m.bytes(list), make([]byte, 4*copyChunk)
	for _, p := range list {
		to, err := NewDiskIO(m.To, Extent{p.to, p.Blocks})
		r, size := &summer{ctx: ctx, d: to}, int64(p.Blocks)*int64(bs)
		for at, n := int64(0), 0; at < size && err == nil; at += int64(n) {
			n, err = r.ReadAt(buf[:min(int64(len(buf)), size-at)], at)
			done += int64(n)
			m.Progress(true, done, total)
		}
		if err != nil {
			return err
		}
		if r.sum != p.sum {
			return fmt.Errorf("the destination returns other data than it was given, in blocks %d to %d", p.to, p.to+p.Blocks-1)
		}
	}
	return nil
}

func (m Move) bytes(list []piece) (n int64) {
	_, bs := m.To.Capacity()
	for _, p := range list {
		n += int64(p.Blocks) * int64(bs)
	}
	return n
}

// summer reads a disk from its start on, and keeps the checksum.
type summer struct {
	ctx context.Context
	d   *DiskIO
	sum uint32
}

func (s *summer) ReadAt(p []byte, off int64) (int, error) {
	if err := s.d.Read(s.ctx, uint64(off)/SectorSize, p); err != nil {
		return 0, err
	}
	s.sum = crc32.Update(s.sum, castagnoli, p)
	return len(p), nil
}
