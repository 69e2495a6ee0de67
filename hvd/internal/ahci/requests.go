package ahci

import (
	"fmt"
	"slices"

	"github.com/duet-ft/duet/hvd/virtio"
	"github.com/duet-ft/duet/hvd/virtio/blk"
)

const (
	// maxPieces is how many requests of one command are in flight at most, so that a long one holds
	// up no others.
	maxPieces = 8
	// leastWeight is what a request counts towards blk.MaxBytes at least. It bounds how many
	// discards one exit makes.
	leastWeight = blk.MaxBytes / (2 * blk.MaxInFlight)
)

// piece is a request in flight. It has a copy of what it writes, as it is issued again after a
// failover.
type piece struct {
	blk.Request
	Slot      uint8
	Into      []virtio.Segment `json:",omitempty"` // where a read's bytes go
	Cancelled bool             `json:",omitempty"` // it stays until its completion comes
}

// load is how many bytes of data a request holds, or will.
func load(r blk.Request) int {
	if r.Op == blk.OpDiscard {
		return 0
	}
	return r.Len
}

// cancel forgets the commands that have begun. The guest has their memory back.
func (p *Port) cancel() {
	p.Commands = nil
	for i := range p.InFlight {
		p.InFlight[i].Cancelled, p.InFlight[i].Into = true, nil
	}
}

// room reports whether another request may come out. None does while a cancelled change is in
// flight: drivers reset a port that is slow and go on writing, and the old write could land last.
func (p *Port) room() bool {
	bytes := 0
	for i := range p.InFlight {
		f := &p.InFlight[i]
		if f.Cancelled && f.Op != blk.OpRead {
			return false
		}
		bytes += load(f.Request)
	}
	return p.Answers != blk.Nothing && len(p.InFlight) < blk.MaxInFlight && bytes < blk.MaxBytes
}

// flying is how many requests a slot's command has in flight.
func (p *Port) flying(slot uint8) (n int) {
	for i := range p.InFlight {
		if f := &p.InFlight[i]; f.Slot == slot && !f.Cancelled {
			n++
		}
	}
	return n
}

// advance hands out requests as long as there is room, and ends the commands that are done.
func (p *Port) advance() {
	for i := 0; i < len(p.Commands); {
		c := &p.Commands[i]
		flying, more := p.flying(c.Slot), len(c.Rest) > 0 || len(c.Trims) > 0
		switch {
		case !more && !c.Flush && flying == 0:
			p.succeed(*c)
			p.Commands = slices.Delete(p.Commands, i, i+1)
		case (more && flying < maxPieces || !more && flying == 0) && p.room():
			p.handOut(p.cut(c)) // a flush only covers the writes that are complete
		default:
			i++
		}
	}
}

// cut takes the next request off a command. Pieces end at multiples of their greatest length, so
// that two of them don't share a larger block of the storage.
func (p *Port) cut(c *command) piece {
	f := piece{Request: blk.Request{ID: p.NextID, Op: blk.OpFlush}, Slot: c.Slot}
	p.NextID++
	switch {
	case len(c.Rest) > 0:
		f.Into, c.Rest = blk.Split(c.Rest, blk.MaxPiece-int(c.Sector%(blk.MaxPiece/blk.SectorSize))*blk.SectorSize)
		f.Op, f.Sector, f.Len = c.Op, c.Sector, virtio.Bytes(f.Into)
		c.Sector += uint64(f.Len / blk.SectorSize)
		if c.Op == blk.OpWrite {
			f.Data, _ = virtio.Gather(p.c.bus.Mem, f.Into) // checked when the command began or was restored
			f.Into = nil
		}
	case len(c.Trims) > 0:
		const most = blk.MaxDiscard / blk.SectorSize
		s := &c.Trims[0]
		n := min(s.Count, most-s.First%most)
		f.Op, f.Sector, f.Len = blk.OpDiscard, s.First, int(n)*blk.SectorSize
		if s.First, s.Count = s.First+n, s.Count-n; s.Count == 0 {
			c.Trims = c.Trims[1:]
		}
	default:
		c.Flush = false
	}
	return f
}

func (p *Port) handOut(f piece) {
	if f.Told = p.Answers.AtOnce(f.Op); !f.Told {
		p.InFlight = append(p.InFlight, f)
	} else if p.told += max(load(f.Request), leastWeight); p.told >= blk.MaxBytes {
		p.Answers = blk.Nothing // until the host has seen what there is, and sets how to go on
	}
	p.out(f.Request)
}

// Answer has the disk answer in another way from now on, as blk.Device.Answer does. Commands that
// need no request go on in any case, so that a driver can reset and identify a disk that waits.
func (p *Port) Answer(a blk.Answers) {
	defer p.c.signal(p.c.pending())
	p.Answers = a
	p.proceed()
}

// Answering is how the disk answers.
func (p *Port) Answering() blk.Answers { return p.Answers }

// Pending lists the requests in flight in the order in which they were made, cancelled ones too.
// The data is shared.
func (p *Port) Pending() []blk.Request {
	out := make([]blk.Request, len(p.InFlight))
	for i := range p.InFlight {
		out[i] = p.InFlight[i].Request
	}
	return out
}

// Complete ends the request with an ID, as blk.Device.Complete does. More requests may come out.
func (p *Port) Complete(id uint64, status uint8, data []byte) error {
	at := slices.IndexFunc(p.InFlight, func(f piece) bool { return f.ID == id })
	if at < 0 {
		return fmt.Errorf("completion of SATA request %d, which isn't in flight", id)
	}
	f := p.InFlight[at]
	if status == blk.StatusOK && f.Op == blk.OpRead && len(data) != f.Len {
		return fmt.Errorf("completion of SATA request %d has %d bytes, it read %d", id, len(data), f.Len)
	}
	defer p.c.signal(p.c.pending())
	p.InFlight = slices.Delete(p.InFlight, at, at+1)
	if !f.Cancelled {
		if failed := p.take(f, status, data); failed != 0 {
			p.fail(p.Commands[p.find(f.Slot)], failed)
		}
	}
	p.proceed()
	return nil
}

// take stores what a request has read, and returns the error bits.
func (p *Port) take(f piece, status uint8, data []byte) (failed uint8) {
	switch {
	case status == blk.StatusOK:
		_, err := virtio.Scatter(p.c.bus.Mem, f.Into, data) // the flash chip can only be read
		return flag[uint8](err != nil, errAborted)
	case p.isCD:
		return p.CD.ReadFailed() << 4
	case f.Op == blk.OpRead:
		return errUnreadable
	}
	return errAborted
}
