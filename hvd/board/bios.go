package board

import (
	"errors"
	"slices"

	"github.com/duet-ft/duet/hvd/chipset"
	"github.com/duet-ft/duet/hvd/mem"
)

// VGABIOSBytes is how much of the flash chip's beginning is the VGA BIOS in a machine with a BIOS.
const VGABIOSBytes = 40 << 10

// biosIRQs are the interrupts of PCI's four lines. SeaBIOS has them built in (src/fw/pciinit.c).
var biosIRQs = [4]uint8{10, 10, 11, 11}

// BIOSSlotIRQ is SlotIRQ in a machine with a BIOS.
func BIOSSlotIRQ(slot int) int { return int(biosIRQs[(slot+3)%len(biosIRQs)]) }

// withVGABIOS adds the file from which SeaBIOS loads its VGA BIOS. Its content is the chip's, so it
// travels with the guest's memory, whatever release the other host has.
func withVGABIOS(files []chipset.FirmwareFile, m *mem.Memory) ([]chipset.FirmwareFile, error) {
	if m.Flash() < VGABIOSBytes {
		return nil, errors.New("a machine with a BIOS needs a flash chip")
	}
	rom := chipset.FirmwareFile{Name: "vgaroms/vgabios.bin", Data: m.Bytes()[m.RAM():][:VGABIOSBytes]}
	return append(slices.Clone(files), rom), nil
}
