package boot

import (
	"slices"

	"github.com/duet-ft/duet/hvd/board"
	"github.com/duet-ft/duet/hvd/chipset"
)

// What the ACPI tables of a machine with firmware say beyond those of acpi.go.

// pcMADT adds the I/O APIC, and the interrupts of the ISA bus that come to it in another way than the usual one (section 5.2.12).
func pcMADT(cpus int) []byte {
	const levelHigh = 0x0d
	b := append(madt(cpus), 1, 12, 0, 0) // I/O APIC 0
	b = le.AppendUint32(le.AppendUint32(b, chipset.IOAPICBase), 0)
	b = append(b, 2, 10, 0, 0, board.PinPIT, 0, 0, 0, 0, 0)
	return append(b, 2, 10, 0, SCI, SCI, 0, 0, 0, levelHigh, 0)
}

// pcFADT says that there is an 8042, where the clock has its century, and whether there is text at
// B8000h.
func pcFADT(facs, dsdt uint64, text bool) []byte {
	const header, century, bootFlags, has8042 = 36, 108, 109, 1 << 1
	t := fadt(facs, dsdt)
	t[century-header] = 0x32
	t[bootFlags-header] |= has8042
	if text {
		const noVGA = 1 << 2
		t[bootFlags-header] &^= noVGA
	}
	return t
}

// pcDSDT is the machine in AML:
//
//	Name (PICM, 0)
//	Method (_PIC, 1) { PICM = Arg0 }
//	Scope (\_SB) {
//	  Device (PCI0) { as in dsdt; Method (_PRT) { If (PICM) { Return (pins) } Return (interrupts) } Device (ISA) { ... } }
//	  Device (CPU0) { _HID ACPI0007, _UID 0 } and so on
//	}
func pcDSDT(cpus int, isa []byte, slotIRQ func(slot int) int) []byte {
	const method, store, arg0, ifOp, ret = 0x14, 0x70, 0x68, 0xa0, 0xa4
	pic := block([]byte{method}, slices.Concat([]byte("_PIC"), []byte{1, store, arg0}, []byte("PICM")))
	prt := block([]byte{method}, slices.Concat([]byte("_PRT\x00"),
		block([]byte{ifOp}, slices.Concat([]byte("PICM"), []byte{ret}, routes(board.SlotPin))), []byte{ret}, routes(slotIRQ)))
	processor := name("_HID", []byte("\x0dACPI0007\x00")...)
	all := device("CPU0", processor, name("_UID", 0))
	for id := byte(1); int(id) < cpus; id++ {
		all = append(all, device("CPU"+string('0'+id), processor, name("_UID", 0x0a, id))...)
	}
	return slices.Concat(name("PICM", 0), pic, dsdtWith(slices.Concat(prt, isa), all))
}

// routes is a table of PCI's interrupts (section 6.2.13): pin A of each slot.
func routes(to func(slot int) int) []byte {
	const first, pack, dword, oneByte = 2, 0x12, 0x0c, 0x0a
	list := []byte{chipset.PCISlots - first}
	for slot := first; slot < chipset.PCISlots; slot++ {
		list = append(list, block([]byte{pack}, []byte{4, dword, 0xff, 0xff, byte(slot), 0, 0, 0, oneByte, byte(to(slot))})...)
	}
	return block([]byte{pack}, list)
}

// isa is the ISA bridge with its devices, and further ones.
func isa(more []byte) []byte {
	return device("ISA_", name("_ADR", 0x0c, 0, 0, 1, 0), keyboard(),
		pnp("MOU_", 0x0f13, isaIRQ(12)),
		pnp("COM1", 0x0501, isaPorts(0x3f8, 8), isaIRQ(4)),
		pnp("RTC_", 0x0b00, isaPorts(0x70, 2), isaIRQ(8)), more)
}

func keyboard() []byte { return pnp("KBD_", 0x0303, isaPorts(0x60, 1), isaPorts(0x64, 1), isaIRQ(1)) }

func isaPorts(from uint16, n byte) []byte {
	return append(le.AppendUint16(le.AppendUint16([]byte{0x47, 1}, from), from), 1, n)
}

func isaIRQ(n int) []byte { return le.AppendUint16([]byte{0x22}, 1<<n) }

func pnp(called string, id uint16, resources ...[]byte) []byte {
	return device(called, name("_HID", 0x0c, 0x41, 0xd0, byte(id>>8), byte(id)), name("_CRS", template(slices.Concat(resources...))...))
}
