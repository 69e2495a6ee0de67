package checkpoint

import (
	"crypto/subtle"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"

	"github.com/klauspost/compress/s2"
	"github.com/zeebo/xxh3"

	"github.com/duet-ft/duet/hvd/board"
	"github.com/duet-ft/duet/hvd/event"
	"github.com/duet-ft/duet/hvd/mem"
	"github.com/duet-ft/duet/hvd/virtio/blk"
)

// ErrCorrupt says that a checkpoint is damaged or too large. Nothing of it was applied.
var ErrCorrupt = errors.New("a checkpoint is refused")

func corrupt(why string) error { return fmt.Errorf("%w: %s", ErrCorrupt, why) }

var errTooManyPages = corrupt(fmt.Sprintf("it has more than %d pages", maxListed))

// maxEntry is above the size of any entry. The largest is one of effects that ends with a long write.
const maxEntry = 2*partSize*mem.PageSize + blk.MaxBytes

// Decoder applies a log of checkpoints to a secondary's memory. Whatever it is fed, it holds at most
// one checkpoint within the bounds, the state before that, and maxEntry bytes of the log.
type Decoder struct {
	memory []byte
	hashes *Hashes
	disks  []board.Disk
	failed error

	entries           event.Decoder
	partial           []byte // the beginning of the next entry
	received, applied uint64

	next        Checkpoint // as far as it has come
	records     [][]byte   // its entries of pages
	expected    expected
	effectBytes int
	state       []byte // of the last checkpoint
	sum         checksum

	// For entries of release 0.2.0.
	above    int // the pages so far are below this one
	unpacked []byte
}

// NewDecoder returns the decoder of a log that begins where the primary had this memory.
func NewDecoder(memory []byte, hashes *Hashes) *Decoder {
	return &Decoder{memory: memory, hashes: hashes, disks: slices.Repeat([]board.Disk{{Sectors: 1 << 55}}, board.MaxDisks)}
}

// SetDisks has the decoder refuse requests that a machine with these disks can't make. Until then it
// takes those of any machine.
func (d *Decoder) SetDisks(disks []board.Disk) { d.disks = slices.Clone(disks) }

// Applied is the LSN behind the last checkpoint that was applied: what may be acknowledged.
func (d *Decoder) Applied() uint64 { return d.applied }

// Received is the LSN up to which the log has come.
func (d *Decoder) Received() uint64 { return d.received }

// Feed takes the next piece of the log, cut anywhere, and keeps it. For each checkpoint that is whole
// and intact it calls apply, and then writes the pages to memory: that can't fail any more, so an
// acknowledgement needn't wait for it. apply may keep the data of the effects, and State until the
// next call. After an error, ErrCorrupt or ErrDiffers, the decoder takes no more.
func (d *Decoder) Feed(lsn uint64, log []byte, apply func(*Checkpoint)) error {
	switch {
	case d.failed != nil:
	case lsn != d.received:
		d.failed = corrupt(fmt.Sprintf("the log continues at LSN %d, not at %d", lsn, d.received))
	default:
		d.received += uint64(len(log))
		d.failed = d.split(log, apply)
	}
	return d.failed
}

// split decodes the entries that a piece completes, and keeps the rest of it.
func (d *Decoder) split(log []byte, apply func(*Checkpoint)) error {
	if len(d.partial) > 0 {
		d.partial = append(d.partial, log...)
		log = d.partial
	}
	for {
		entry, n, err := d.entries.Next(log)
		switch partial := errors.Is(err, event.ErrPartial); {
		case n > maxEntry, partial && len(log) > maxEntry:
			return corrupt("an entry is too large")
		case partial:
			if len(log) != len(d.partial) { // else it is there already
				d.partial = append([]byte(nil), log...) // records may lie in the old buffer
			}
			return nil
		case err != nil:
			return corrupt(err.Error())
		case entry.Kind != event.Checkpoint || entry.Pos != 0 || len(entry.Data) == 0:
			return corrupt("the log has another kind of entry")
		}
		log = log[n:]
		if err := d.part(entry.Data, d.received-uint64(len(log)), apply); err != nil {
			return err
		}
	}
}

// part takes an entry that ends at an LSN.
func (d *Decoder) part(data []byte, end uint64, apply func(*Checkpoint)) error {
	r := &reader{b: data[1:]}
	switch data[0] {
	case partPages:
		return d.pages(r)
	case partChanges:
		d.sum.add(nil, xxh3.Hash(r.b))
		return d.changes(r.b)
	case partWindow:
		return d.readWindow(r)
	case partEffects:
		return d.effects(r)
	case partLast:
		if err := d.last(r); err != nil {
			return err
		}
		return d.commit(end, apply)
	}
	return corrupt("an entry of an unknown type")
}

