package ahci

import (
	"math/bits"
	"slices"

	"github.com/duet-ft/duet/hvd/virtio"
	"github.com/duet-ft/duet/hvd/virtio/blk"
)

// The command list and its tables (section 4.2).
const (
	headerSize  = 32
	headerBytes = 4 // where the controller stores how much it has transferred
	headerTable = 8

	tablePacket  = 0x40
	tableRegions = 0x80
	regionSize   = 16
	regionLength = 1<<22 - 1

	// maxRegions is how many entries of a table a command may use. The format allows 65,535, which
	// would all be in the state. Linux uses up to 168.
	maxRegions = 1024
)

// command is one that has begun.
type command struct {
	Slot   uint8
	Task   taskFile
	Bytes  uint32           // of data, in all
	Op     blk.Op           // of Rest
	Sector uint64           // of 512 bytes: where Rest begins on the disk
	Rest   []virtio.Segment `json:",omitempty"` // the memory of what isn't handed out yet
	Trims  []span           `json:",omitempty"` // likewise
	Flush  bool             `json:",omitempty"` // one is due when all else is done
}

// table is a command's table in guest memory. Each part is read once, as other processors may
// change it meanwhile.
type table struct {
	p       *Port
	addr    uint64
	regions int
	packet  [16]byte
}

func (p *Port) headerAt(slot uint8) uint64 {
	return uint64(p.CLBU)<<32 | uint64(p.CLB) + uint64(slot)*headerSize
}

// fetch reads a slot's command. ok is false if that is none.
func (p *Port) fetch(slot uint8) (task taskFile, t table, ok bool) {
	const leastFIS, longestFIS = 5, 16 // in units of 4 bytes
	var header [headerSize]byte
	var front [tablePacket + len(t.packet)]byte
	if p.c.bus.Mem.Read(p.headerAt(slot), header[:]) != nil {
		return task, t, false
	}
	t = table{p: p, addr: le.Uint64(header[headerTable:]) &^ 0x7f, regions: int(le.Uint16(header[2:]))}
	if n := header[0] & 0x1f; n < leastFIS || n > longestFIS || p.c.bus.Mem.Read(t.addr, front[:]) != nil {
		return task, t, false
	}
	copy(t.packet[:], front[tablePacket:])
	return taskFile(front[:]), t, front[0] == fisToDevice
}

// buffer returns the memory for the first n bytes of data, or as much as the table has. Entries
// behind them aren't looked at: SeaBIOS leaves one of 4 MiB at address 0 in commands without data.
func (t table) buffer(n int) (segs []virtio.Segment, ok bool) {
	m := t.p.c.bus.Mem
	for i := 0; n > 0 && i < t.regions; i++ {
		var entry [regionSize]byte
		if i == maxRegions || m.Read(t.addr+tableRegions+uint64(i)*regionSize, entry[:]) != nil {
			return nil, false
		}
		length := min(n, int(le.Uint32(entry[12:])&regionLength)+1)
		segs, n = append(segs, virtio.Segment{Addr: le.Uint64(entry[:]), Len: uint32(length)}), n-length
	}
	return segs, virtio.CheckSegments(m, segs) == nil
}

// whole is buffer for data that must fit.
func (t table) whole(n int) (segs []virtio.Segment, ok bool) {
	segs, ok = t.buffer(n)
	return segs, ok && virtio.Bytes(segs) == n
}

// give stores a command's data in the guest's memory, and returns the error bits.
func (t table) give(c *command, data []byte) (failed uint8) {
	segs, ok := t.whole(len(data))
	if !ok {
		return errAborted
	}
	n, err := virtio.Scatter(t.p.c.bus.Mem, segs, data)
	c.Bytes = uint32(n)
	return flag[uint8](err != nil, errAborted)
}

// proceed does all that can be done now.
func (p *Port) proceed() {
	p.told = 0
	p.advance()
	for p.beginNext() {
		p.advance()
	}
}

// beginNext begins the next command that the driver has issued, and reports whether there was one
// whose turn has come. Slots take turns, so that none starves.
func (p *Port) beginNext() bool {
	alone := len(p.Commands) > 0 && !p.Commands[0].Task.queued()
	if p.CI == 0 || p.Halted || alone || !p.linked() || !p.c.isMaster() {
		return false
	}
	slot := (p.Current + uint8(bits.TrailingZeros32(bits.RotateLeft32(p.CI, -int(p.Current)-1))) + 1) % slots
	task, t, ok := p.fetch(slot)
	if ok && task.isCommand() && !task.queued() && len(p.Commands) > 0 {
		return false
	}
	p.Current = slot
	c := command{Slot: slot, Task: task}
	failed := uint8(errAborted)
	switch {
	case !ok:
		c.Task = taskFile{}
	case !task.isCommand():
		p.control(slot, task)
		return true
	case p.isCD:
		failed = p.beginATAPI(&c, t)
	case !task.queued():
		failed = p.beginATA(&c, t)
	case task.tag() == slot && p.SACT>>slot&1 != 0 && p.find(slot) < 0:
		p.CI &^= 1 << slot
		failed = p.beginATA(&c, t)
	}
	if failed != 0 {
		p.fail(c, failed)
		return false
	}
	p.Commands = append(p.Commands, c)
	return true
}

// control takes a FIS for the control register. Two of them make a software reset.
func (p *Port) control(slot uint8, task taskFile) {
	const softReset = 1 << 2
	p.CI &^= 1 << slot
	if task[fisControl]&softReset != 0 {
		p.cancel()
		p.TFD, p.SACT = statusBusy, 0
	} else if p.TFD&statusBusy != 0 {
		p.resetDrive()
	}
}

// find returns the index of a slot's command, or -1.
func (p *Port) find(slot uint8) int {
	return slices.IndexFunc(p.Commands, func(c command) bool { return c.Slot == slot })
}
