package main

import (
	"errors"
	"fmt"
	"os"
	"strings"

	"golang.org/x/sys/unix"
)

const (
	// FIFREEZE and FITHAW of linux/fs.h.
	ioctlFreeze, ioctlThaw = 0xc0045877, 0xc0045878
	// frozenFile outlives the process but not the boot.
	frozenFile = "/run/duet-agent.frozen"
)

// Mounts implements System.
func (linux) Mounts() ([]string, error) {
	table, err := os.ReadFile("/proc/self/mounts")
	return parseMounts(string(table)), err
}

// mountEscapes are those of proc(5).
var mountEscapes = strings.NewReplacer(`\040`, " ", `\011`, "\t", `\012`, "\n", `\134`, `\`)

// parseMounts picks the first mount point of each block device. FUSE can't freeze, and may hang.
func parseMounts(table string) (mounts []string) {
	seen := map[string]bool{}
	for line := range strings.Lines(table) {
		f := strings.Split(line, " ")
		if len(f) >= 3 && strings.HasPrefix(f[0], "/dev/") && !strings.HasPrefix(f[2], "fuse") && !seen[f[0]] {
			seen[f[0]] = true
			mounts = append(mounts, mountEscapes.Replace(f[1]))
		}
	}
	return mounts
}

func ioctlAt(dir string, request uint) error {
	f, err := os.OpenFile(dir, os.O_RDONLY|unix.O_DIRECTORY, 0)
	if err != nil {
		return err
	}
	defer f.Close()
	return unix.IoctlSetInt(int(f.Fd()), request, 0)
}

// Freeze implements System.
func (linux) Freeze(mount string) (bool, error) {
	err := ioctlAt(mount, ioctlFreeze)
	// It can't freeze, is frozen already, or is hidden by another mount.
	for _, skipped := range []error{unix.EOPNOTSUPP, unix.EBUSY, unix.ENOENT, unix.ENOTDIR} {
		if errors.Is(err, skipped) {
			return false, nil
		}
	}
	if err != nil {
		return false, fmt.Errorf("freeze %s: %w", mount, err)
	}
	return true, nil
}

// Thaw implements System.
func (linux) Thaw(mount string) bool { return ioctlAt(mount, ioctlThaw) == nil }

// Remember implements System. A guest without a writable /run is frozen all the same.
func (linux) Remember(mounts []string) {
	if len(mounts) == 0 {
		_ = os.Remove(frozenFile)
		return
	}
	_ = os.WriteFile(frozenFile, []byte(strings.Join(mounts, "\x00")), 0o600)
}

// Remembered implements System.
func (linux) Remembered() []string {
	b, _ := os.ReadFile(frozenFile) // as a rule there is none
	return strings.FieldsFunc(string(b), func(r rune) bool { return r == 0 })
}
