package boot

import (
	"bytes"
	"errors"
	"fmt"
	"time"

	"github.com/duet-ft/duet/hvd/board"
	"github.com/duet-ft/duet/hvd/chipset"
	"github.com/duet-ft/duet/hvd/mem"
)

// FlashBytes is how large the flash chip of edk2's OVMF is: variables, then code up to 4 GiB (edk2, OvmfPkg/Include/Fdf/OvmfPkgDefines.fdf.inc).
const FlashBytes = 4 << 20

// LoadFirmware puts edk2's firmware for QEMU's machines into the flash chip of m, which must be fresh. chip is what a new one holds (package
// ovmf), and variables is what the VM's firmware has made of its first board.VariableBytes, or nil.
func LoadFirmware(m *mem.Memory, chip, variables []byte) error {
	if m.Flash() != FlashBytes || len(chip) != FlashBytes || variables != nil && len(variables) != board.VariableBytes {
		return fmt.Errorf("firmware of %d bytes and variables of %d for a flash chip of %d", len(chip), len(variables), m.Flash())
	}
	return errors.Join(m.Program(0, chip), m.Program(0, variables))
}

// Names of files that OVMF asks for (QEMU's docs/specs/fw_cfg.rst, hw/i386/acpi-build.c).
const (
	fileMemory = "etc/e820"
	fileTables = "etc/acpi/tables"
	fileRoot   = "etc/acpi/rsdp"
	fileScript = "etc/table-loader"
)

// FirmwareFiles are the files that OVMF asks for in a VM with ram bytes of memory, that UUID and those disks: where memory is, what to boot, the ACPI tables with a script
// that says how to put them anywhere, and SMBIOS. Both hosts make them, so they are a part of the machine's version.
func FirmwareFiles(ram uint64, uuid [16]byte, disks []board.Disk) []chipset.FirmwareFile {
	return FirmwareFilesFor(1, ram, uuid, disks)
}

// FirmwareFilesFor is FirmwareFiles for any number of processors.
func FirmwareFilesFor(cpus int, ram uint64, uuid [16]byte, disks []board.Disk) []chipset.FirmwareFile {
	return firmwareFiles(cpus, false, ram, uuid, disks)
}

func firmwareFiles(cpus int, bios bool, ram uint64, uuid [16]byte, disks []board.Disk) []chipset.FirmwareFile {
	usable := func(from, size uint64) []byte {
		return le.AppendUint32(le.AppendUint64(le.AppendUint64(nil, from), size), 1)
	}
	memory := usable(0, min(ram, mem.LowMax))
	if ram > mem.LowMax {
		memory = append(memory, usable(mem.HighBase, ram-mem.LowMax)...)
	}
	tables, root, script := looseTables(cpus, bios, nil)
	anchor, structures := smbios(uuid)
	order, wait := bootOrder(disks)
	return []chipset.FirmwareFile{
		{Name: "bootorder", Data: order},
		{Name: "etc/boot-menu-wait", Data: le.AppendUint16(nil, uint16(wait.Milliseconds()))},
		{Name: fileMemory, Data: memory},
		{Name: fileTables, Data: tables},
		{Name: fileRoot, Data: root},
		{Name: fileScript, Data: script},
		{Name: fileAnchor, Data: anchor},
		{Name: fileStructures, Data: structures},
		// A guest whose disk doesn't boot shouldn't start whatever the network offers.
		{Name: "opt/org.tianocore/IPv4PXESupport", Data: []byte("n")},
		{Name: "opt/org.tianocore/IPv6PXESupport", Data: []byte("n")},
	}
}

// menuWait is how long the firmware of a VM with a CD waits for the key that opens its menu.
const menuWait = 3 * time.Second

// bootOrder names the disks and then the CD, as OpenFirmware does (edk2, OvmfPkg/Library/QemuBootOrderLib). So an installer starts while the disks are
// empty, and its system afterwards. Among the boot loaders of one disk the guest's own order holds.
func bootOrder(disks []board.Disk) (order []byte, wait time.Duration) {
	var cd string
	for i, d := range disks {
		if d.CD {
			if cd = devicePath(i, d); d.Sectors > 0 {
				wait = menuWait
			}
		} else {
			order = append(order, devicePath(i, d)...)
		}
	}
	return append(append(order, cd...), 0), wait
}

