package blk

import (
	"encoding/binary"
	"errors"
	"fmt"
	"slices"

	"github.com/duet-ft/duet/hvd/virtio"
)

// Limits of the disks of NewLong, in bytes.
const (
	// MaxLong is the longest read or write of a guest. edk2's VirtioBlkDxe has the same limit, and looks at none of the disk's.
	MaxLong = 1 << 30
	// MaxPiece is the longest read or write that comes out.
	MaxPiece = 1 << 20
)

const (
	longChainMax = MaxLong + headerSize + 1
	// longSizeMax keeps drivers that heed it below MaxLong, with segMax segments. FreeBSD's vtblk refuses less than 1 MiB.
	longSizeMax = 8 << 20
	// maxPieces is how many pieces of one request are in flight at most. Linux's requests, of up to 4 MiB, hold up nothing behind them.
	maxPieces = 8
)

// long is a read or write that is handed out in pieces. A write's data stays in the guest's memory until its piece is cut off: the driver
// leaves it alone before it has the answer, and if it doesn't, both copies see the same.
type long struct {
	Name     uint64 // 1 + the ID of its first piece
	Op       Op
	Len      int              // bytes of the whole
	Sector   uint64           // where Rest begins on the disk
	Rest     []virtio.Segment `json:",omitempty"` // the memory of what isn't handed out yet
	Head     uint16
	StatusAt uint64
	Status   uint8 `json:",omitempty"` // of the first piece that failed
}

// NewLong is New for a disk that takes reads and writes of up to MaxLong bytes, as firmware makes them. Longer ones than MaxPiece come out as
// several Requests with IDs of their own, in the order of their sectors and before anything that the guest asked for later. The guest gets one
// answer: an error if a piece failed, after which no more pieces come.
//
// Each piece is answered in the way that holds when it comes out, so it may be Told before the guest is.
func NewLong(cfg Config, spec virtio.Spec, bus virtio.Bus, out func(Request)) (*Device, error) {
	return newDevice(cfg, spec, bus, out, true)
}

// Split divides segments behind their first n bytes. If they have no more than that, rest is nil. segs stays as it is.
func Split(segs []virtio.Segment, n int) (first, rest []virtio.Segment) {
	for i, s := range segs {
		if n >= int(s.Len) {
			first, n = append(first, s), n-int(s.Len)
			continue
		}
		if n > 0 {
			first = append(first, virtio.Segment{Addr: s.Addr, Len: uint32(n)})
		}
		return first, append([]virtio.Segment{{Addr: s.Addr + uint64(n), Len: s.Len - uint32(n)}}, segs[i+1:]...)
	}
	return first, nil
}

// isLong says that a chain has more data than a piece, in either direction.
func isLong(c virtio.Chain) bool {
	return virtio.Bytes(c.Readable) > headerSize+MaxPiece || virtio.Bytes(c.Writable) > MaxPiece+1
}

// startLong is start for a long chain, of which it copies the header only. There is room for its first piece.
func (d *Device) startLong(c virtio.Chain) (used bool) {
	t := &d.Transport
	front, from := Split(c.Readable, headerSize)
	header, err := virtio.Gather(t.Mem(), front)
	into, statusAt, ok := virtio.CutLast(c.Writable)
	switch {
	case err != nil:
		t.Break(err)
		return false
	case !ok || len(header) < headerSize:
		t.Break(errBare)
		return false
	}
	l := long{
		Name: d.NextID + 1, Op: Op(binary.LittleEndian.Uint32(header)), Sector: binary.LittleEndian.Uint64(header[8:]),
		Head: c.Head, StatusAt: statusAt,
	}
	switch l.Op {
	case OpRead:
		l.Rest = into
	case OpWrite:
		l.Rest = from
	default:
		return d.finish(flight{Head: l.Head, StatusAt: statusAt}, StatusUnsupported, nil, nil)
	}
	l.Len = virtio.Bytes(l.Rest)
	if !d.inRange(Request{Op: l.Op, Sector: l.Sector, Len: l.Len}) {
		return d.finish(flight{Head: l.Head, StatusAt: statusAt}, StatusIOError, nil, nil)
	}
	d.Long = append(d.Long, l)
	return d.cut()
}

// cutting says that a long request has pieces left.
func (d *Device) cutting() bool { return len(d.Long) > 0 && len(d.Long[len(d.Long)-1].Rest) > 0 }

// mayCut says that the next of them may come out.
func (d *Device) mayCut() bool {
	return d.Transport.Ready(0) && d.pieces(d.Long[len(d.Long)-1].Name) < maxPieces
}

// pieces is how many pieces of a long request are in flight.
func (d *Device) pieces(name uint64) (n int) {
	for i := range d.InFlight {
		if d.InFlight[i].Of == name {
			n++
		}
	}
	return n
}

