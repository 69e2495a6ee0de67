package formats

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/duet-ft/duet/hvd/diskimage"
	"github.com/duet-ft/duet/hvd/diskimage/ova"
	"github.com/duet-ft/duet/hvd/diskimage/pieces"
	"github.com/duet-ft/duet/hvd/diskimage/vmdk"
)

// maxNeighbours is how many files of a directory are looked at for manifests and snapshots.
const maxNeighbours = 10000

// folder is where a disk's file is: a directory, an archive, or the files chosen in a browser.
// The files around a disk may show that it is damaged, incomplete or out of date.
type folder struct {
	names []string // as far as they can be listed
	// open returns a file that is valid until keeper is closed.
	open func(name string, keeper *Image) (pieces.File, error)

	manifest manifest
	note     string            // for each of its disks
	children map[string]string // a snapshot for each parentKey; nil until it is needed
}

// directory is the folder of a local file. The file may be readable where its directory isn't.
func directory(of string) *folder {
	dir := filepath.Dir(of)
	f := &folder{open: func(name string, keeper *Image) (pieces.File, error) {
		root, err := os.OpenRoot(dir)
		if err != nil {
			return nil, err
		}
		defer root.Close()
		return keeper.beside(root, name)
	}}
	if d, err := os.Open(dir); err == nil {
		defer d.Close()
		f.names, _ = d.Readdirnames(maxNeighbours)
		slices.Sort(f.names)
	}
	return f
}

// archived is the folder of an archive's files, with its manifests.
func archived(files []ova.File) (*folder, error) {
	byName := map[string]pieces.File{}
	f := &folder{open: func(name string, _ *Image) (pieces.File, error) { return byName[name], nil }}
	for _, file := range files {
		f.names, byName[file.Name] = append(f.names, file.Name), file
		if isManifest(file.Name) {
			if err := f.manifest.read(file.Name, inOrder(file)); err != nil {
				return nil, err
			}
		}
	}
	return f, nil
}

func inOrder(f pieces.File) io.Reader { return io.NewSectionReader(f, 0, f.Size()) }

// readManifest reads the manifest of a description, or else all that are there.
func (f *folder) readManifest(description string) error {
	var keeper Image
	defer keeper.Close()
	name := manifestOf(description)
	file, err := f.open(name, &keeper)
	if err == nil {
		return f.manifest.read(name, inOrder(file))
	}
	f.note = unverified(err)
	f.readAnyManifests()
	return nil
}

// unverified is the note for a manifest that couldn't be opened.
func unverified(err error) string {
	if errors.Is(err, fs.ErrNotExist) {
		return ""
	}
	return fmt.Sprintf("no checksums are compared, for lack of a manifest (%v)", err)
}

func (f *folder) readAnyManifests() {
	var keeper Image
	for _, name := range f.names {
		if !isManifest(name) {
			continue
		}
		if file, err := f.open(name, &keeper); err == nil {
			_ = f.manifest.read(name, inOrder(file)) // other programs have *.mf files, too
			keeper.Close()
		}
	}
}

// openAlone is openDisk for a disk that no description has named.
func (f *folder) openAlone(im *Image, file ova.File) error {
	f.readAnyManifests()
	return f.openDisk(im, file, func(name string) (pieces.File, error) { return f.open(name, im) })
}

// openDisk makes im the disk in a file of the folder. find opens the files that this one names.
func (f *folder) openDisk(im *Image, file ova.File, find Beside) error {
	s, err := diskimage.Read(file, file.Size())
	if err != nil {
		return err
	}
	used := []ova.File{file}
	im.disk, im.Size = file.File, file.Size()
	switch {
	case isWrapped(s):
		err = im.convert(file, s.Format(), func(name string) (pieces.File, error) {
			extent, err := find(name)
			used = append(used, ova.File{File: extent, Name: path.Join(path.Dir(file.Name), name)})
			return extent, err
		})
	case f.isFlatPiece(file.Name, s):
		err = vmdk.ErrPiece
	}
	if err != nil {
		return err
	}
	f.guard(im, used...)
	if child := f.childOf(file.Name); child != "" {
		im.addNote(fmt.Sprintf("warning: %s beside it is based on %s, and what was written since that snapshot is NOT imported; "+
			"for the newest state, merge the VM's snapshots where it ran, and import the disk again", shown(ova.File{Name: child}), shown(file)))
	}
	return nil
}

// guard has an image's files compared with the manifest before the image is read.
func (f *folder) guard(im *Image, files ...ova.File) {
	im.addNote(f.note)
	im.checks = append(im.checks, func(p Progress) error { return f.manifest.verify(files, p) })
}

// flatExtent matches the files that hold the raw content of a VMDK: its only one, or one of several.
var flatExtent = regexp.MustCompile(`(?i)-f(lat|\d{3})\.vmdk$`)

// isFlatPiece recognizes a raw piece of a split VMDK, which only its name gives away.
func (f *folder) isFlatPiece(name string, s diskimage.Sample) bool {
	m := flatExtent.FindStringSubmatch(name)
	if m == nil || strings.EqualFold(m[1], "lat") {
		return false
	}
	return m[1] != "001" || s.Needs() > s.Size || slices.Contains(f.names, flatExtent.ReplaceAllString(name, "-f002.vmdk"))
}

func parentKey(name string) string {
	return flatExtent.ReplaceAllString(baseKey(name), ".vmdk")
}

// childOf names a file that holds changes to a disk; "" if none is found.
func (f *folder) childOf(disk string) string {
	if f.children == nil {
		f.children = map[string]string{}
		for _, name := range f.names {
			if parent := f.parentOf(name); parent != "" && parentKey(parent) != parentKey(name) {
				f.children[parentKey(parent)] = name
			}
		}
	}
	return f.children[parentKey(disk)]
}

func (f *folder) parentOf(name string) string {
	var im Image
	defer im.Close()
	file, err := f.open(name, &im)
	if err != nil {
		return ""
	}
	head, err := pieces.Head(file, min(file.Size(), 512))
	format := diskimage.Sample{Head: head}.Format()
	if err != nil || format == diskimage.Other {
		return ""
	}
	err = im.convert(file, format, func(string) (pieces.File, error) { return nil, fs.ErrNotExist })
	if delta, ok := errors.AsType[*pieces.DeltaError](err); ok {
		return delta.Parent
	}
	return ""
}
