package formats

import (
	"cmp"
	"errors"
	"fmt"
	"path"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/duet-ft/duet/hvd/diskimage"
	"github.com/duet-ft/duet/hvd/diskimage/ova"
	"github.com/duet-ft/duet/hvd/diskimage/ovf"
	"github.com/duet-ft/duet/hvd/diskimage/pieces"
)

// errNoDisk is for an archive in which nothing is a disk.
var errNoDisk = errors.New("no disk was found in this archive: unpack it by tar xf FILE, and see what it has, such as a raw disk")

// openArchive opens a disk in an OVA: the one that its VM starts from, or the one that is wanted.
func (im *Image) openArchive(archive pieces.File, name string, spool Spool) error {
	files, err := ova.Files(archive)
	if err != nil {
		return err
	}
	in, err := archived(files, spool)
	if err != nil {
		return err
	}
	named, err := namedDisk(files, im.wanted)
	if err != nil {
		return err
	}
	var m Machine
	if description, ok := descriptionIn(files); ok {
		m.dir = path.Dir(description.Name)
		if err := m.describe(inOrder(description)); barsDisks(err) {
			return err
		}
		if others := otherVMs(files, description.Name); len(others) > 0 && im.wanted == "" {
			im.addNote("left out: " + others[0])
		}
	}
	if m.UnknownOrder != "" && im.wanted == "" { // choose as the import of the whole VM does
		var whole Machine
		if whole.openArchive(archive) == nil {
			m.Disks = whole.Disks
		}
		whole.Close()
	}
	i := m.pick(cmp.Or(named.File, im.wanted))
	if named.File != "" && (i < 0 || !m.names(m.Disks[i].File, named.File)) {
		m.Disks, m.dir, i = []ovf.Disk{named}, "", 0
	} else if i < 0 {
		if m.Disks, err = disksIn(files); err != nil {
			return err
		}
		m.dir, i = "", m.pick(im.wanted)
	}
	disks := m.files()
	switch {
	case len(disks) == 0:
		return errNoDisk
	case i < 0:
		return fmt.Errorf("there is no disk %s in this archive, but %s", im.wanted, names(disks))
	}
	im.noteChoice(name, m.Disks[i].File, disks)
	im.nested, im.wanted = true, ""
	im.hasSectors(m.Disks[i].SectorSize)
	file, chunks, err := in.diskFile(m.dir, m.Disks[i], im)
	if err == nil {
		err = in.openDisk(im, file, chunks...)
	}
	if err != nil {
		return m.about(i, err)
	}
	return nil
}

// chunkNumber ends the names that partName makes. It matches no date or other large number.
var chunkNumber = regexp.MustCompile(`\.00000\d{4}$`)

// namedDisk returns the disk whose path in an archive is wanted, or else the only one whose path
// ends so. A chunk stands for its whole disk. File is empty if there is no such disk.
func namedDisk(files []ova.File, wanted string) (ovf.Disk, error) {
	if wanted = chunkNumber.ReplaceAllString(wanted, ""); wanted == "" {
		return ovf.Disk{}, nil
	}
	var found []ovf.Disk
	for _, f := range files {
		d := ovf.Disk{File: path.Clean(f.Name)}
		if whole, ok := strings.CutSuffix(d.File, ".000000000"); ok {
			d = ovf.Disk{File: whole, ChunkSize: f.Size()}
		}
		if d.File == wanted {
			return d, nil
		}
		if endsIn(d.File, wanted) {
			found = append(found, d)
		}
	}
	switch len(found) {
	case 0:
		return ovf.Disk{}, nil
	case 1:
		return found[0], nil
	}
	return ovf.Disk{}, fmt.Errorf("this archive has both %.100q and %.100q: name one with its path", found[0].File, found[1].File)
}

// endsIn reports whether a path's last elements are those of end.
func endsIn(name, end string) bool { return strings.HasSuffix("/"+path.Clean(name), "/"+end) }

// disksIn finds the disks of an archive by their first bytes, where no description helps. The
// extents of a VMDK aren't disks by that.
func disksIn(files []ova.File) (disks []ovf.Disk, err error) {
	for _, f := range files {
		head, err := pieces.Head(f, min(f.Size(), diskimage.HeadSize))
		if err != nil {
			return nil, err
		}
		if format := (diskimage.Sample{Head: head}).Format(); format != diskimage.Other && format != diskimage.OVA {
			disks = append(disks, ovf.Disk{File: f.Name})
		}
	}
	return disks, nil
}

// pick returns the place of the disk whose path ends in name, or of the first with a file; else -1.
func (m *Machine) pick(name string) int {
	return slices.IndexFunc(m.Disks, func(d ovf.Disk) bool {
		file := path.Join(m.dir, d.File)
		return d.File != "" && (name == "" || endsIn(file, name) || endsIn(unescaped(file), name))
	})
}

// files names the disks that have an image.
func (m *Machine) files() (list []string) {
	for _, d := range m.Disks {
		if d.File != "" {
			list = append(list, unescaped(d.File))
		}
	}
	return list
}

// noteChoice says which of an archive's disks the image is.
func (im *Image) noteChoice(archive, disk string, disks []string) {
	if im.wanted != "" || len(disks) < 2 {
		im.addNote(fmt.Sprintf("the disk is %s of %s", shown(ova.File{Name: unescaped(disk)}), archive))
		return
	}
	im.addNote(fmt.Sprintf("%s has %d disks, %s: the first one is taken. Another one is named so: %[1]s/%[4]s",
		archive, len(disks), names(disks), shown(ova.File{Name: disks[1]})))
}

// shown is a file's name without its directory, as a terminal can be trusted with it.
func shown(f ova.File) string {
	name := path.Base(f.Name)
	if quoted := strconv.Quote(name); quoted != `"`+name+`"` {
		return quoted
	}
	return name
}

// names lists the first few of some files.
func names(disks []string) string {
	var list []string
	for _, d := range disks[:min(len(disks), 8)] {
		list = append(list, shown(ova.File{Name: d}))
	}
	if len(disks) > len(list) {
		list = append(list, "...")
	}
	return strings.Join(list, ", ")
}
