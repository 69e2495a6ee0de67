package ahci

import (
	"github.com/duet-ft/duet/hvd/virtio"
	"github.com/duet-ft/duet/hvd/virtio/blk"
	"github.com/duet-ft/duet/hvd/virtio/cd"
)

// beginATAPI is beginATA for a CD drive.
func (p *Port) beginATAPI(c *command, t table) (failed uint8) {
	switch c.Task[fisCommand] {
	case opIdentifyPacket:
		return t.give(c, p.identifyCD())
	case opPacket:
		return p.beginPacket(c, t)
	case opIdentify: // a driver that tries this first finds the signature in the error
		copy(c.Task[fisLBA:], new(p.signatureTask())[fisLBA:])
		return errAborted
	}
	return p.beginCommon(c)
}

// Insert replaces the disc of a CD drive, as cd.Device.Insert does.
func (p *Port) Insert(disc cd.Disc) error {
	reading := len(p.Commands) > 0 // only a read outlasts the exit that issued it
	senseKey, err := p.CD.Insert(disc, reading)
	if err == nil && reading {
		defer p.c.signal(p.c.pending())
		p.fail(p.Commands[0], senseKey<<4)
	}
	return err
}

// Medium returns what Insert has last put in.
func (p *Port) Medium() cd.Medium { return p.CD.Medium() }

// beginPacket passes a SCSI command to the drive.
func (p *Port) beginPacket(c *command, t table) (failed uint8) {
	const statusPhase = 3 // the interrupt reason at a command's end
	c.Task[fisCount] = statusPhase
	r := p.CD.Execute(t.packet)
	switch {
	case r.SenseKey != 0:
		return r.SenseKey << 4
	case r.Blocks > blk.MaxLong/cd.BlockSize:
		return errAborted
	case r.Blocks > 0:
		return t.transfer(c, blk.OpRead, p.CD.Sector(r.First), int(r.Blocks)*cd.BlockSize)
	}
	segs, ok := t.buffer(len(r.Data)) // it may be shorter than the command's allocation length
	if !ok {
		return errAborted
	}
	n, err := virtio.Scatter(p.c.bus.Mem, segs, r.Data)
	c.Bytes = uint32(n)
	return flag[uint8](err != nil, errAborted)
}
