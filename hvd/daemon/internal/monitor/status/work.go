package status

import (
	"fmt"
	"strconv"

	"github.com/duet-ft/duet/hvd/api"
)

// These are the values of api.Disk.Doing.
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

// work returns the disk work that keeps a VM off, or nil. It prefers the working host's report.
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

// Work returns why disk work keeps a VM from starting. waits means that a user has to act.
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

// percent formats progress as a suffix, or returns "" below 1 %.
func percent(p float64) string {
	if p < 1 {
		return ""
	}
	return ", " + strconv.Itoa(int(p)) + " %"
}
