package boot

import (
	"errors"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"

	"github.com/duet-ft/duet/hvd/boot/lookup"
	"github.com/duet-ft/duet/hvd/boot/partition"
)

// volume is one file system on the disk.
type volume struct {
	fs   fileSystem
	kind int    // its place in formats
	name string // for people: "the whole disk", "partition 1"
	dev  string // as the guest will call it: /dev/vda1
	root bool   // it has a system on it, not just /boot
	look bool   // kernel and initrd are only looked at: see Look
	// large is why a file of the boot loader's configuration was passed over, or nil.
	large error
}

// volumes opens every file system on the disk that has one of formats, in their order, and says what other partitions hold.
func volumes(disk io.ReaderAt, size int64) (vols []volume, others []string, err error) {
	fs, kind, err := openFS(disk, size)
	if err == nil {
		return []volume{{fs: fs, kind: kind, name: "the whole disk", dev: "/dev/vda", root: true}}, nil, nil
	}
	if !errors.Is(err, lookup.ErrNone) {
		return nil, nil, fmt.Errorf("the whole disk: %w", err)
	}
	parts, err := partition.Read(disk, size)
	if errors.Is(err, partition.ErrNone) {
		return nil, nil, fmt.Errorf("%w: it has neither a partition table nor ext4, XFS or Btrfs on the whole disk (it holds %s)", ErrNoFileSystem, content(disk, size))
	}
	if err != nil {
		return nil, nil, fmt.Errorf("%w; was the image copied whole?", err)
	}
	var failed error
	for _, p := range parts {
		v := volume{name: fmt.Sprintf("partition %d", p.Number), dev: "/dev/vda" + strconv.Itoa(p.Number)}
		part := io.NewSectionReader(disk, p.Start, p.Size)
		v.fs, v.kind, err = openFS(part, p.Size)
		switch {
		case err == nil:
			v.root = v.fs.Exists("/etc") && v.fs.Exists("/usr")
			vols = append(vols, v)
		case errors.Is(err, lookup.ErrNone):
			others = append(others, v.name+" holds "+content(part, p.Size))
		default:
			failed = fmt.Errorf("%s: %w", v.name, err)
			others = append(others, failed.Error())
		}
	}
	switch {
	case len(vols) > 0:
		slices.SortStableFunc(vols, func(a, b volume) int { return a.kind - b.kind })
		return vols, others, nil
	case failed != nil:
		return nil, nil, failed
	case len(others) == 0:
		return nil, nil, fmt.Errorf("%w: its partition table is empty", ErrNoFileSystem)
	}
	return nil, nil, fmt.Errorf("%w: %s; kernels are read from ext2, ext3, ext4, XFS and Btrfs: give the guest's /boot a partition of its own with one of these", ErrNoFileSystem, strings.Join(others, ", "))
}

// describe says for people what is on file systems.
func describe(vols []volume) []string {
	var list []string
	for _, v := range vols {
		if kind := formats[v.kind].name; v.root {
			list = append(list, v.name+" holds a system on "+kind)
		} else {
			list = append(list, v.name+" holds "+kind+" without /etc and /usr")
		}
	}
	return list
}

// contents are what partitions can hold, by bytes at a fixed place.
var contents = []struct {
	at          int64
	magic, name string
}{
	{512, "LABELONE", "LVM"},
	{0, "LUKS\xba\xbe", "an encrypted volume (LUKS)"},
	{4096, "\xfc\x4e\x2b\xa9", "a part of a RAID"},
	{4086, "SWAPSPACE2", "swap"},
	{3, "NTFS    ", "NTFS"},
	{82, "FAT32   ", "FAT"},
	{54, "FAT", "FAT"},
	{32769, "CD001", "a CD's file system (ISO 9660): an installation CD isn't a disk with a system; use a cloud image"},
	{0, "hsqs", "a squashfs"},
}

// content says for people what a partition or a disk without one holds.
func content(r io.ReaderAt, size int64) string {
	for _, c := range contents {
		b := make([]byte, len(c.magic))
		if c.at+int64(len(b)) > size {
			continue
		}
		if _, err := r.ReadAt(b, c.at); err == nil && string(b) == c.magic {
			return c.name
		}
	}
	return "nothing that is known"
}
