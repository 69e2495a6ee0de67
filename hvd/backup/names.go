package backup

import (
	"cmp"
	"context"
	"slices"
	"strings"
)

// A renamed VM's backups go on in its old folder, since a destination can't move files and qcow2
// files name their backing files by relative paths. They are all listed under the name that the
// newest of them has, and an empty file NAME/in-FOLDER leads from that name to the folder.
const pointerPrefix = "in-"

// vmFolder is the folder of a VM's name, with what it has.
type vmFolder struct {
	name string
	catalog
}

// setNames sets the name under which each backup is listed.
func (c catalog) setNames() {
	type vm struct {
		origin string // the four digits of an ID
		tag    uint32
	}
	names := map[vm]string{}
	key := func(s *stored) vm {
		if s.m != nil {
			return vm{originTag(s.m.Origin), vmTag(s.m.UUID)}
		}
		return vm{s.id[len(idTime)+1:][:4], s.label.vm}
	}
	for _, s := range c {
		if s.m != nil {
			names[key(s)] = s.m.Renamed
		}
	}
	for _, s := range c {
		s.name = cmp.Or(names[key(s)], s.folder)
	}
}

// named returns the backups that are listed under a name.
func (c catalog) named(vm string) catalog {
	return slices.DeleteFunc(slices.Clone(c), func(s *stored) bool { return !s.hasManifest || s.name != vm })
}

// scanNamed returns the folder of a name, and then the others that have backups under that name.
func scanNamed(ctx context.Context, dest Destination, vm string) ([]vmFolder, error) {
	entries, err := listVM(ctx, dest, vm)
	if err != nil {
		return nil, err
	}
	c, err := scanEntries(ctx, dest, vm, entries)
	if err != nil {
		return nil, err
	}
	folders := []vmFolder{{vm, c}}
	for _, e := range entries {
		other, ok := strings.CutPrefix(e.Name, pointerPrefix)
		if !ok || other == vm || !validVM.MatchString(other) {
			continue
		}
		if c, err = scan(ctx, dest, other); err != nil {
			return nil, err
		}
		if len(c.named(vm)) > 0 {
			folders = append(folders, vmFolder{other, c})
		}
	}
	return folders, nil
}

// lookUp returns the backups that a user means by a name, folder by folder. That may be a VM's
// former name, unless another VM has backups under it by now and no id selects one of the former.
func lookUp(ctx context.Context, dest Destination, vm, id string) (meant []selection, err error) {
	folders, err := scanNamed(ctx, dest, vm)
	if err != nil {
		return nil, err
	}
	for _, f := range folders {
		if list := f.named(vm); len(list) > 0 {
			meant = append(meant, selection{f, list})
		}
	}
	if own := folders[0]; len(meant) == 0 || own.find(id) != nil {
		meant = []selection{own.all()}
	}
	return meant, nil
}

// selection is some of a folder's backups.
type selection struct {
	in      vmFolder
	backups catalog
}

func (f vmFolder) all() selection {
	return selection{f, slices.DeleteFunc(slices.Clone(f.catalog), func(s *stored) bool { return !s.hasManifest })}
}

// lookUpAll is lookUp, with all VMs for "". refused are the folders that can't be read then, each
// with its error: they may be somebody else's.
func lookUpAll(ctx context.Context, dest Destination, vm, id string) (meant []selection, refused map[string]error, err error) {
	if vm != "" {
		meant, err = lookUp(ctx, dest, vm, id)
		return meant, nil, err
	}
	names, err := vmFolders(ctx, dest)
	if err != nil {
		return nil, nil, err
	}
	refused = map[string]error{}
	for _, name := range names {
		switch c, err := scan(ctx, dest, name); {
		case unreadable(err):
			refused[name] = err
		case err != nil:
			return nil, nil, err
		default:
			meant = append(meant, vmFolder{name, c}.all())
		}
	}
	return meant, refused, nil
}

func vmFolders(ctx context.Context, dest Destination) (names []string, err error) {
	entries, err := dest.List(ctx, "")
	for _, e := range entries {
		if e.Dir && validVM.MatchString(e.Name) {
			names = append(names, e.Name)
		}
	}
	slices.Sort(names)
	return names, err
}

// search looks through all folders for a VM that has no backup under its name, and returns the
// newest one that is accepted, or nil. If releases up to 0.3.0 have left it several folders, any of
// them will do, and the dates choose one.
func search(ctx context.Context, dest Destination, accept func(*Manifest) bool) (in vmFolder, found *stored) {
	names, _ := vmFolders(ctx, dest) // a login may be allowed only into some folders
	for _, name := range names {
		c, _ := scan(ctx, dest, name)
		for _, s := range slices.Backward(c) {
			if s.m == nil || !accept(s.m) {
				continue
			}
			if found == nil || s.m.Time.After(found.m.Time) {
				in, found = vmFolder{name, c}, s
			}
			break
		}
	}
	return in, found
}

// home returns the folder for a VM's next backup, and leads its name there.
func home(ctx context.Context, dest Destination, vm string, o Options) (vmFolder, error) {
	folders, err := scanNamed(ctx, dest, vm)
	if err != nil {
		return vmFolder{}, err
	}
	for _, f := range folders {
		if s := f.newest(o.Origin, o.UUID); s != nil && (f.name == vm || s.name == vm) {
			return f, nil
		}
	}
	if o.UUID == "" {
		return folders[0], nil
	}
	f, found := search(ctx, dest, func(m *Manifest) bool {
		return m.Origin == o.Origin && strings.EqualFold(m.UUID, o.UUID) && (m.Pair == "" || m.Pair == o.Pair)
	})
	if found == nil || f.name == vm {
		return folders[0], nil
	}
	return f, dest.Put(ctx, vm+"/"+pointerPrefix+f.name, nil)
}

// Name returns the name under which the wanted VM's backups are listed. That is vm, unless the VM
// was renamed since its last backup.
func (w Wanted) Name(ctx context.Context, dest Destination, vm string) (string, error) {
	if w.UUID == "" {
		return vm, nil
	}
	isVM := func(m *Manifest) bool { return strings.EqualFold(m.UUID, w.UUID) }
	meant, err := lookUp(ctx, dest, vm, "")
	if err != nil {
		return vm, err
	}
	for _, part := range meant {
		if slices.ContainsFunc(part.backups, func(s *stored) bool { return s.m != nil && isVM(s.m) }) {
			return vm, nil
		}
	}
	if _, found := search(ctx, dest, isVM); found != nil {
		return found.name, nil
	}
	return vm, nil
}

// Locate returns the name and the ID by which to open the backup of a restore. For an empty id,
// that is the one of Newest.
func (w Wanted) Locate(ctx context.Context, dest Destination, vm, origin, id string) (name, _ string, err error) {
	if id != "" {
		meant, err := lookUp(ctx, dest, vm, id)
		if err != nil || slices.ContainsFunc(meant, func(part selection) bool { return part.backups.find(id) != nil }) {
			return vm, id, err
		}
	}
	if name, err = w.Name(ctx, dest, vm); err == nil && id == "" {
		id, err = w.Newest(ctx, dest, name, origin)
	}
	return name, id, err
}
