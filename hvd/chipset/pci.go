package chipset

import "encoding/binary"

// PCISlots is how many devices fit on the bus; slot 0 is the host bridge.
const PCISlots = 32

// PCIFunction is a device's configuration space of 256 bytes.
type PCIFunction interface {
	// ConfigRead returns size (1, 2 or 4) bytes at off, which lie within one
	// aligned group of four.
	ConfigRead(off, size int) uint32
	// ConfigWrite stores such bytes.
	ConfigWrite(off, size int, v uint32)
}

// PCI is configuration mechanism #1 (PCI 3.0 section 3.2.2.3.2) with one bus,
// and the host bridge that Linux knows as an Intel 440FX.
type PCI struct {
	Address uint32 // port cf8h

	slots [PCISlots]PCIFunction
	power PCIFunction // function 3 of slot 1
}

// NewPCI returns a bus with nothing but its host bridge.
func NewPCI() *PCI {
	p := &PCI{}
	// An Intel 82441FX without any of its registers: memory and bus master are on.
	p.slots[0] = registers{0x00: 0x1237_8086, 0x04: 0x0000_0006, 0x08: 0x0600_0002}
	return p
}

// AttachPIIX puts an Intel PIIX into slot 1, as PC firmware expects it beside the host bridge: an ISA bridge, and power management
// in its function 3, which says where its ports are. Operating systems don't look for that one, since the ISA bridge doesn't say that it
// has several functions.
func (p *PCI) AttachPIIX() {
	p.slots[1] = registers{0x00: 0x7000_8086, 0x04: 0x0000_0007, 0x08: 0x0601_0000}
	p.power = registers{0x00: 0x7113_8086, 0x08: 0x0680_0000, 0x40: PM1Event | 1, 0x80: 1}
}

// ShowRoutes has the ISA bridge of AttachPIIX tell the interrupts of PCI's four lines.
func (p *PCI) ShowRoutes(irqs [4]uint8) {
	p.slots[1].(registers)[0x60] = binary.LittleEndian.Uint32(irqs[:])
}

// registers are those of a function that keeps nothing that is written: by their offset, 4 bytes each; others are 0.
type registers map[int]uint32

func (r registers) ConfigRead(off, size int) uint32 {
	return r[off&^3] >> (8 * (off & 3)) & ones(size)
}

func (registers) ConfigWrite(int, int, uint32) {}

// Attach puts a device into slot 1 to 31.
func (p *PCI) Attach(slot int, f PCIFunction) { p.slots[slot] = f }

const pciEnable = 1 << 31

// target is the function that Address names, and the register in it.
func (p *PCI) target(port uint16) (PCIFunction, int) {
	off := int(p.Address&0xfc) + int(port&3)
	if p.Address&pciEnable == 0 || p.Address>>16&0xff != 0 {
		return nil, 0
	}
	switch slot, function := p.Address>>11&31, p.Address>>8&7; {
	case function == 0:
		return p.slots[slot], off
	case slot == 1 && function == 3:
		return p.power, off
	}
	return nil, 0
}

// Read returns size bytes at a port from cf8h to cffh.
func (p *PCI) Read(port uint16, size int) uint32 {
	if port == 0xcf8 && size == 4 {
		return p.Address
	}
	if port < 0xcfc || int(port&3)+size > 4 {
		return ones(size)
	}
	f, off := p.target(port)
	if f == nil {
		return ones(size)
	}
	return f.ConfigRead(off, size) & ones(size)
}

// Write stores size bytes to a port from cf8h to cffh.
func (p *PCI) Write(port uint16, size int, v uint32) {
	if port == 0xcf8 && size == 4 {
		p.Address = v
		return
	}
	if port < 0xcfc || int(port&3)+size > 4 {
		return
	}
	if f, off := p.target(port); f != nil {
		f.ConfigWrite(off, size, v&ones(size))
	}
}

// ones is what a read of nothing returns: size bytes of 0xff.
func ones(size int) uint32 { return uint32(1<<(8*uint(size)) - 1) }

// Validate has nothing to check: any address may be restored.
func (p *PCI) Validate() error { return nil }
