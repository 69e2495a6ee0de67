package boot

import (
	"slices"

	"github.com/duet-ft/duet/hvd/board"
	"github.com/duet-ft/duet/hvd/chipset"
)

// DescribeBoard puts the ACPI tables of a board into its firmware's files. FirmwareFilesFor and
// BIOSFiles describe only the devices that every machine version has.
func DescribeBoard(cfg board.Config) {
	tables, root, script := looseTables(max(1, cfg.CPUs), cfg.BIOS, panicDevice(cfg.PVPanic))
	made := map[string][]byte{fileTables: tables, fileRoot: root, fileScript: script}
	for i, f := range cfg.Firmware {
		if data, ok := made[f.Name]; ok {
			cfg.Firmware[i].Data = data
		}
	}
}

// panicDevice is pvpanic in AML (QEMU's docs/specs/pvpanic.rst), or nothing if it isn't present:
//
//	Device (PANC) {
//	  _HID "QEMU0001", _CRS
//	  OperationRegion (PORT, SystemIO, 0x505, 1)
//	  Field (PORT, ByteAcc, NoLock, Preserve) { EVTS, 8 }
//	  Method (RDPT) { Return (EVTS) }  Method (WRPT, 1) { EVTS = Arg0 }
//	}
func panicDevice(present bool) []byte {
	if !present {
		return nil
	}
	const method, store, arg0, ret, systemIO, word, one = 0x14, 0x70, 0x68, 0xa4, 1, 0x0b, 1
	return device("PANC",
		name("_HID", []byte("\x0dQEMU0001\x00")...), name("_CRS", template(isaPorts(chipset.PanicPort, 1))...),
		slices.Concat([]byte("\x5b\x80PORT"), le.AppendUint16([]byte{systemIO, word}, chipset.PanicPort), []byte{one}),
		block([]byte{0x5b, 0x81}, []byte("PORT\x01EVTS\x08")),
		block([]byte{method}, slices.Concat([]byte("RDPT"), []byte{0, ret}, []byte("EVTS"))),
		block([]byte{method}, slices.Concat([]byte("WRPT"), []byte{1, store, arg0}, []byte("EVTS"))))
}