// devicePath is a disk's line in the boot order.
func devicePath(index int, d board.Disk) string {
	switch {
	case d.SATA: // OVMF knows an AHCI controller only by this name
		return fmt.Sprintf("/pci@i0cf8/pci8086,2922@%x/drive@%x/disk@0\n", board.SATASlot, index)
	case d.CD:
		return fmt.Sprintf("/pci@i0cf8/scsi@%x/channel@0/disk@0,0\n", board.DiskSlot(index))
	}
	return fmt.Sprintf("/pci@i0cf8/scsi@%x/disk@0,0\n", board.DiskSlot(index))
}

// looseTables are the ACPI tables with offsets in the place of addresses, the root pointer, and the script by which firmware makes addresses of
// them (edk2's OvmfPkg/Include/IndustryStandard/QemuLoader.h). more are further devices on the ISA bus.
func looseTables(cpus int, bios bool, more []byte) (tables, root, script []byte) {
	put := func(t []byte) uint64 {
		at := uint64(len(tables))
		tables = append(tables, t...)
		tables = append(tables, make([]byte, -len(tables)&63)...)
		return at
	}
	var s tableScript
	s.allocate(fileTables, 64, anywhere)
	s.allocate(fileRoot, 16, below1M)
	slotIRQ := board.SlotIRQ
	if bios {
		slotIRQ = board.BIOSSlotIRQ
	}
	dsdt, facs := put(table("DSDT", 2, pcDSDT(cpus, isa(more), slotIRQ))), put(facs())
	fadtTable := table("FACP", 3, pcFADT(facs, dsdt, bios))
	fadt := put(fadtTable)
	for _, x := range []struct{ at, size uint64 }{{36, 4}, {40, 4}, {132, 8}, {140, 8}} {
		s.point(fileTables, fileTables, fadt+x.at, x.size)
	}
	madt := put(table("APIC", 3, pcMADT(cpus)))
	list := le.AppendUint64(le.AppendUint64(nil, fadt), madt)
	xsdtTable := table("XSDT", 1, list)
	xsdt := put(xsdtTable)
	for at := uint64(36); at < uint64(len(xsdtTable)); at += 8 {
		s.point(fileTables, fileTables, xsdt+at, 8)
	}
	root = rsdp(xsdt)
	s.point(fileRoot, fileTables, 24, 8)
	const checksum = 9 // of a table, in its header
	type span struct{ at, size uint64 }
	changed := []span{{fadt, uint64(len(fadtTable))}, {xsdt, uint64(len(xsdtTable))}}
	if bios { // older systems know only the RSDT, which UEFI firmware adds by itself
		rsdtTable := table("RSDT", 1, append(u32(fadt), u32(madt)...))
		rsdt := put(rsdtTable)
		s.point(fileTables, fileTables, rsdt+36, 4)
		s.point(fileTables, fileTables, rsdt+40, 4)
		copy(root[16:], u32(rsdt))
		s.point(fileRoot, fileTables, 16, 4)
		changed = append(changed, span{rsdt, uint64(len(rsdtTable))})
	}
	for _, x := range changed {
		tables[x.at+checksum] = 0
		s.sum(fileTables, x.at+checksum, x.at, x.size)
	}
	root[8], root[32] = 0, 0
	s.sum(fileRoot, 8, 0, 20)
	s.sum(fileRoot, 32, 0, uint64(len(root)))
	return tables, root, s.script
}

// tableScript is a script of commands of 128 bytes.
type tableScript struct{ script []byte }

// Where a file may be put.
const (
	anywhere = 1
	below1M  = 2
)

func (l *tableScript) add(command uint32, parts ...[]byte) {
	b := append(le.AppendUint32(nil, command), bytes.Join(parts, nil)...)
	l.script = append(append(l.script, b...), make([]byte, 128-len(b))...)
}

func fileName(name string) []byte {
	b := make([]byte, 56)
	copy(b[:55], name)
	return b
}

func u32(v uint64) []byte { return le.AppendUint32(nil, uint32(v)) }

func (l *tableScript) allocate(file string, align uint64, zone byte) {
	l.add(1, fileName(file), u32(align), []byte{zone})
}

// point adds the address of another file to what is in a file.
func (l *tableScript) point(in, to string, at, size uint64) {
	l.add(2, fileName(in), fileName(to), u32(at), []byte{byte(size)})
}

// sum makes the bytes of a file from start on add up to zero.
func (l *tableScript) sum(file string, at, start, size uint64) {
	l.add(3, fileName(file), u32(at), u32(start), u32(size))
}
