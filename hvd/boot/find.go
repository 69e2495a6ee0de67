package boot

import (
	"errors"
	"fmt"
	"io"
	"path"
	"slices"
	"strings"

	"github.com/duet-ft/duet/hvd/boot/bzimage"
	"github.com/duet-ft/duet/hvd/boot/lookup"
)

// ErrNoRoot says that the disk holds a kernel, and that nothing names its root file system.
var ErrNoRoot = errors.New("the disk's root file system wasn't found")

// Find is FindFor for a VM without kernel arguments of its own. Where there is a kernel and no root file system, Image.Root is empty.
func Find(disk io.ReaderAt, size int64) (*Image, error) {
	img, _, err := lookFor(disk, size, "", false)
	return img, err
}

// FindFor looks for the kernel and initrd on a guest's disk of size bytes: on ext2, ext3, ext4, XFS or Btrfs, on the whole disk or in any
// partition, with the kernel in /boot, or in / of a boot partition. cmdline is the kernel arguments of the VM's definition.
//
// Where the root file system is ext2, ext3 or ext4, or cmdline names it, a symbolic link /vmlinuz or /boot/vmlinuz decides which kernel it
// is, else the newest with an initrd; nothing of the guest's boot loader is looked at. Else, as for a root on XFS, Btrfs or LVM, the boot loader's
// configuration says what to boot, and with which arguments: see package loader. Where it says nothing, a root on XFS or Btrfs is treated as one on ext4.
//
// Journals aren't replayed; see packages ext4, xfs and btrfs, and Image.Unclean.
func FindFor(disk io.ReaderAt, size int64, cmdline string) (*Image, error) {
	return findFor(disk, size, cmdline, false)
}

// Look says for people what FindFor finds: Image.Describe. It reads the kernel's header only, and takes little memory.
func Look(disk io.ReaderAt, size int64, cmdline string) (string, error) {
	img, err := findFor(disk, size, cmdline, true)
	if err != nil {
		return "", err
	}
	return img.Describe(), nil
}

func findFor(disk io.ReaderAt, size int64, cmdline string, look bool) (*Image, error) {
	img, content, err := lookFor(disk, size, cmdline, look)
	if err == nil && img.Root == "" && !namesRoot(cmdline) {
		return nil, fmt.Errorf("%w: the kernel is %s; %s, and no boot loader's configuration beside the kernel says root=; "+
			"name it in the VM's cmdline, such as: duet vm set NAME cmdline=root=/dev/mapper/vg-root", ErrNoRoot, img.place(), strings.Join(content, ", "))
	}
	return img, err
}

// lookFor returns what to boot, and what the disk's partitions hold. If a part of the disk can't be read, nothing is booted: it may be the part
// that has the system.
func lookFor(disk io.ReaderAt, size int64, cmdline string, look bool) (img *Image, content []string, err error) {
	w := &watched{ReaderAt: disk, size: size}
	vols, others, err := volumes(w, size)
	for i := range vols {
		vols[i].look = look
	}
	if err == nil {
		img, err = find(vols, cmdline)
	}
	switch {
	case w.failed != nil:
		return nil, nil, w.failed
	case errors.Is(err, ErrNoKernel) && len(others) > 0:
		return nil, nil, fmt.Errorf("%w (%s, which can't be read here)", err, strings.Join(others, ", "))
	}
	content = append(describe(vols), others...)
	for _, v := range vols {
		if v.large != nil {
			content = append(content, fmt.Sprintf("a file on %s was passed over (%v)", v.name, v.large))
		}
	}
	return img, content, err
}

// watched notes why a disk couldn't be read. What a damaged table wants from behind the disk's end doesn't count.
type watched struct {
	io.ReaderAt
	size   int64
	failed error
}

func (w *watched) ReadAt(b []byte, off int64) (int, error) {
	n, err := w.ReaderAt.ReadAt(b, off)
	if err != nil && !errors.Is(err, io.EOF) && off+int64(len(b)) <= w.size && w.failed == nil {
		w.failed = fmt.Errorf("read the disk at byte %d: %w", off, err)
	}
	return n, err
}

func namesRoot(cmdline string) bool { return strings.Contains(" "+cmdline, " root=") }

// choice is a kernel that may be the one to boot.
type choice struct{ kernel, initrd string } // paths; initrd may be empty

// find looks for what to boot on the file systems of a disk.
func find(vols []volume, cmdline string) (*Image, error) {
	rooted := namesRoot(cmdline) || slices.ContainsFunc(vols, func(v volume) bool { return v.root && !formats[v.kind].asksLoader })
	var missing error
	for _, look := range []struct {
		now  bool
		from func(vols []volume) (*Image, error)
	}{{rooted, first}, {true, configured}, {!rooted, first}} {
		if !look.now {
			continue
		}
		img, err := look.from(vols)
		if errors.Is(err, lookup.ErrNotExist) {
			missing = err
		} else if img != nil || err != nil {
			return img, err
		}
	}
	why := ""
	if missing != nil {
		why = fmt.Sprintf(" (%v)", missing)
	}
	names := make([]string, len(vols))
	for i, v := range vols {
		names[i] = v.name
		if v.fs.NeedsRecovery() {
			names[i] += " (which wasn't shut down cleanly: changes that only its journal has aren't seen)"
		}
	}
	return nil, fmt.Errorf("%w: looked for vmlinuz in /boot and / on %s%s; "+
		"install a kernel package in the guest", ErrNoKernel, strings.Join(names, ", "), why)
}

