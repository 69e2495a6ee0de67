package boot

import (
	"io"
	"path"
	"slices"
	"strings"

	"github.com/duet-ft/duet/hvd/boot/moving"
)

// Moving looks at a disk of size bytes that another machine may have started from, and says what keeps its system from starting in a VM, or from
// having its network there. The error is that of FindFor where the disk has nothing to start, or says that the disk can't be read.
//
// It reads the kernel and the initrd, and takes that much memory meanwhile.
func Moving(disk io.ReaderAt, size int64, m moving.Machine) ([]moving.Finding, error) {
	w := &watched{ReaderAt: disk, size: size}
	vols, _, unread := volumes(w, size)
	var img *Image
	if m.Firmware { // the boot loader chooses kernel and arguments, whatever the root file system is
		m.Cmdline = ""
		img, _ = configured(vols) // where that can't be read, the host's own choice is the best guess
	}
	if img == nil {
		var err error
		if img, err = FindFor(w, size, m.Cmdline); err != nil {
			return nil, err
		}
	}
	if unread != nil {
		return nil, unread
	}
	g := moving.Guest{Kernel: img.place(), Version: img.Version, Initrd: img.Initrd, Args: img.Cmdline(Options{Cmdline: m.Cmdline})}
	if root := rootOf(vols, g.Args); root != nil {
		g.Files = files{root: root, boot: &vols[slices.IndexFunc(vols, func(v volume) bool { return v.name == img.Volume })]}
	}
	all := moving.Find(g, m)
	return all, w.failed
}

// rootOf is the volume that the guest will have as its root file system, or nil if it can't be read here. The last root= counts.
func rootOf(vols []volume, args string) *volume {
	name := ""
	for _, a := range strings.Fields(args) {
		if v, ok := strings.CutPrefix(a, "root="); ok {
			name = v
		}
	}
	var systems []*volume
	for i, v := range vols {
		if !v.root {
			continue
		}
		if strings.EqualFold(name, "UUID="+v.fs.UUID()) || strings.Replace(name, "/dev/sd", "/dev/vd", 1) == v.dev {
			return &vols[i]
		}
		systems = append(systems, &vols[i])
	}
	if len(systems) != 1 || strings.HasPrefix(name, "/dev/mapper/") {
		return nil
	}
	return systems[0] // it may be named by a label, or as the old machine did
}

// files are those of a guest, as it has them when it runs: /boot may be another volume.
type files struct{ root, boot *volume }

// at says where a path is.
func (f files) at(name string) (*volume, string) {
	if rest, ok := strings.CutPrefix(path.Clean(name)+"/", "/boot/"); ok && f.boot != f.root && !f.boot.root {
		return f.boot, "/" + strings.TrimSuffix(rest, "/")
	}
	return f.root, name
}

// ReadFile implements moving.Files.
func (f files) ReadFile(name string, limit int64) ([]byte, error) {
	v, name := f.at(name)
	return v.fs.ReadFile(name, limit)
}

// Names implements moving.Files.
func (f files) Names(dir string) []string {
	v, dir := f.at(dir)
	list, err := v.fs.ReadDir(dir)
	if err != nil {
		return nil // it is missing or damaged; watched notes if the disk can't be read
	}
	names := make([]string, len(list))
	for i, e := range list {
		names[i] = e.Name
	}
	return names
}
