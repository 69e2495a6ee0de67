package formats

import (
	"errors"
	"fmt"
	"path"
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
	i := m.pick(im.wanted)
	if i < 0 {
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

// pick returns the place of the disk with a file of some name, or of the first with any; else -1.
func (m *Machine) pick(name string) int {
	return slices.IndexFunc(m.Disks, func(d ovf.Disk) bool {
		return d.File != "" && (name == "" || name == path.Base(d.File) || name == path.Base(unescaped(d.File)))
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
