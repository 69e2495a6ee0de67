package status

import (
	"fmt"
	"strconv"

	"github.com/duet-ft/duet/hvd/api"
)

// What is done to disks, as api.Disk.Doing says.
const (
	Zeroing   = "zeroing"
	Growing   = "growing"
	Importing = "importing"
	Exporting = "exporting"
	Copying   = "copying"
	Changing  = "changing"  // metadata only
	Reading   = "reading"   // by a backup, snapshot or clone, which gives way to a start
	Replacing = "replacing" // by a rollback or restore
)

// work is what keeps a VM off because of its disks; nil if nothing does. The host that is at work knows most.
func (f Facts) work(v api.VM) *api.DiskWork {
	if v.Live {
		return nil
	}
	own, c := v.DiskWork, f.partnerCopy(v.Name)
	if (own == nil || own.Doing == "" || own.Disk == "") && c != nil && c.DiskWork != nil && c.DiskWork.Doing != "" {
		return c.DiskWork
	}
	return own
}

// Work says why a VM can't be started because of its disks. waits says that this lasts until somebody does something.
func Work(vm string, w api.DiskWork) (line string, waits bool) {
	how := map[string]string{
		Zeroing:   "its new disk %s is being filled with zeros",
		Growing:   "its disk %s is being resized",
		Importing: "an image is being copied onto its disk %s",
		Exporting: "its disk %s is being read",
		Copying:   "another disk is being copied onto its disk %s",
	}[w.Doing]
	switch {
	case how != "" && w.Disk != "":
		return fmt.Sprintf(how, w.Disk) + percent(w.Percent), false
	case w.Doing == Reading:
		return "its disks are being read for a backup, snapshot or clone", false
	case w.Doing == Replacing:
		return "its disks are being replaced by a rollback or restore" + percent(w.Percent), false
	case w.Doing != "":
		return "its disks are being changed", false
	case w.State == "partial":
		return fmt.Sprintf("its disk %s is incomplete after an interrupted import, copy, zeroing or deletion: delete it, or fill it with duet disk import %s %s FILE",
			w.Disk, vm, w.Disk), true
	}
	return fmt.Sprintf("its new disk %s is about to be filled with zeros", w.Disk), false
}

// percent is how far something is, behind what it is; empty before there is anything to tell.
func percent(p float64) string {
	if p < 1 {
		return ""
	}
	return ", " + strconv.Itoa(int(p)) + " %"
}
