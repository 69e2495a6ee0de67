package formats

import (
	"cmp"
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
	note     string // for each of its disks
	spool    Spool
	inPlace  bool // see OpenInPlace

	// These are nil until they are needed.
	disks   []neighbour
	parents []string          // of the snapshots that were opened
	folded  map[string]string // names, by their lower case
	extents map[string]string // VMDK descriptors, by the extents that were opened for them
}

// directory is the folder of local files. A file may be readable where its directory isn't.
func directory(dir string, spool Spool) *folder {
	f := &folder{spool: spool, open: func(name string, keeper *Image) (pieces.File, error) {
		root, err := os.OpenRoot(dir)
		if err != nil {
			return nil, err
		}
		defer root.Close()
		return keeper.beside(root, name)
	}}
	for _, sub := range []string{"", "Snapshots"} { // VirtualBox keeps them there
		// With the dot, only a directory is opened: a named pipe would block.
		if d, err := os.Open(filepath.Join(dir, sub) + "/."); err == nil {
			names, _ := d.Readdirnames(maxNeighbours)
			d.Close()
			for _, name := range names {
				f.names = append(f.names, path.Join(sub, name))
			}
		}
	}
	slices.Sort(f.names)
	return f
}

// absent is fs.ErrNotExist in other words.
type absent string

func (a absent) Error() string        { return string(a) }
func (a absent) Is(target error) bool { return target == fs.ErrNotExist }

// archived is the folder of an archive's files, with its manifests.
func archived(files []ova.File, spool Spool) (*folder, error) {
	byName := map[string]pieces.File{}
	f := &folder{spool: spool, open: func(name string, _ *Image) (pieces.File, error) {
		if file, ok := byName[name]; ok {
			return file, nil
		}
		return nil, absent("the archive hasn't got this file, or has it without its zeros (tar -S): unpack it, and import the VM's description")
	}}
	for _, file := range files {
		name := path.Clean(file.Name)
		f.names, byName[name] = append(f.names, name), file.File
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

// find opens a file that another one names. The name may be escaped as in a URL, or come from
// Windows, with its letter case and encoding.
func (f *folder) find(name string, keeper *Image) (ova.File, error) {
	file, err := f.open(name, keeper)
	if err == nil {
		return ova.File{File: file, Name: name}, nil
	}
	if f.folded == nil {
		f.folded = map[string]string{}
		for _, name := range f.names {
			f.folded[strings.ToLower(pieces.Latin1(name))] = name
		}
	}
	other := cmp.Or(f.folded[strings.ToLower(pieces.Latin1(unescaped(name)))], unescaped(name))
	if other != name {
		if file, err := f.open(other, keeper); err == nil {
			return ova.File{File: file, Name: other}, nil
		}
	}
	return ova.File{}, err
}

// openAlone is openDisk for a disk that no description has named.
func (f *folder) openAlone(im *Image, file ova.File) error {
	if f.isSplit(file.Name) {
		return errSplit
	}
	f.readAnyManifests()
	return f.openDisk(im, file)
}

// openDisk makes im the disk in a file of the folder, which may be joined of chunks.
func (f *folder) openDisk(im *Image, file ova.File, chunks ...ova.File) error {
	s, err := diskimage.Read(file, file.Size())
	if err != nil {
		return err
	}
	c, id := &chain{folder: f, im: im}, ""
	switch {
	case isPacked(file):
		fresh := Image{wanted: im.wanted, nested: im.nested}
		im.again = func() (*Image, error) {
			twin := fresh
			return &twin, twin.begin(inOrder(file), file.Name, nil)
		}
		c.used, err = []ova.File{file}, im.begin(inOrder(file), shown(file), f.spool)
		im.rest = nil // no writer waits for a file to be read
	case isWrapped(s):
		var d *pieces.Disk
		if d, err = c.open(file, nil); err == nil {
			im.setDisk(d)
			id, im.far = d.ID, slices.ContainsFunc(slices.Concat(c.used, chunks), isFar)
		}
	case f.isFlatPiece(file.Name, s):
		err = vmdk.ErrPiece
	default:
		c.used, im.disk, im.Size = []ova.File{file}, file.File, file.Size()
	}
	if err != nil {
		return err
	}
	if len(c.names) > 1 {
		f.parents = append(f.parents, c.names[1:]...)
		im.addNote(fmt.Sprintf("%s is a snapshot, and is read through %s", shown(file), names(c.names[1:])))
	}
	f.guard(im, append(c.used, chunks...)...)
	if child := f.childOf(file.Name, id); child != "" {
		im.addNote(fmt.Sprintf("warning: %s beside it is based on %s, and what was written since that snapshot is NOT imported; "+
			"for the newer state, import that file", shown(ova.File{Name: child}), shown(file)))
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
