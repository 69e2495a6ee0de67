// Package ahci is a SATA controller (AHCI 1.3.1) with disks (ATA8-ACS) and CD drives on its ports.
// It is for guests that have no virtio driver when they boot.
//
// # Place
//
// hvd/board makes one if a disk asks for it. It is pure, and each Port looks to the host as a disk
// of hvd/virtio/blk does: blk.Requests come out, and their completions go in by Complete. The SCSI
// commands of a CD drive are those of hvd/virtio/cd.
//
// # A command's life
//
//	PxCI -> Commands -> pieces in flight (Requests out) -> Complete -> FIS and interrupt
//	                         |  an error, or the guest stops or resets the port
//	                         v
//	                     cancelled -> Complete -> forgotten
//
// A command that needs no disk ends at the exit that issued it. Up to 32 queued commands (NCQ) run
// at a time, and any other runs alone. Whatever is wrong with a command, it ends in a task file
// error, and its port then rests until the driver restarts it.
//
// # What it lacks
//
// There is no hot plug, port multiplier, link power management, SMART, security or CHS addressing.
// A disk keeps its size: ATA can't announce a new one, and Linux drops a disk whose size has changed
// when it next resets the link.
package ahci

import (
	"encoding/binary"
	"fmt"
	"math/bits"

	"github.com/duet-ft/duet/hvd/virtio"
	"github.com/duet-ft/duet/hvd/virtio/blk"
	"github.com/duet-ft/duet/hvd/virtio/cd"
)

var le = binary.LittleEndian

const (
	// MemSize is the size of the controller's registers, in bytes.
	MemSize = 0x1000
	// MaxPorts is how many ports fit into them.
	MaxPorts = (MemSize - firstPort) / portSize

	firstPort, portSize = 0x100, 0x80
	slots               = 32
)

// The controller's own registers (section 3.1).
const (
	regCAP = 0x00
	regGHC = 0x04
	regIS  = 0x08
	regPI  = 0x0c
	regVS  = 0x10

	// capabilities are 64-bit addresses, NCQ, command list override, 6 Gbit/s, no legacy mode, PIO
	// of several blocks, and the number of slots.
	capabilities = 1<<31 | 1<<30 | 1<<24 | 3<<20 | 1<<18 | 1<<15 | (slots-1)<<8
	version      = 0x0001_0300

	ghcReset      = 1 << 0
	ghcInterrupts = 1 << 1
	ghcAHCI       = 1 << 31
)

// Controller is the PCI function. The exported fields are its state; each Port has its own.
type Controller struct {
	Space      [spaceSize]byte // PCI configuration space
	Interrupts bool            // GHC.IE

	bus         virtio.Bus
	ports       []*Port
	implemented uint32
	raised      bool // the current call has a reason for an interrupt message
}

// New returns a controller without ports, as firmware leaves it: with its registers at base, and irq
// in its interrupt line register.
func New(base uint32, irq uint8, bus virtio.Bus) *Controller {
	return &Controller{Space: configSpace(base, irq), bus: bus}
}

// AttachDisk puts a disk on a free port. out takes its requests.
func (c *Controller) AttachDisk(number int, cfg blk.Config, out func(blk.Request)) (*Port, error) {
	if err := cfg.Check(); err != nil {
		return nil, err
	}
	return c.attach(&Port{number: number, cfg: cfg, out: out})
}

// AttachCD puts a CD drive on a free port. Its disc is as that of cd.New.
func (c *Controller) AttachCD(number int, cfg blk.Config, out func(blk.Request)) (*Port, error) {
	unit, err := cd.NewATAPI(cfg)
	if err != nil {
		return nil, err
	}
	cfg = blk.Config{Sectors: cfg.Sectors, Serial: cfg.Serial, ReadOnly: true}
	return c.attach(&Port{number: number, cfg: cfg, out: out, isCD: true, CD: unit})
}

func (c *Controller) attach(p *Port) (*Port, error) {
	if p.number < 0 || p.number >= MaxPorts || c.implemented>>p.number&1 != 0 {
		return nil, fmt.Errorf("the SATA controller has no free port %d", p.number)
	}
	p.c, p.TFD = c, afterReset
	c.ports, c.implemented = append(c.ports, p), c.implemented|1<<p.number
	return p, nil
}

// portAt returns the port that has a register, or nil.
func (c *Controller) portAt(off uint32) *Port {
	for _, p := range c.ports {
		if off/portSize == uint32(firstPort/portSize+p.number) {
			return p
		}
	}
	return nil
}

// ReadMem returns 1 to 8 bytes of the registers. Reading changes nothing.
func (c *Controller) ReadMem(off uint32, size int) uint64 {
	v := uint64(c.read(off&^3)) | uint64(c.read(off&^3+4))<<32
	return v >> (8 * (off & 3)) & (1<<(8*size) - 1)
}

func (c *Controller) read(off uint32) uint32 {
	switch off {
	case regCAP:
		return capabilities | uint32(bits.Len32(c.implemented|1)-1)
	case regGHC:
		return ghcAHCI | flag[uint32](c.Interrupts, ghcInterrupts)
	case regIS:
		return c.interrupting()
	case regPI:
		return c.implemented
	case regVS:
		return version
	}
	if p := c.portAt(off); p != nil {
		return p.read(off % portSize)
	}
	return 0
}

// WriteMem stores 1 to 8 bytes in the registers.
func (c *Controller) WriteMem(off uint32, size int, v uint64) {
	defer c.signal(c.pending())
	mask, shift := uint64(1)<<(8*size)-1, 8*(off&3)
	v, mask = v&mask<<shift, mask<<shift
	for off &^= 3; mask != 0; off, v, mask = off+4, v>>32, mask>>32 {
		c.write(off, uint32(v), uint32(mask))
	}
}

// write stores the bits of mask in a register. v has no others.
func (c *Controller) write(off, v, mask uint32) {
	switch p := c.portAt(off); {
	case p != nil:
		p.write(off%portSize, v, mask)
	case off == regIS:
		// storahci serves one port for each message, and needs another for the rest (section 10.7.2.1).
		c.raised = true
	case off == regGHC && v&ghcReset != 0:
		c.Interrupts = false
		for _, p := range c.ports {
			p.reset()
		}
	case off == regGHC && mask&ghcInterrupts != 0:
		c.Interrupts = v&ghcInterrupts != 0
	}
}

// interrupting has a bit for each port with an interrupt that its driver has enabled.
func (c *Controller) interrupting() (ports uint32) {
	for _, p := range c.ports {
		ports |= flag[uint32](p.IS&p.IE != 0, 1<<p.number)
	}
	return ports
}

// flag is mask if on, else 0.
func flag[T uint8 | uint16 | uint32](on bool, mask T) T {
	if on {
		return mask
	}
	return 0
}
