package formats

import (
	"fmt"
	"path"
	"slices"
	"strings"

	"github.com/duet-ft/duet/hvd/diskimage/ova"
	"github.com/duet-ft/duet/hvd/diskimage/ovf"
	"github.com/duet-ft/duet/hvd/diskimage/pieces"
)

// OpenInPlace opens a .vmx on the host where its VM ran, by its absolute path. Unlike in a copy,
// the paths of disks and their parents are followed, so open decides what may be read. The disks'
// tables are left to [Image.Check]: those of a large snapshot take minutes to fetch.
func OpenInPlace(name string, open Beside) (*Machine, error) {
	m := &Machine{home: path.Dir(name)}
	file, err := open(name)
	if err == nil {
		err = m.describe(inOrder(file))
	}
	if err == nil {
		in := &folder{inPlace: true, open: func(name string, _ *Image) (pieces.File, error) {
			f, err := open(name)
			if err == nil && (strings.HasSuffix(name, "-delta.vmdk") || strings.HasSuffix(name, "-sesparse.vmdk")) {
				m.SnapshotBytes += f.Size()
			}
			return f, err
		}}
		err = m.openDisks(in, ova.File{File: file, Name: name})
	}
	return m.or(name, err)
}

// parentInPlace opens a snapshot's parent by its path alone.
func (c *chain) parentInPlace(child ova.File, hint string) (ova.File, error) {
	name := ovf.Resolve(path.Dir(child.Name), hint)
	if slices.Contains(c.names, name) {
		return ova.File{}, pieces.Damaged("its snapshots form a loop through %.100q", hint)
	}
	file, err := c.find(name, c.im)
	if err != nil {
		err = fmt.Errorf("its parent %.100q: %w", hint, err)
	}
	return file, err
}
