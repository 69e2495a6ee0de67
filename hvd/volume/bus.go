package volume

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/duet-ft/duet/hvd/volume/vmfield"
)

// Buses by which a guest reaches its disks.
const (
	// BusVirtio is the fastest. As a VM's DiskBus it is stored as the empty text.
	BusVirtio = "virtio"
	// BusSATA is an AHCI controller, for which nearly every system has a driver.
	BusSATA = "sata"
)

// Bus returns the bus of the disk with that name. Any other name has the VM's.
func (d Definition) Bus(disk string) string {
	if i := d.find(disk); i >= 0 && d.Disks[i].Bus != "" {
		return d.Disks[i].Bus
	}
	return cmp.Or(d.DiskBus, BusVirtio)
}

// NamesBus reports whether the definition has disk_bus, or a disk with a bus of its own.
func (d Definition) NamesBus() bool { return d.DiskBus != "" || len(d.ownBuses()) > 0 }

// ownBuses lists the disks whose bus isn't the VM's.
func (d Definition) ownBuses() (names []string) {
	for _, k := range d.Disks {
		if k.Bus != "" {
			names = append(names, k.Name)
		}
	}
	return names
}

// SameDisks reports whether two definitions have the same disks, on whichever buses.
func SameDisks(a, b Definition) bool {
	return slices.EqualFunc(a.Disks, b.Disks, func(x, y DiskDef) bool {
		x.Bus = y.Bus
		return x == y
	})
}

// tidyBuses leaves out what is the default, so that older releases can read a definition that
// has virtio alone.
func (d *Definition) tidyBuses() {
	tidy := func(bus, usual string) string {
		if bus = strings.ToLower(strings.TrimSpace(bus)); bus == usual {
			return ""
		}
		return bus
	}
	d.DiskBus = tidy(d.DiskBus, BusVirtio)
	d.Disks = slices.Clone(d.Disks)
	for i, k := range d.Disks {
		d.Disks[i].Bus = tidy(k.Bus, cmp.Or(d.DiskBus, BusVirtio))
	}
}

func (d Definition) checkBuses() error {
	for _, k := range d.Disks {
		if err := vmfield.CheckChoice("disks.bus", k.Bus); err != nil {
			return fmt.Errorf("disk %.40q: %w", k.Name, err)
		}
	}
	return vmfield.CheckChoice("disk_bus", d.DiskBus)
}
