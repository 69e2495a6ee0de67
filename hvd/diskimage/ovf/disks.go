package ovf

import (
	"cmp"
	"fmt"
	"io/fs"
	"math"
	"path"
	"slices"
	"strings"

	"github.com/duet-ft/duet/hvd/diskimage/pieces"
)

// drive is a hardware item and the disk in it.
type drive struct {
	item
	disk
}

// drives returns the items that hold a disk. Removable media and empty drives are left out.
func (e envelope) drives(items []item, m *Machine) (list []drive, err error) {
	count := 0
	for _, i := range items {
		kind, ref := number(i.ResourceType), strings.TrimSpace(i.HostResource)
		isDrive := kind == diskDrive || kind == diskImage
		if !isDrive && ref == "" {
			continue
		}
		if count++; count > maxDisks {
			return nil, errManyDisks
		}
		d, found := e.resolve(ref)
		switch removable := kind == floppy || kind == cdDrive || kind == dvdDrive; {
		case found && removable:
			m.leaveOut("the CD or floppy image %.80q", e.fileName(d))
		case found && !isDrive && !slices.Contains(e.Disks, d): // any device may have a file
			m.leaveOut("the file %.80q, which is in no disk drive", e.fileName(d))
		case found:
			list = append(list, drive{i, d})
		case !isDrive:
		case ref != "":
			return nil, pieces.Damaged("the VM's description names a disk %.40q that it doesn't describe", path.Base(ref))
		case strings.TrimSpace(i.VirtualQuantity) != "":
			list = append(list, drive{i, disk{ID: i.InstanceID, Capacity: i.VirtualQuantity, Units: i.AllocationUnits}})
		default:
			m.leaveOut("drive %.40q, for which the export has no disk", cmp.Or(i.ElementName, i.InstanceID))
		}
	}
	// Two disks may share an ID, and those of two configurations a file.
	used, usedFile := map[disk]bool{}, map[string]bool{}
	for _, d := range list {
		used[d.disk], usedFile[d.File] = true, d.File != ""
	}
	for _, d := range e.Disks {
		if !used[d] && !usedFile[d.File] {
			m.leaveOut("disk %.80q, which is in none of the VM's disk drives", e.fileName(d))
		}
	}
	return list, nil
}

// resolve finds what a HostResource names. The standard has "ovf:/disk/ID" and "ovf:/file/ID";
// oVirt also writes "ovf:disk/ID", a bare ID, and "GROUP/ID".
func (e envelope) resolve(ref string) (disk, bool) {
	kind, id, _ := strings.Cut(strings.TrimPrefix(strings.TrimPrefix(ref, "ovf:"), "/"), "/")
	for _, id := range []string{ref, id, path.Base(ref)} {
		if id == "" {
			continue
		}
		i := slices.IndexFunc(e.Disks, func(d disk) bool { return d.ID == id && kind != "file" })
		if i < 0 && kind != "disk" {
			i = slices.IndexFunc(e.Disks, func(d disk) bool { return d.File == id })
		}
		if i >= 0 {
			return e.Disks[i], true
		}
		if _, ok := e.file(id); ok && kind != "disk" {
			return disk{ID: id, File: id}, true
		}
	}
	return disk{}, false
}

// file finds a file by its ID or, as oVirt refers to it, by its path.
func (e envelope) file(ref string) (file, bool) {
	i := slices.IndexFunc(e.Files, func(f file) bool { return f.ID == ref })
	if i < 0 {
		i = slices.IndexFunc(e.Files, func(f file) bool { return f.Name == ref })
	}
	if i < 0 {
		return file{}, false
	}
	return e.Files[i], true
}

func (e envelope) fileName(d disk) string {
	if d.File == "" {
		return d.ID
	}
	f, _ := e.file(d.File)
	return cmp.Or(f.Name, d.File)
}

