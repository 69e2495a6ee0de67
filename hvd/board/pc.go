package board

import (
	"encoding/binary"
	"errors"

	"github.com/duet-ft/duet/hvd/chipset"
	"github.com/duet-ft/duet/hvd/mem"
	"github.com/duet-ft/duet/hvd/virtio/input"
	"github.com/duet-ft/duet/hvd/virtio/rng"
)

// VariableBytes is how much of the flash chip's beginning the firmware can write, in bytes: its variables, and what it needs to change them
// safely (edk2, OvmfPkg/Include/Fdf/VarStore.fdf.inc).
const VariableBytes = 0x84000

const (
	slotRandom = 20
	slotTablet = 21

	// PinPIT is where the PIT's interrupt comes to the I/O APIC. The other ones of the ISA bus keep their numbers.
	PinPIT = 2
	// pinPCI is the first of the eight pins of the I/O APIC that the slots share.
	pinPCI = 16
)

// SlotIRQ is the PIC's interrupt for the pin of a PCI slot.
func SlotIRQ(slot int) int { return pciIRQs[slot%len(pciIRQs)] }

// SlotPin is the I/O APIC's.
func SlotPin(slot int) int { return pinPCI + slot%8 }

// pc is what only a machine with firmware has: the rest of a PC, as boot loaders and other systems than Linux expect it.
type pc struct {
	fw      *chipset.FirmwareConfig
	flash   *chipset.Flash
	ps2     *chipset.I8042
	random  *rng.Device
	tablet  *input.Device
	pointer pointer
	kernel  Kernel
}

// attachPC adds those devices.
func (d *devices) attachPC(cfg Config, m *mem.Memory) error {
	if m.Flash() < VariableBytes {
		return errors.New("a machine with firmware needs a flash chip")
	}
	d.pc = &pc{
		fw: chipset.NewFirmwareConfig(cfg.Firmware), flash: chipset.NewFlash(cells{m}, d.programmed),
		ps2:    chipset.NewI8042(d.setIRQ),
		random: rng.New(cfg.Seed, spec(slotRandom), d.bus(m, slotRandom)), tablet: input.New(spec(slotTablet), d.bus(m, slotTablet)),
		kernel: Kernel{Untouched: cfg.Untouched},
	}
	d.pc.fw.SetCPUs(uint8(max(1, cfg.CPUs)))
	d.pci.AttachPIIX()
	d.attach(slotRandom, &d.pc.random.Transport)
	d.attach(slotTablet, &d.pc.tablet.Transport)
	return nil
}

func (p *pc) parts(ioapic *chipset.IOAPIC) []part {
	return []part{
		{name: "firmware", dev: p.fw},
		{name: "flash", dev: p.flash},
		{name: "ioapic", dev: ioapic},
		{name: "ps2", dev: p.ps2},
		{"random", p.random, &p.random.Transport},
		{"tablet", p.tablet, &p.tablet.Transport},
		{name: "pointer", dev: &p.pointer},
		{name: "kernel", dev: &p.kernel},
	}
}

// cells are the variables in the flash chip; chipset.Cells.
type cells struct{ m *mem.Memory }

func (c cells) Bytes() []byte { return c.m.Bytes()[c.m.RAM():][:VariableBytes] }

func (c cells) Store(at int, p []byte) {
	_ = c.m.Program(uint64(at), p) // the chip stays within Bytes
}

// programmed tells the world that the firmware's variables have changed.
func (d *devices) programmed(at int, content []byte) {
	data := binary.LittleEndian.AppendUint32(make([]byte, 0, 4+len(content)), uint32(at))
	d.effects = append(d.effects, Effect{Kind: Programmed, Data: append(data, content...)})
}

// Program changes a copy of Board.Variables as an effect of the kind Programmed says.
func (e Effect) Program(variables []byte) {
	copy(variables[binary.LittleEndian.Uint32(e.Data):], e.Data[4:])
}

// Variables is a copy of the firmware's variables, VariableBytes long; nil without firmware.
func (b *Board) Variables() []byte {
	if b.d.pc == nil {
		return nil
	}
	return b.d.pc.flash.Content()
}

// setIRQ drives an interrupt line of the ISA bus.
func (d *devices) setIRQ(irq int, high bool) {
	d.pic.Set(irq, high)
	if d.ioapic != nil {
		d.ioapic.Set(irq, high)
	}
}

// pcIn is an IN instruction, if one of these devices has the port.
func (d *devices) pcIn(port uint16) (v uint32, ok bool) {
	switch {
	case d.pc == nil:
	case port == chipset.FirmwareData:
		return uint32(d.pc.fw.Read()), true
	case port == chipset.I8042Data, port == chipset.I8042Command:
		return uint32(d.pc.ps2.Read(port)), true
	}
	return 0, false
}

// pcOut is an OUT instruction, and says whether one of these devices has the port.
func (d *devices) pcOut(port uint16, size int, v uint32, m *mem.Memory) bool {
	switch {
	case d.pc == nil:
		return false
	case port == chipset.FirmwareSelector:
		d.pc.fw.Select(uint16(v))
	case size == 4 && (port == chipset.FirmwareDMAHigh || port == chipset.FirmwareDMALow):
		d.pc.fw.WriteDMA(port, v, m)
		d.show(m)
	case port == chipset.I8042Data, port == chipset.I8042Command:
		if d.pc.ps2.Write(port, uint8(v)) {
			d.effects = append(d.effects, Effect{Kind: Reset})
		}
	default:
		return false
	}
	return true
}

// pcWrite is a write to memory, if one of these devices has the address.
func (d *devices) pcWrite(addr uint64, size int, v uint64, m *mem.Memory) {
	switch chip := mem.HighBase - m.Flash(); {
	case d.ioapic != nil && addr-chipset.IOAPICBase < pageSize && size == 4:
		d.ioapic.Write(uint32(addr-chipset.IOAPICBase), uint32(v))
	case d.pc != nil && addr-chip < VariableBytes:
		d.pc.flash.Write(int(addr-chip), uint8(v))
	}
}
