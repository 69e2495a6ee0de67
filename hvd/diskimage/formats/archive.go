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
	"github.com/duet-ft/duet/hvd/diskimage/pieces"
)

// errNoDisk is for an archive in which nothing is a disk.
var errNoDisk = errors.New("no disk was found in this archive: unpack it by tar xf FILE, and see what it has")

// openArchive opens a disk in an OVA: the first one, or the one that is named.
func (im *Image) openArchive(archive pieces.File, name, inside string) error {
	files, err := ova.Files(archive)
	if err != nil {
		return err
	}
	// A disk that is described by a text has its content in other files of the archive, which are no disks by their first bytes.
	var disks []ova.File
	for _, f := range files {
		if isDescription(f.Name) {
			if err := barsItsDisks(inOrder(f)); err != nil {
				return err
			}
		}
		head, err := pieces.Head(f, min(f.Size(), diskimage.HeadSize))
		if err != nil {
			return err
		}
		if format := (diskimage.Sample{Head: head}).Format(); format != diskimage.Other && format != diskimage.OVA {
			disks = append(disks, f)
		}
	}
	if len(disks) == 0 {
		return errNoDisk
	}
	i := 0
	if inside != "" {
		if i = slices.IndexFunc(disks, func(f ova.File) bool { return path.Base(f.Name) == inside }); i < 0 {
			return fmt.Errorf("there is no disk %s in this archive, but %s", inside, names(disks))
		}
	}
	im.Note = fmt.Sprintf("the disk is %s of %s", shown(disks[i]), name)
	if inside == "" && len(disks) > 1 {
		im.Note = fmt.Sprintf("%s has %d disks, %s: the first one is taken. Another one is named so: %s/%s", name, len(disks), names(disks), name, shown(disks[1]))
	}
	in, err := archived(files)
	if err != nil {
		return err
	}
	err = in.openDisk(im, disks[i], func(name string) (pieces.File, error) {
		j := slices.IndexFunc(files, func(f ova.File) bool { return path.Base(f.Name) == name })
		if j < 0 {
			return nil, errors.New("the archive hasn't got it")
		}
		return files[j], nil
	})
	if err != nil {
		return fmt.Errorf("%s: %w", shown(disks[i]), err)
	}
	return nil
}

// shown is a file's name without its directory, as a terminal can be trusted with it.
func shown(f ova.File) string {
	name := path.Base(f.Name)
	if quoted := strconv.Quote(name); quoted != `"`+name+`"` {
		return quoted
	}
	return name
}

// names lists the first disks of an archive.
func names(disks []ova.File) string {
	var list []string
	for _, d := range disks[:min(len(disks), 8)] {
		list = append(list, shown(d))
	}
	if len(disks) > len(list) {
		list = append(list, "...")
	}
	return strings.Join(list, ", ")
}
