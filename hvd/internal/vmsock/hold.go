package vmsock

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
)

// Hold is what a shutdown of the host asks of all VMs' processes. It is kept beside their
// directories, in memory: a process that starts finds it, and the next boot doesn't.
type Hold struct {
	Drained bool
	Parked  bool
}

// Empty files, since a warden may only stat what is outside its VM's directory. No VM's name has
// a dot.
const drainedName, parkedName = "shutdown.drained", "shutdown.parked"

// SaveHold keeps h in the directory that has those of the VMs.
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
