package cd

import (
	"errors"
	"fmt"
	"slices"

	"github.com/duet-ft/duet/hvd/virtio"
	"github.com/duet-ft/duet/hvd/virtio/blk"
)

// read is a command that waits for blocks of the disc.
type read struct {
	Name   uint64 // counts up from 1; the guest's Tag needn't be unique
	Tag    uint64
	Reply  reply
	Len    int              // bytes of the whole
	Sector uint64           // of 512 bytes: where Rest begins on the disc
	Rest   []virtio.Segment `json:",omitempty"` // the memory for what isn't asked for yet
}

// piece is a Request in flight.
type piece struct {
	ID     uint64
	Of     uint64 // the Name of its read, or cancelled
	Sector uint64
	Into   []virtio.Segment
}

// cancelled is the read of a piece that nobody waits for. It stays in flight, since its completion will come.
const cancelled = 0

func (p *piece) request() blk.Request {
	return blk.Request{ID: p.ID, Op: blk.OpRead, Sector: p.Sector, Len: virtio.Bytes(p.Into)}
}

// begin takes a read on. An error is a rule that the driver broke.
func (d *Device) begin(r read) error {
	if len(d.Reads) == virtio.MaxQueueSize {
		return errors.New("more SCSI commands than their queue holds")
	}
	d.Begun++
	r.Name = d.Begun
	d.Reads = append(d.Reads, r)
	return nil
}

// handOut asks for pieces of the oldest reads, as long as there is room.
func (d *Device) handOut() {
	if !d.Transport.Ready(requestQueue) {
		return
	}
	for i := range d.Reads {
		for r := &d.Reads[i]; len(r.Rest) > 0 && len(d.InFlight) < MaxInFlight; {
			p := piece{ID: d.NextID, Of: r.Name, Sector: r.Sector}
			p.Into, r.Rest = blk.Split(r.Rest, blk.MaxPiece)
			r.Sector += uint64(virtio.Bytes(p.Into) / blk.SectorSize)
			d.NextID++
			d.InFlight = append(d.InFlight, p)
			d.out(p.request())
		}
	}
}

// Pending lists the requests in flight in the order in which they were made, cancelled ones too: each needs its completion.
func (d *Device) Pending() []blk.Request {
	out := make([]blk.Request, len(d.InFlight))
	for i := range d.InFlight {
		out[i] = d.InFlight[i].request()
	}
	return out
}

// Complete ends the request with an ID. status is one of package blk; data is what a successful read read, exactly its length. It is an error
// if no such request is in flight, or the length is another one; nothing changes then. More requests may come out.
func (d *Device) Complete(id uint64, status uint8, data []byte) error {
	at := slices.IndexFunc(d.InFlight, func(p piece) bool { return p.ID == id })
	if at < 0 {
		return fmt.Errorf("completion of CD request %d, which isn't in flight", id)
	}
	p := d.InFlight[at]
	if n := virtio.Bytes(p.Into); status == blk.StatusOK && len(data) != n {
		return fmt.Errorf("completion of CD request %d has %d bytes, it read %d", id, len(data), n)
	}
	d.InFlight = slices.Delete(d.InFlight, at, at+1)
	t := &d.Transport
	switch i := d.find(p.Of); {
	case i < 0:
	case status != blk.StatusOK || !t.Ready(requestQueue):
		d.end(i, responseOK, senseFailed, 0)
	default:
		if _, err := virtio.Scatter(t.Mem(), p.Into, data); err != nil {
			t.Break(err)
		}
		if r := &d.Reads[i]; !d.waits(r) {
			d.end(i, responseOK, sense{}, r.Len)
		}
	}
	d.proceed()
	return nil
}

// find is the index of a read, or -1.
func (d *Device) find(name uint64) int {
	return slices.IndexFunc(d.Reads, func(r read) bool { return r.Name == name })
}

// waits says that something of a read is left or in flight.
func (d *Device) waits(r *read) bool {
	return len(r.Rest) > 0 || slices.ContainsFunc(d.InFlight, func(p piece) bool { return p.Of == r.Name })
}

// end answers the i-th read, with n bytes of data. Pieces that are still in flight are cancelled, as the guest has its memory back.
func (d *Device) end(i int, how response, s sense, n int) {
	r := d.Reads[i]
	d.Reads = slices.Delete(d.Reads, i, i+1)
	for k := range d.InFlight {
		if d.InFlight[k].Of == r.Name {
			d.InFlight[k].Of = cancelled
		}
	}
	if err := d.answer(r.Reply, how, s, n); err != nil {
		d.Transport.Break(err)
	}
}

// validate checks a read that follows the one with the Name before.
func (r *read) validate(d *Device, before uint64) error {
	size := virtio.Bytes(r.Reply.Response)
	switch {
	case r.Name <= before || r.Name > d.Begun:
		return errors.New("its number is out of order, or was never given")
	case size < responseHeader || size > responseHeader+fieldMax, r.Len < virtio.Bytes(r.Rest), r.Len > r.Reply.Room, r.Reply.Room > chainMax:
		return errors.New("impossible lengths")
	case !d.waits(r):
		return errors.New("it waits for nothing")
	}
	if err := virtio.CheckSegments(d.Transport.Mem(), r.Reply.Response); err != nil {
		return err
	}
	return d.checkBlocks(r.Sector, r.Rest, false)
}

func (p *piece) validate(d *Device) error {
	switch n := virtio.Bytes(p.Into); {
	case p.ID >= d.NextID:
		return errors.New("its ID was never given")
	case p.Of != cancelled && d.find(p.Of) < 0:
		return fmt.Errorf("there is no read %d", p.Of)
	case n == 0 || n > blk.MaxPiece:
		return errors.New("impossible length")
	}
	return d.checkBlocks(p.Sector, p.Into, p.Of == cancelled)
}

// checkBlocks says whether memory can take whole blocks of the disc from a sector on.
func (d *Device) checkBlocks(sector uint64, into []virtio.Segment, cancelled bool) error {
	n := virtio.Bytes(into)
	if sector%sectorsPerBlock != 0 || n%BlockSize != 0 || !d.Drive.reads(sector, uint64(n/blk.SectorSize), cancelled) {
		return errors.New("no blocks of the disc")
	}
	return virtio.CheckSegments(d.Transport.Mem(), into)
}