// sort puts the boot disk first, and the others as the VM saw them: by controller, then by address.
// The first one is guessed if nothing names it, and another kind of controller has an image, too.
func (s system) sort(drives []drive, items []item) (guessed bool) {
	byID := map[string]item{}
	for _, i := range items {
		byID[strings.TrimSpace(i.InstanceID)] = i
	}
	boot := ""
	if i := slices.IndexFunc(s.BootOrder, func(b bootDevice) bool { return b.Type == "disk" }); i >= 0 {
		boot = s.BootOrder[i].ID
	}
	// Each kind of controller has its own bus numbers, so kinds keep the order of their first disks.
	kinds, controllers := map[string]int{}, map[string]int{}
	for n, d := range slices.Backward(drives) {
		id := strings.TrimSpace(d.item.Parent)
		kinds[byID[id].ResourceType], controllers[id] = n, n
	}
	const kindAt = 4 // in a key, behind all that decides the boot disk
	key := func(d drive) []int {
		id, kind := strings.TrimSpace(d.item.Parent), number(d.ResourceType)
		return []int{
			first(boot != "" && strings.TrimSpace(d.InstanceID) == boot),
			cmp.Or(number(d.BootOrder), math.MaxInt32),
			first(isTrue(d.Boot)),
			first(kind == diskDrive || kind == diskImage), // before NVDIMMs
			kinds[byID[id].ResourceType], number(byID[id].Address), controllers[id],
			number(d.AddressOnParent),
		}
	}
	slices.SortStableFunc(drives, func(a, b drive) int { return slices.Compare(key(a), key(b)) })
	return slices.ContainsFunc(drives, func(d drive) bool {
		a, b := key(drives[0]), key(d)
		return d.File != "" && slices.Equal(a[:kindAt], b[:kindAt]) && a[kindAt] != b[kindAt]
	})
}

// first is a sort key that puts true before false.
func first(b bool) int {
	if b {
		return 0
	}
	return 1
}

func isTrue(text string) bool {
	text = strings.TrimSpace(text)
	return strings.EqualFold(text, "true") || text == "1"
}

// disks describes the disk of each drive. values are the VM's properties, which a capacity may name.
func (e envelope) disks(drives []drive, values map[string]string) (list []Disk, err error) {
	for _, drive := range drives {
		d, err := e.disk(drive.disk, values)
		if slices.Contains(drive.VMware, setting{"virtualDiskFormat", "native_4k"}) {
			d.SectorSize = 4096
		}
		if err != nil {
			return nil, fmt.Errorf("disk %.40q: %w", drive.ID, err)
		}
		list = append(list, d)
	}
	if len(list) == 0 {
		return nil, errNoDisk
	}
	return list, nil
}

func (e envelope) disk(d disk, values map[string]string) (out Disk, err error) {
	if d.Parent != "" {
		return out, &pieces.DeltaError{Text: "it holds only what differs from another disk: remove the VM's snapshots, and export it again"}
	}
	capacity := strings.TrimSpace(d.Capacity)
	if key, ok := strings.CutPrefix(capacity, "${"); ok {
		capacity = values[strings.TrimSuffix(key, "}")]
	}
	if d.Capacity == "" && d.GiB != "" {
		capacity, d.Units = d.GiB, "gigabytes"
	}
	if out.Size, err = amount(capacity, d.Units); d.File == "" {
		return out, err // the image of any other disk knows its size
	}
	f, ok := e.file(d.File)
	if !ok {
		return out, pieces.Damaged("it is in a file %.40q that the VM's description doesn't name", d.File)
	}
	compression := strings.ToLower(strings.TrimSpace(f.Compression))
	out.File, out.Gzip = strings.TrimPrefix(f.Name, "./"), compression == "gzip"
	out.ChunkSize, _ = amount(f.ChunkSize, "")
	if d.VolumeFormat == "" { // oVirt gives the disk's size as the file's
		out.FileSize, _ = amount(f.Size, "")
	}
	switch {
	case !fs.ValidPath(out.File) || strings.Contains(out.File, `\`):
		return out, fmt.Errorf("its file %.80q isn't beside the VM's description: put it there, and correct its name in the description", f.Name)
	case !slices.Contains([]string{"", "identity", "gzip", "xz", "zstd", "bzip2"}, compression):
		return out, fmt.Errorf("its file is compressed by %.20q, which isn't known", f.Compression)
	}
	return out, nil
}
