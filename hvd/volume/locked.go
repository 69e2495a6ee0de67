package volume

import (
	"errors"
	"fmt"
)

// ErrLocked is the error for a change that would destroy data of a VM that is Locked.
var ErrLocked = errors.New("is locked against deletion, rollback and replacement")

// MayLose fails with ErrLocked if the VM's lock protects a disk, or the whole VM for "". It doesn't
// protect a CD, or a disk that has no complete content.
func (d Definition) MayLose(disk string) error {
	i := d.find(disk)
	if !d.Locked || disk != "" && (disk == d.CD || i < 0 || d.Disks[i].State != "") {
		return nil
	}
	return fmt.Errorf("VM %s %w; duet vm set %[1]s locked=no unlocks it", d.Name, ErrLocked)
}
