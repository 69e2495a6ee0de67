package boot

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/duet-ft/duet/hvd/board"
	"github.com/duet-ft/duet/hvd/chipset"
	"github.com/duet-ft/duet/hvd/mem"
)

// BIOSFlashBytes is how large the flash chip of a machine with a BIOS is: the VGA BIOS at its
// beginning, and SeaBIOS in its second half.
const BIOSFlashBytes = 2 * biosBytes

const biosBytes = 256 << 10

// LoadBIOS puts SeaBIOS and its VGA BIOS into m, which must be fresh.
func LoadBIOS(m *mem.Memory, bios, vga []byte) error {
	if m.Flash() != BIOSFlashBytes || len(bios) != biosBytes || len(vga) > board.VGABIOSBytes {
		return fmt.Errorf("a BIOS of %d bytes and a VGA BIOS of %d for a flash chip of %d", len(bios), len(vga), m.Flash())
	}
	// A PC also shows its BIOS below 1 MiB, where the reset vector jumps.
	return errors.Join(m.Program(0, vga), m.Program(BIOSFlashBytes-biosBytes, bios), m.Write(highStart-biosBytes, bios))
}

// BIOSFiles is FirmwareFilesFor for SeaBIOS (its docs/Runtime_config.md).
func BIOSFiles(cpus int, ram uint64, uuid [16]byte, disks []board.Disk) []chipset.FirmwareFile {
	files := slices.DeleteFunc(firmwareFiles(cpus, true, ram, uuid, disks), func(f chipset.FirmwareFile) bool {
		return strings.HasPrefix(f.Name, "opt/org.tianocore/")
	})
	menu := []byte{0}
	if _, wait := bootOrder(disks); wait > 0 {
		menu[0] = 1
	}
	return append(files,
		chipset.FirmwareFile{Name: "etc/show-boot-menu", Data: menu},
		// The MP table has the PIT at board.PinPIT.
		chipset.FirmwareFile{Name: "etc/irq0-override", Data: []byte{1}},
		// With nothing to boot it says so and waits, instead of restarting each minute.
		chipset.FirmwareFile{Name: "etc/boot-fail-wait", Data: []byte{0xff, 0xff, 0xff, 0xff}})
}