// first reads the first kernel that is there. A link that leads to another partition names one, and ErrNotExist if there is no other.
func first(vols []volume) (img *Image, missing error) {
	for _, v := range vols {
		for _, dir := range []string{"/boot", "/"} {
			c, err := search(v, dir)
			if c == nil && err == nil {
				continue
			}
			if err == nil {
				img = &Image{Path: c.kernel, Version: version(path.Base(c.kernel)), Volume: v.name}
				err = img.read(v, c.initrd)
			}
			if err == nil {
				img.Root = root(v, vols, len(img.Initrd) > 0)
				return img, nil
			}
			err = fmt.Errorf("%s: %w", v.name, err)
			if !errors.Is(err, lookup.ErrNotExist) {
				return nil, err
			}
			missing = err
		}
	}
	return nil, missing
}

// read reads the kernel, which Path names, and initrds, which the kernel wants one behind another at multiples of 4 bytes.
func (img *Image) read(v volume, initrds ...string) (err error) {
	img.Unclean = v.fs.NeedsRecovery()
	readFile := v.fs.ReadFile
	if v.look {
		readFile = func(name string, _ int64) ([]byte, error) { return v.fs.ReadStart(name, 4096) }
	}
	if img.Kernel, err = readFile(img.Path, MaxKernel); err != nil {
		return err
	}
	if !bzimage.IsELF(img.Kernel) && bzimage.Header(img.Kernel) == nil {
		return fmt.Errorf("%s: %w: is the image for another processor, such as arm64?", img.Path, bzimage.ErrFormat)
	}
	for _, name := range initrds {
		if name == "" {
			continue
		}
		b, err := readFile(name, MaxInitrd-int64(len(img.Initrd)))
		if err != nil {
			return err
		}
		if img.Initrd == nil {
			img.Initrd = b
			continue
		}
		img.Initrd = append(append(img.Initrd, make([]byte, -len(img.Initrd)&3)...), b...)
	}
	return nil
}

// root names the root file system for the kernel. By UUID it is found on any
// disk, which takes an initrd to do; the kernel alone knows device names only.
func root(found volume, vols []volume, initrd bool) string {
	if !found.root {
		for _, v := range vols {
			if v.root {
				found = v
				break
			}
		}
	}
	switch {
	case !found.root:
		return ""
	case initrd:
		return "root=UUID=" + found.fs.UUID()
	}
	return "root=" + found.dev
}

// search looks for kernels in one directory; it returns nil if there are none.
func search(v volume, dir string) (*choice, error) {
	list, err := v.fs.ReadDir(dir)
	if errors.Is(err, lookup.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	names := make(map[string]bool, len(list))
	for _, e := range list {
		names[e.Name] = true
	}
	kernel := choose(v.fs, dir, names)
	if kernel == "" {
		return nil, nil
	}
	c := &choice{kernel: path.Join(dir, kernel)}
	if name := initrd(names, kernel); name != "" {
		c.initrd = path.Join(dir, name)
	}
	return c, nil
}

// choose picks the kernel among the names in a directory: where a link called
// vmlinuz points to, else the newest version that has an initrd, else the
// newest. It returns "" if there is none.
func choose(fs fileSystem, dir string, names map[string]bool) string {
	for _, link := range []string{"/vmlinuz", path.Join(dir, "vmlinuz")} {
		target, err := fs.Readlink(link)
		if err == nil && path.Join("/", path.Dir(link), target) == path.Join(dir, path.Base(target)) && names[path.Base(target)] {
			return path.Base(target)
		}
	}
	best, bestInitrd := "", false
	for name := range names {
		v := version(name)
		if v == "" || strings.HasSuffix(v, ".old") || strings.HasSuffix(v, ".bak") || strings.Contains(v, "rescue") {
			continue
		}
		has := initrd(names, name) != ""
		if best == "" || has && !bestInitrd || has == bestInitrd && compareVersions(v, version(best)) > 0 {
			best, bestInitrd = name, has
		}
	}
	if best == "" && names["vmlinuz"] {
		return "vmlinuz"
	}
	return best
}

// version is what follows the kernel's name: vmlinuz-VERSION.
func version(kernel string) string {
	v, ok := strings.CutPrefix(kernel, "vmlinuz-")
	if !ok {
		return ""
	}
	return v
}

// initrd names the initrd that belongs to a kernel, by the customs of Debian,
// Fedora, SUSE and Arch; "" if there is none.
func initrd(names map[string]bool, kernel string) string {
	v := version(kernel)
	candidates := []string{"initrd.img", "initrd", "initramfs.img"}
	if v != "" {
		candidates = []string{"initrd.img-" + v, "initramfs-" + v + ".img", "initrd-" + v, "initramfs-" + v, "initrd-" + v + ".img"}
	}
	for _, c := range candidates {
		if names[c] {
			return c
		}
	}
	return ""
}
