package main

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/volume/vmfield"
)

// withBuses returns the disks of a definition with the buses that DISK.bus= has given them.
func (c changes) withBuses(def object) ([]any, error) {
	disks, _ := def["disks"].([]any)
	for _, name := range slices.Sorted(maps.Keys(c.buses)) {
		i := slices.IndexFunc(disks, func(d any) bool {
			fields, _ := d.(object)
			return fields["name"] == name
		})
		if i < 0 {
			return nil, fmt.Errorf("%.40s.bus: the VM has no disk %.40q; disk_bus= is for all of its disks", name, name)
		}
		if disk := disks[i].(object); c.buses[name] == nil {
			delete(disk, "bus")
		} else {
			disk["bus"] = c.buses[name]
		}
	}
	return disks, nil
}

// createDisk adds a disk, and then moves it to the bus that --bus names.
func createDisk(ctx context.Context, e env) error {
	vm, disk, bus := e.args[0], e.args[1], strings.ToLower(strings.TrimSpace(e.text("bus")))
	if err := vmfield.CheckChoice("disks.bus", bus); err != nil {
		return e.misuse("--bus takes %s", vmfield.Find("disks.bus").Values())
	}
	if err := resize((*api.Client).AddDisk, "is there")(ctx, e); err != nil || bus == "" {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, e.timeout)
	defer cancel()
	patch, err := changes{buses: object{disk: bus}}.patchFor(ctx, e, vm)
	if err == nil {
		_, err = e.client.Redefine(ctx, vm, patch)
	}
	if err != nil {
		return fmt.Errorf("the disk is still on the VM's bus; repeat that step with duet vm set %s %s.bus=%s: %w", vm, disk, bus, err)
	}
	return nil
}
