package localdisk

import (
	"os"
	"path/filepath"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/duet-ft/duet/hvd/api"
)

// Files makes each file in Dir a disk with blocks of 512 bytes, for tests and the lab. Its device
// is its path. A file whose name starts with "boot" is the boot disk.
type Files struct{ Dir string }

// List implements [Disks].
func (f Files) List() ([]api.LocalDisk, error) {
	list, err := f.scan()
	for i, d := range list {
		list[i].Holds, list[i].Mirror = content(d, 0)
	}
	return list, err
}

// Open implements [Disks].
func (f Files) Open(device string) (Disk, error) {
	d, err := open(f.scan, device, 0)
	if err != nil {
		return nil, err
	}
	if d.call("lock", func(fd int) error { return unix.Flock(fd, unix.LOCK_EX|unix.LOCK_NB) }) != nil {
		d.Close()
		return nil, inUse(device)
	}
	return d, nil
}

func (f Files) scan() (list []api.LocalDisk, err error) {
	entries, err := os.ReadDir(f.Dir)
	for _, e := range entries {
		path := filepath.Join(f.Dir, e.Name())
		if info, err := os.Stat(path); err == nil && info.Mode().IsRegular() && info.Size() >= 512 {
			list = append(list, api.LocalDisk{
				Device: path, Model: "file", Serial: e.Name(), Bytes: info.Size() &^ 511, BlockSize: 512,
				Boot: strings.HasPrefix(e.Name(), "boot"),
			})
		}
	}
	return list, err
}
