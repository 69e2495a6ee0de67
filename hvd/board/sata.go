package board

import (
	"github.com/duet-ft/duet/hvd/internal/ahci"
	"github.com/duet-ft/duet/hvd/mem"
	"github.com/duet-ft/duet/hvd/virtio/blk"
)

// SATASlot is the PCI slot of the AHCI controller, which only a machine with a SATA disk has. A
// disk's port is its index, so it stays when another disk changes its bus.
const SATASlot = slotAgent + 1

// newSATADrive puts a disk or a CD on the controller, which comes with the first one.
func (d *devices) newSATADrive(port int, isCD bool, cfg blk.Config, m *mem.Memory, out func(blk.Request)) (drive, error) {
	if d.sata == nil {
		spec := d.spec(SATASlot)
		d.sata = ahci.New(spec.Mem, spec.IRQ, d.bus(m, SATASlot))
		d.pci.Attach(SATASlot, d.sata)
	}
	if isCD {
		disc, err := d.sata.AttachCD(port, cfg, out)
		return drive{requester: disc}, err
	}
	disk, err := d.sata.AttachDisk(port, cfg, out)
	d.disks = append(d.disks, disk)
	return drive{requester: disk}, err
}

// sataRegister reports whether an address is among the controller's registers, and which one.
func (d *devices) sataRegister(addr uint64) (off uint32, ok bool) {
	if d.sata == nil {
		return 0, false
	}
	base, on := d.sata.MemBase()
	return uint32(addr - base), on && addr-base < ahci.MemSize
}
