package formats

import (
	"errors"
	"fmt"
	"io/fs"
	"path"
	"slices"
	"strings"

	"github.com/duet-ft/duet/hvd/diskimage"
	"github.com/duet-ft/duet/hvd/diskimage/ova"
	"github.com/duet-ft/duet/hvd/diskimage/pieces"
)

// maxSnapshots is how many may lie over a disk. VMware allows 32 and Hyper-V 50.
const maxSnapshots = 255

// chain opens a disk through its parents.
type chain struct {
	*folder
	im    *Image
	names []string   // of the layers, the newest first
	used  []ova.File // the layers and their extents
}

// open returns the disk in a file. child is what the layer above expects of it, or nil.
func (c *chain) open(file ova.File, child *pieces.DeltaError) (*pieces.Disk, error) {
	c.names, c.used = append(c.names, file.Name), append(c.used, file)
	d, err := c.layer(file, child != nil && child.RawParent)
	delta, _ := errors.AsType[*pieces.DeltaError](err)
	if delta != nil && delta.Changes != nil {
		d, err = delta.Changes, nil
	}
	if err == nil && child != nil && child.ParentIDs != "" && !slices.Contains(strings.Fields(child.ParentIDs), d.ID) {
		err = errors.New("it is another disk, or was written to after the snapshot was taken: copy the VM's files again, all at one time")
	}
	var parent ova.File
	if err == nil && delta != nil {
		parent, err = c.parent(file, delta)
	}
	if err != nil && child != nil {
		if errors.As(err, new(formatError)) {
			err = fmt.Errorf("%w; if you convert a file, take %s, as a parent lacks what was written since the snapshot", err, names(c.names[:1]))
		}
		return nil, fmt.Errorf("its parent %s: %w", shown(file), err)
	}
	if err != nil || delta == nil {
		return d, err
	}
	below, err := c.open(parent, delta)
	if err != nil {
		return nil, err
	}
	return d.Over(below), nil
}

// layer opens one file of the chain, with its extents.
func (c *chain) layer(file ova.File, raw bool) (*pieces.Disk, error) {
	s, err := diskimage.Read(file, file.Size())
	if err != nil {
		return nil, err
	}
	if !raw && isWrapped(s) {
		return decode(file, s.Format(), func(name string) (pieces.File, error) {
			extent, err := c.find(path.Join(path.Dir(file.Name), name), c.im)
			if err != nil {
				return nil, err
			}
			c.used = append(c.used, extent)
			return extent.File, c.claimExtent(extent.Name, file)
		})
	}
	if err := unreadable(s); err != nil && !raw {
		return nil, err
	}
	return pieces.New(file.Size(), func(int64) (pieces.Piece, error) { return pieces.Piece{End: file.Size(), In: file}, nil })
}

// claimExtent refuses an extent that another descriptor has, too. VMware names a VM's disks alike
// on each datastore, and a descriptor that was renamed still has its extent's old name.
func (f *folder) claimExtent(extent string, descriptor ova.File) error {
	if owner, ok := f.extents[extent]; ok && owner != descriptor.Name {
		return absent(shown(ova.File{Name: owner}) +
			" has a file of that name, too: give one of the two another name, also in the text of its small .vmdk")
	}
	if f.extents == nil {
		f.extents = map[string]string{}
	}
	f.extents[extent] = descriptor.Name
	return nil
}

// parent finds a snapshot's parent in the folder: by its path if that stays in there, by its file
// name, or by its UUID.
func (c *chain) parent(child ova.File, delta *pieces.DeltaError) (ova.File, error) {
	if len(c.names) > maxSnapshots {
		return ova.File{}, fmt.Errorf("the disk has more than %d snapshots: remove some where the VM ran", maxSnapshots)
	}
	if c.inPlace {
		return c.parentInPlace(child, delta.Parent)
	}
	dir, hint := path.Dir(child.Name), path.Clean(strings.ReplaceAll(delta.Parent, `\`, "/"))
	exact := path.Join(dir, hint)
	if path.IsAbs(hint) || strings.Contains(hint, ":") {
		exact = ""
	}
	try := func(name string) (ova.File, bool) {
		if name == "." || name == child.Name || !fs.ValidPath(name) {
			return ova.File{}, false
		}
		file, err := c.find(name, c.im)
		return file, err == nil
	}
	file, ok := try(exact)
	if !ok {
		if file, ok = try(path.Join(dir, path.Base(hint))); ok && delta.ParentIDs == "" {
			c.im.addNote(fmt.Sprintf("warning: %s beside it is taken for %.100q, and nothing proves that they are the same", shown(file), delta.Parent))
		}
	}
	if !ok {
		file, ok = try(c.withID(delta.ParentIDs))
	}
	switch {
	case !ok && strings.EqualFold(path.Base(hint), path.Base(child.Name)): // a copy would overwrite the snapshot
		return file, fmt.Errorf("%w: first give the snapshot another name, then put its parent into the same folder", delta)
	case !ok:
		return file, fmt.Errorf("%w: put that into the same folder, not as a symbolic link, or choose it as well in the web UI", delta)
	case slices.Contains(c.names, file.Name):
		return file, pieces.Damaged("its snapshots form a loop through %s", shown(file))
	}
	return file, nil
}

// neighbour is what a disk in a folder says of itself and of its parent.
type neighbour struct {
	name, id          string
	parent, parentIDs string
}

// isUUID tells IDs that no two disks share from the 32 bits of a VMDK, which new disks have alike.
func isUUID(id string) bool { return len(id) > 8 && strings.Trim(id, "0{}-") != "" }

func (n neighbour) isChildOf(id string) bool {
	return isUUID(id) && slices.Contains(strings.Fields(n.parentIDs), id)
}

// withID names the only disk that has one of some UUIDs; "" if there is none.
func (f *folder) withID(ids string) (name string) {
	for _, n := range f.survey() {
		if (neighbour{parentIDs: ids}).isChildOf(n.id) {
			if name != "" {
				return ""
			}
			name = n.name
		}
	}
	return name
}

func parentKey(name string) string {
	return flatExtent.ReplaceAllString(baseKey(name), ".vmdk")
}

// childOf names a file that holds changes to a disk; "" if none is found.
func (f *folder) childOf(disk, id string) string {
	key := parentKey(disk)
	for _, n := range f.survey() {
		if n.isChildOf(id) || n.parent != "" && parentKey(n.parent) == key && parentKey(n.name) != key {
			return n.name
		}
	}
	return ""
}

// survey looks at all disks in the folder, once.
func (f *folder) survey() []neighbour {
	if f.disks == nil {
		f.disks = []neighbour{}
		for _, name := range f.names {
			if n, ok := f.look(name); ok {
				f.disks = append(f.disks, n)
			}
		}
	}
	return f.disks
}

func (f *folder) look(name string) (neighbour, bool) {
	var keeper Image
	defer keeper.Close()
	n := neighbour{name: name}
	file, err := f.open(name, &keeper)
	if err != nil {
		return n, false
	}
	head, err := pieces.Head(file, min(file.Size(), 512))
	format := diskimage.Sample{Head: head}.Format()
	if err != nil || format == diskimage.Other {
		return n, false
	}
	d, err := decode(file, format, func(string) (pieces.File, error) { return nil, fs.ErrNotExist })
	if delta, ok := errors.AsType[*pieces.DeltaError](err); ok {
		d, n.parent, n.parentIDs = delta.Changes, delta.Parent, delta.ParentIDs
	}
	if d != nil {
		n.id = d.ID
	}
	return n, true
}