// cut hands out the next piece, and says whether the guest got its answer by that. Pieces end at multiples of MaxPiece on the disk, so that
// two of them don't share a larger block of the storage.
func (d *Device) cut() (used bool) {
	l := &d.Long[len(d.Long)-1]
	segs, rest := Split(l.Rest, MaxPiece-int(l.Sector%(MaxPiece/SectorSize))*SectorSize)
	f := flight{
		Request: Request{ID: d.NextID, Op: l.Op, Sector: l.Sector, Len: virtio.Bytes(segs)},
		Head:    l.Head, StatusAt: l.StatusAt, Of: l.Name,
	}
	if l.Op == OpRead {
		f.Into = segs
	} else {
		var err error
		if f.Data, err = virtio.Gather(d.Transport.Mem(), segs); err != nil {
			d.Transport.Break(err)
			return false
		}
	}
	d.NextID++
	l.Sector, l.Rest = l.Sector+uint64(f.Len/SectorSize), rest
	if d.Answers.AtOnce(f.Op) {
		d.tell(f.Request)
		return d.settle(len(d.Long) - 1)
	}
	d.InFlight = append(d.InFlight, f)
	d.out(f.Request)
	return false
}

// find is the index of a long request, or -1.
func (d *Device) find(name uint64) int {
	return slices.IndexFunc(d.Long, func(l long) bool { return l.Name == name })
}

// pieceDone takes the outcome of a piece that has left InFlight, and says whether the guest got its answer by that.
func (d *Device) pieceDone(f flight, status uint8, data []byte) (used bool) {
	t := &d.Transport
	i := d.find(f.Of)
	if l := &d.Long[i]; status != StatusOK && l.Status == StatusOK {
		l.Status, l.Rest = status, nil
	}
	if t.Ready(0) {
		if _, err := virtio.Scatter(t.Mem(), f.Into, data); err != nil {
			t.Break(err)
		}
	}
	return d.settle(i)
}

// settle answers the i-th long request if nothing of it is left or in flight, and says whether it did. A failed one waits for its pieces,
// too: they would write to memory that the guest has back.
func (d *Device) settle(i int) (used bool) {
	t, l := &d.Transport, d.Long[i]
	if len(l.Rest) > 0 || d.pieces(l.Name) > 0 {
		return false
	}
	d.Long = slices.Delete(d.Long, i, i+1)
	if !t.Ready(0) {
		return false
	}
	if err := t.Mem().Write(l.StatusAt, []byte{l.Status}); err != nil {
		t.Break(err)
		return false
	}
	written := 1
	if l.Op == OpRead && l.Status == StatusOK {
		written += l.Len
	}
	t.Use(0, virtio.Elem{Head: l.Head, Len: uint32(written)})
	return true
}

// validateLong checks the long requests of a restored state, and that each piece belongs to one.
func (d *Device) validateLong() error {
	if len(d.Long) > 0 && !d.takesLong || len(d.Long) > MaxInFlight+1 {
		return errors.New("disk: more long requests than possible")
	}
	for i := range d.Long {
		l := &d.Long[i]
		if i > 0 && (l.Name <= d.Long[i-1].Name || len(d.Long[i-1].Rest) > 0) {
			return errors.New("disk: long requests aren't in order")
		}
		if err := l.validate(d); err != nil {
			return fmt.Errorf("disk: long request %d: %w", l.Name, err)
		}
	}
	for i := range d.InFlight {
		f := &d.InFlight[i]
		if f.Of == 0 {
			continue
		}
		if at := d.find(f.Of); at < 0 || f.Op != d.Long[at].Op || f.Cancelled || f.Len > MaxPiece {
			return fmt.Errorf("disk request %d in flight: it is no piece of long request %d", f.ID, f.Of)
		}
	}
	return nil
}

func (l *long) validate(d *Device) error {
	left, flying := virtio.Bytes(l.Rest), d.pieces(l.Name)
	switch {
	case l.Name == 0 || l.Name > d.NextID:
		return errors.New("its first piece was never handed out")
	case l.Op != OpRead && l.Op != OpWrite:
		return errors.New("unknown operation")
	case l.Len <= left || l.Len > MaxLong || len(l.Rest) > virtio.MaxQueueSize:
		return errors.New("impossible length")
	case len(l.Rest) > 0 && (l.Status != StatusOK || !d.inRange(Request{Op: l.Op, Sector: l.Sector, Len: left})):
		return errors.New("what is left of it can't be done")
	case left == 0 && flying == 0, flying > maxPieces:
		return fmt.Errorf("%d pieces are in flight", flying)
	}
	m := d.Transport.Mem()
	if _, err := m.View(l.StatusAt, 1); err != nil {
		return err
	}
	return virtio.CheckSegments(m, l.Rest)
}
