package volume

import (
	"context"
	"fmt"
	"slices"
)

// LargeSectors is the size of a 4Kn disk's sectors, in bytes. Only the guest sees them: DiskIO
// counts in SectorSize for every disk.
const LargeSectors = 4096

// storedSectors leaves out the usual size, so that older releases can read the definition.
func storedSectors(bytes int) int {
	if bytes == SectorSize {
		return 0
	}
	return bytes
}

// HasLargeSectors reports whether one of the VM's disks has them.
func (d Definition) HasLargeSectors() bool {
	return slices.ContainsFunc(d.Disks, func(k DiskDef) bool { return k.SectorBytes != 0 })
}

// SectorBytes is the size of a disk's sectors, as the guest sees them.
func (d Definition) SectorBytes(disk string) int {
	if i := d.find(disk); i >= 0 && d.Disks[i].SectorBytes != 0 {
		return d.Disks[i].SectorBytes
	}
	return SectorSize
}

// FillWithImage is Fill with DiskPartial. The disk gets the image's sector size in the same step
// in which it loses its content; with 0 it keeps its own.
func (v *Volume) FillWithImage(ctx context.Context, vm Definition, disk string, sectorBytes int, fill func(ctx context.Context, d *DiskIO) error) error {
	if err := vm.MayLose(disk); err != nil {
		return err
	}
	switch {
	case vm.deletes(disk):
		return fmt.Errorf("%w: VM %s: its next start deletes disk %s: first run duet vm withdraw %[2]s disks.%[3]s", ErrInvalid, vm.Name, disk)
	case sectorBytes != 0 && sectorBytes != SectorSize && sectorBytes != LargeSectors:
		return fmt.Errorf("%w has sectors of %d bytes: expected %d or %d", ErrImage, sectorBytes, SectorSize, LargeSectors)
	case sectorBytes == LargeSectors && v.mayExtend != nil && !v.mayExtend():
		return fmt.Errorf("the image has sectors of %d bytes: %w", LargeSectors, ErrOldFormat)
	}
	if err := v.changeDisk(ctx, vm, disk, func(k *DiskDef) {
		if k.State = DiskPartial; sectorBytes != 0 {
			k.SectorBytes = storedSectors(sectorBytes)
		}
	}); err != nil {
		return err
	}
	return v.fill(ctx, vm, disk, fill)
}
