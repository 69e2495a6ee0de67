package volume

import (
	"errors"
	"fmt"
	"regexp"
)

// ErrLocked is the error for a change that would destroy data of a VM that is Locked.
var ErrLocked = errors.New("is locked against deletion, rollback and replacement")

// madeForCD matches the names that Duet gives to the disks of CDs.
var madeForCD = regexp.MustCompile(`^cd[0-9]*$`)

// MayLose fails with ErrLocked if the VM's lock protects a disk, or the whole VM for "". It doesn't
// protect a disk that was made for a CD, or one that has no complete content.
func (d Definition) MayLose(disk string) error {
	i := d.find(disk)
	if !d.Locked || disk != "" && (disk == d.CD && madeForCD.MatchString(disk) || i < 0 || d.Disks[i].State != "") {
		return nil
	}
	return fmt.Errorf("VM %s %w; duet vm set %[1]s locked=no unlocks it", d.Name, ErrLocked)
}