func (d *Decoder) effects(r *reader) error {
	d.sum.add(r.b)
	for len(r.b) > 0 {
		x := board.Effect{Kind: board.EffectKind(r.number(0xff)), Disk: int(r.number(board.MaxDisks - 1))}
		request := blk.Request{Op: blk.Op(r.number(0xff)), Sector: r.number(1 << 55), Len: int(r.number(blk.MaxDiscard)), Told: true}
		data := r.take(int(r.number(blk.MaxBytes)))
		if d.effectBytes += effectSize + len(data); r.bad || d.effectBytes > MaxEffectBytes {
			return corrupt("its effects are malformed or too large")
		}
		if x.Data = append([]byte(nil), data...); x.Kind == board.DiskRequest {
			request.Data, x.Data = x.Data, nil
			x.Request = request
		}
		if !d.possible(x) {
			return corrupt(fmt.Sprintf("it has an impossible %v", x.Kind))
		}
		if x.Kind == Resized {
			d.disks[x.Disk].Sectors = binary.LittleEndian.Uint64(x.Data)
		}
		d.next.Effects = append(d.next.Effects, x)
	}
	return nil
}

// possible reports whether a primary's machine can have an effect carried. The write cache and the
// disks behind it rely on the devices for these checks.
func (d *Decoder) possible(x board.Effect) bool {
	switch x.Kind {
	case board.Frame, Received:
		return len(x.Data) == frameHeader
	case board.Console:
		return true
	case Resized:
		return x.Disk < len(d.disks) && len(x.Data) == 8
	case board.DiskRequest:
		return x.Disk < len(d.disks) && takes(d.disks[x.Disk], x.Request)
	}
	return false
}

// takes reports whether a disk tells its guest at once that a request is done.
func takes(disk board.Disk, r blk.Request) bool {
	sectors := uint64(r.Len / blk.SectorSize)
	writable := !disk.ReadOnly && sectors > 0 && r.Len%blk.SectorSize == 0 && r.Sector+sectors <= disk.Sectors
	switch {
	case disk.CD:
		return false
	case r.Op == blk.OpWrite:
		return writable && len(r.Data) == r.Len
	case r.Op == blk.OpDiscard:
		return writable && len(r.Data) == 0
	}
	return r.Op == blk.OpFlush && r.Len == 0 && len(r.Data) == 0
}

func (d *Decoder) last(r *reader) error {
	c := &d.next
	c.Written, c.MemorySum = r.number(1<<64-1), r.number(1<<64-1)
	want := r.take(8)
	size, err := s2.DecodedLen(r.b)
	if r.bad || err != nil || size > MaxState {
		return corrupt("its state is malformed or too large")
	}
	c.State = slices.Grow(c.State[:0], size)[:size]
	if err := r.unpack(c.State); err != nil {
		return err
	}
	subtle.XORBytes(c.State, c.State, d.state)
	if d.sum.end(c) != binary.LittleEndian.Uint64(want) {
		return corrupt("its checksum is wrong")
	}
	return nil
}

func (d *Decoder) commit(lsn uint64, apply func(*Checkpoint)) error {
	c := d.next
	d.applied, d.effectBytes, d.above = lsn, 0, 0
	d.state, d.next = c.State, Checkpoint{State: d.state}
	apply(&c)
	d.applyRecords()
	return d.verify(&c)
}

// reader takes values off the front of an entry. Once one is bad, all are zero.
type reader struct {
	b   []byte
	bad bool
}

func (r *reader) number(most uint64) uint64 {
	v, n := binary.Uvarint(r.b)
	if r.bad = r.bad || n <= 0 || v > most; r.bad {
		return 0
	}
	r.b = r.b[n:]
	return v
}

func (r *reader) take(n int) (b []byte) {
	if r.bad = r.bad || n > len(r.b); !r.bad {
		b, r.b = r.b[:n], r.b[n:]
	}
	return b
}

// unpack decodes the rest, an S2 block that must fill to.
func (r *reader) unpack(to []byte) error {
	if n, err := s2.DecodedLen(r.b); r.bad || err != nil || n != len(to) {
		return corrupt("a block has the wrong size")
	}
	if _, err := s2.Decode(to, r.b); err != nil {
		return corrupt(err.Error())
	}
	return nil
}
