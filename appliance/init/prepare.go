package main

import (
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"

	"github.com/duet-ft/duet/appliance/backup/archive"
	"github.com/duet-ft/duet/appliance/nicname"
	"github.com/duet-ft/duet/appliance/perm"
	"github.com/duet-ft/duet/appliance/system"
)

// permInMemory bounds a /perm without a disk.
const permInMemory = "size=64m"

// prepare makes /perm and what is on it, and returns the host's name. On return /perm isn't mounted, for gokrazy does
// that, unless it is one in memory: then gokrazy can't mount the disk's until held is closed, and goes on with what is there.
func prepare(say, show func(string)) (name string, held io.Closer) {
	for _, m := range []struct{ kind, dir string }{{"proc", "/proc"}, {"sysfs", "/sys"}, {"devtmpfs", "/dev"}} {
		if err := unix.Mount(m.kind, m.dir, m.kind, 0, ""); err != nil && !errors.Is(err, unix.EBUSY) {
			say(fmt.Sprintf("mounting %s: %v", m.dir, err))
		}
	}
	probeCards("/sys/bus/pci")
	device, err := mountPerm(say)
	onDisk := err == nil
	if !onDisk {
		say(fmt.Sprintf("/perm can't be used: %v; it stays as it is. The host goes on %s", err, inMemory(device, say)))
	} else {
		if done, err := archive.Apply(permDir); err != nil {
			say(fmt.Sprintf("the backup that was to be restored isn't, or not all of it: %v", err))
		} else if done {
			say("this host is restored from a backup")
		}
	}
	if err := forget(permDir, say); err != nil {
		say(fmt.Sprintf("this disk keeps the identity of another host: %v", err))
	}
	name = identity(permDir, say, show)
	nicname.Keep(filepath.Join(permDir, "duet", "nics.json"), say)
	setCertificate(say)
	if onDisk {
		if err := unix.Unmount(permDir, 0); err != nil {
			say(fmt.Sprintf("unmounting /perm: %v", err))
		}
	}
	if onDisk || device == "" {
		return name, io.NopCloser(nil)
	}
	return name, hold(device)
}

// mountPerm brings the fourth partition of the disk that root is on to /perm, and makes a file system there if it is empty.
// It returns the partition's device, also when it fails; empty if there is none.
func mountPerm(say func(string)) (device string, err error) {
	d, err := system.Here()
	if err != nil {
		return "", err
	}
	if d.InMemory() {
		say("this server runs from memory: all that it keeps is gone when it is switched off. \"duet host install DISK\" puts it on a disk")
	}
	if grown, err := growTable(d.Path, d.Size); err != nil {
		say(fmt.Sprintf("the partition table of %s stays as it is: %v", d.Path, err))
	} else if grown != "" {
		say(fmt.Sprintf("the partition table of %s: %s", d.Path, grown))
	}
	f, err := os.OpenFile(d.Perm, os.O_RDWR, 0)
	if err != nil {
		return d.Perm, err
	}
	defer f.Close()
	state, err := perm.Look(f, d.PermSize)
	switch {
	case err != nil:
		return d.Perm, err
	case state == perm.Foreign:
		return d.Perm, fmt.Errorf("%s is neither empty nor ext4; if nobody needs what is there, write zeroes over its first 16 MiB", d.Perm)
	case state != perm.Ext4:
		var id perm.Identity
		rand.Read(id.UUID[:])
		rand.Read(id.HashSeed[:])
		if err := perm.Format(f, id); err != nil {
			return d.Perm, fmt.Errorf("making the file system: %w", err)
		}
		say("made the file system of /perm on " + d.Perm)
	}
	if err := unix.Mount(d.Perm, permDir, "ext4", 0, ""); err != nil {
		return d.Perm, fmt.Errorf("mounting %s: %w", d.Perm, err)
	}
	if grown, err := system.GrowPerm(f, d.PermSize, permDir); err != nil {
		say(fmt.Sprintf("/perm keeps its size: %v", err))
	} else if grown > 0 {
		say(fmt.Sprintf("/perm has grown to %d MiB", grown>>20))
	}
	return d.Perm, nil
}

// growTable extends the disk's table, or repairs it, and says what it did. The kernel sees the change at the next boot:
// it takes no new table of a disk that is in use.
func growTable(path string, size int64) (what string, err error) {
	f, err := os.OpenFile(path, os.O_RDWR, 0)
	if err != nil {
		return "", err
	}
	defer f.Close()
	start, end := make([]byte, perm.TableSize), make([]byte, perm.BackupSize)
	if _, err := f.ReadAt(start, 0); err != nil {
		return "", err
	}
	if _, err := f.ReadAt(end, size-perm.BackupSize); err != nil {
		return "", err
	}
	plan, err := perm.Grow(start, end, size)
	if err != nil || len(plan.Writes) == 0 {
		return "", err
	}
	for _, w := range plan.Writes {
		if _, err := f.WriteAt(w.Data, w.Offset); err != nil {
			return "", err
		}
		if err := f.Sync(); err != nil {
			return "", err
		}
	}
	what = fmt.Sprintf("/perm has %d MiB from the next boot on", plan.Size>>20)
	if plan.Repaired {
		what = "repaired from its copy at the disk's end; " + what
	}
	return what, nil
}
