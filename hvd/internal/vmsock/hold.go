package vmsock

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
)

// Hold is what a host's shutdown requires of all VM processes. It is stored next to their
// directories on a file system in memory, so a restarted process finds it but a reboot clears it.
type Hold struct {
	Drained bool
	Parked  bool
}

// The marks are empty files, since a broker may only stat files outside its VM's directory. The dot
// prevents a clash with a VM's name.
const drainedName, parkedName = "shutdown.drained", "shutdown.parked"

// SaveHold stores h in dir, the parent of the VMs' directories.
func SaveHold(dir string, h Hold) error {
	mark := func(name string, on bool) error {
		if on {
			return os.WriteFile(filepath.Join(dir, name), nil, 0o600)
		}
		if err := os.Remove(filepath.Join(dir, name)); !errors.Is(err, fs.ErrNotExist) {
			return err
		}
		return nil
	}
	return errors.Join(mark(parkedName, h.Parked), mark(drainedName, h.Drained))
}

// LoadHold returns what SaveHold has kept.
func LoadHold(dir string) Hold {
	marked := func(name string) bool {
		_, err := os.Stat(filepath.Join(dir, name))
		return err == nil
	}
	return Hold{Drained: marked(drainedName), Parked: marked(parkedName)}
}
