package boot

import (
	"encoding/binary"
	"slices"

	"github.com/duet-ft/duet/hvd/boot/lookup"
	"github.com/duet-ft/duet/hvd/chipset"
	"github.com/duet-ft/duet/hvd/mem"
)

// SMBIOS tells a guest which computer it runs on. Source: DMTF DSP0134.

const (
	fileAnchor     = "etc/smbios/smbios-anchor"
	fileStructures = "etc/smbios/smbios-tables"

	// smbiosAddr is behind the ACPI tables, in the segment that a kernel without firmware searches.
	smbiosAddr = 0xf8000

	maker, product = "Duet", "Virtual Machine"
)

// Types of structures.
const (
	typeFirmware, typeSystem, typeBoard, typeChassis, typeProcessor = 0, 1, 2, 3, 4
	typeMemoryArray, typeMemoryDevice, typeMemoryRange              = 16, 17, 19
	typeBoot, typeEnd                                               = 32, 127
)

// structures is a table that is being built.
type structures struct {
	bytes   []byte
	kinds   []byte
	longest int
}

// handleOf names the first structure of a type.
func handleOf(kind byte) uint16 { return uint16(kind) << 8 }

// add appends a structure. A field is a string, or anything of a fixed size.
func (s *structures) add(kind byte, fields ...any) {
	handle := handleOf(kind)
	if i := slices.Index(s.kinds, kind); i >= 0 {
		handle += uint16(len(s.kinds) - i)
	}
	b, texts, count := le.AppendUint16([]byte{kind, 0}, handle), "", byte(0)
	for _, f := range fields {
		switch text, isText := f.(string); {
		case !isText:
			b, _ = binary.Append(b, le, f) // its size is fixed
		case text == "":
			b = append(b, 0)
		default:
			count++
			b, texts = append(b, count), texts+text+"\x00"
		}
	}
	if b[1] = byte(len(b)); count == 0 {
		texts = "\x00"
	}
	b = append(append(b, texts...), 0)
	s.bytes, s.kinds, s.longest = append(s.bytes, b...), append(s.kinds, kind), max(s.longest, len(b))
}

func (s *structures) addSystem(u [16]byte, serial string) {
	const powerSwitch, other, unknown, safe byte = 6, 1, 2, 3
	littleEndian := []byte{u[3], u[2], u[1], u[0], u[5], u[4], u[7], u[6]}
	s.add(typeSystem, maker, product, "", serial, littleEndian, u[8:], powerSwitch, "", "")
	s.add(typeChassis, maker, other, "", serial, "", safe, safe, safe, unknown, [9]byte{})
}

// smbios returns the tables of machines before version 6, and their entry point, of version 3.0.
// Firmware adds what is about itself, and fills in the address.
func smbios(uuid [16]byte) (anchor, tables []byte) {
	var s structures
	s.addSystem(uuid, "")
	s.add(typeEnd)
	anchor = append([]byte("_SM3_"), 0, 24, 3, 0, 0, 1, 0)
	anchor = le.AppendUint64(le.AppendUint32(anchor, uint32(len(s.bytes))), 0)
	anchor[5] = checksum(anchor)
	return anchor, s.bytes
}

// Computer is what SMBIOS tells from machine version 6 on.
type Computer struct {
	UUID [16]byte // also its serial number
	RAM  uint64   // in bytes
	CPUs int
	// CPUMaker and CPUName are as in CPUID, and CPUID is EDX:EAX of its leaf 1.
	CPUMaker, CPUName string
	CPUID             uint64
}

// Describe replaces the SMBIOS tables among a firmware's files.
func (c *Computer) Describe(files []chipset.FirmwareFile) {
	anchor, tables := c.smbios(&structures{}, 0)
	for i, f := range files {
		switch f.Name {
		case fileAnchor:
			files[i].Data = anchor
		case fileStructures:
			files[i].Data = tables
		}
	}
}

// withoutFirmware is the entry point and the tables as they lie in memory from addr on.
func (c *Computer) withoutFirmware(addr uint32) []byte {
	const noCharacteristics, acpi, virtual, noRelease = uint64(1 << 3), byte(1), byte(1 << 4), ^uint32(0)
	var s structures
	s.add(typeFirmware, maker, "direct boot", uint16(acpiBase>>4), "01/01/2027", byte(0), noCharacteristics, acpi, virtual, noRelease)
	anchor, tables := c.smbios(&s, addr+32)
	return slices.Concat(anchor, []byte{0}, tables)
}

// smbios completes the tables. Their entry point is of version 2.8, which older systems know, too.
func (c *Computer) smbios(s *structures, addr uint32) (anchor, tables []byte) {
	const hosting, motherboard byte = 1, 0xa
	serial := lookup.UUID(c.UUID)
	s.addSystem(c.UUID, serial)
	s.add(typeBoard, maker, product, "", serial, "", hosting, "", handleOf(typeChassis), motherboard, byte(0))
	c.addProcessor(s)
	c.addMemory(s)
	s.add(typeBoot, [7]byte{}) // no errors
	s.add(typeEnd)

	anchor = le.AppendUint16(append([]byte("_SM_"), 0, 31, 2, 8), uint16(s.longest))
	anchor = le.AppendUint16(append(anchor, "\x00\x00\x00\x00\x00\x00_DMI_\x00"...), uint16(len(s.bytes)))
	anchor = append(le.AppendUint16(le.AppendUint32(anchor, addr), uint16(len(s.kinds))), 0x28)
	anchor[21] = checksum(anchor[16:])
	anchor[4] = checksum(anchor)
	return anchor, s.bytes
}

func (c *Computer) addProcessor(s *structures) {
	const central, other, enabled byte = 3, 1, 0x41
	const is64Bit, multiCore, noCache uint16 = 1 << 2, 1 << 3, 0xffff
	const nominalMHz uint16 = 2000 // the specification demands one, and hosts may differ
	can, n := is64Bit, byte(c.CPUs)
	if n > 1 {
		can |= multiCore
	}
	s.add(typeProcessor, "CPU 0", central, other, c.CPUMaker, c.CPUID, c.CPUName, [3]byte{}, nominalMHz, nominalMHz,
		enabled, other, noCache, noCache, noCache, "", "", "", n, n, n, can, uint16(other))
}

func (c *Computer) addMemory(s *structures) {
	const onBoard, system, unknown, dimm, ram byte = 3, 3, 2, 9, 7
	const noErrors, width, seeExtended, otherDetail uint16 = 0xfffe, 64, 0x7fff, 1 << 1
	array := handleOf(typeMemoryArray)
	s.add(typeMemoryArray, onBoard, system, unknown, uint32(c.RAM>>10), noErrors, uint16(1), uint64(0))
	mib, extended := uint16(c.RAM>>20), uint32(0)
	if c.RAM>>20 >= uint64(seeExtended) {
		mib, extended = seeExtended, uint32(c.RAM>>20)
	}
	s.add(typeMemoryDevice, array, noErrors, width, width, mib, dimm, byte(0), "DIMM 0", "", ram, otherDetail,
		uint16(0), maker, "", "", "", byte(0), extended, [4]uint16{})
	addRange := func(from, size uint64) {
		s.add(typeMemoryRange, uint32(from>>10), uint32((from+size)>>10-1), array, byte(1), [2]uint64{})
	}
	if addRange(0, min(c.RAM, mem.LowMax)); c.RAM > mem.LowMax {
		addRange(mem.HighBase, c.RAM-mem.LowMax)
	}
}
