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
	flash   *chipset.Flash // nil with a BIOS
	random  *rng.Device
	tablet  *input.Device
	pointer pointer
	kernel  Kernel
}

// attachPC adds those devices.
func (d *devices) attachPC(cfg Config, m *mem.Memory) (err error) {
	var flash *chipset.Flash
	switch {
	case cfg.BIOS:
		if cfg.Firmware, err = withVGABIOS(cfg.Firmware, m); err != nil {
			return err
		}
	case m.Flash() < VariableBytes:
		return errors.New("a machine with firmware needs a flash chip")
	default:
		flash = chipset.NewFlash(cells{m}, d.programmed)
	}
	d.pc = &pc{
		fw: chipset.NewFirmwareConfig(cfg.Firmware), flash: flash,
		random: rng.New(cfg.Seed, d.spec(slotRandom), d.bus(m, slotRandom)), tablet: input.New(d.spec(slotTablet), d.bus(m, slotTablet)),
		kernel: Kernel{Untouched: cfg.Untouched},
	}
	d.pc.fw.SetCPUs(uint8(max(1, cfg.CPUs)))
	if d.pci.AttachPIIX(); cfg.BIOS {
		d.pci.ShowRoutes(biosIRQs)
	}
	d.attach(slotRandom, &d.pc.random.Transport)
	d.attach(slotTablet, &d.pc.tablet.Transport)
	return nil
}

// pcParts lists those of the devices beyond the first versions' that the machine has.
func (d *devices) pcParts() (all []part) {
	add := func(has bool, name string, dev validator) {
		if has {
			all = append(all, part{name: name, dev: dev})
		}
	}
	p := d.pc
	if p != nil {
		add(true, "firmware", p.fw)
		add(p.flash != nil, "flash", p.flash)
	}
	add(d.ioapic != nil, "ioapic", d.ioapic)
	add(d.ps2 != nil, "ps2", d.ps2)
	add(d.crtc != nil, "crtc", d.crtc)
	if p != nil {
		all = append(all, part{"random", p.random, &p.random.Transport}, part{"tablet", p.tablet, &p.tablet.Transport},
			part{name: "pointer", dev: &p.pointer}, part{name: "kernel", dev: &p.kernel})
	}
	return all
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

// Variables is a copy of the firmware's variables, VariableBytes long; nil without UEFI firmware.
func (b *Board) Variables() []byte {
	if b.d.pc == nil || b.d.pc.flash == nil {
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

func (d *devices) isPS2(port uint16) bool {
	return d.ps2 != nil && (port == chipset.I8042Data || port == chipset.I8042Command)
}

func (d *devices) isCRTC(port uint16) bool {
	return d.crtc != nil && (port == chipset.CRTCIndex || port == chipset.CRTCData || port == chipset.CRTCStatus)
}

// pcIn is an IN instruction, if one of these devices has the port.
func (d *devices) pcIn(port uint16) (v uint32, ok bool) {
	switch {
	case d.pc != nil && port == chipset.FirmwareData:
		return uint32(d.pc.fw.Read()), true
	case d.isPS2(port):
		return uint32(d.ps2.Read(port)), true
	}
	return 0, false
}

// pcOut is an OUT instruction, and says whether one of these devices has the port.
func (d *devices) pcOut(port uint16, size int, v uint32, m *mem.Memory) bool {
	switch {
	case d.isPS2(port):
		if d.ps2.Write(port, uint8(v)) {
			d.effects = append(d.effects, Effect{Kind: Reset})
		}
	case d.pc == nil:
		return false
	case port == chipset.FirmwareSelector:
		d.pc.fw.Select(uint16(v))
	case size == 4 && (port == chipset.FirmwareDMAHigh || port == chipset.FirmwareDMALow):
		d.pc.fw.WriteDMA(port, v, m)
		d.show(m)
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
	case d.pc != nil && d.pc.flash != nil && addr-chip < VariableBytes:
		d.pc.flash.Write(int(addr-chip), uint8(v))
	}
}
