package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/duet-ft/duet/hvd/api"
	"golang.org/x/sync/errgroup"
)

const (
	// scanners is how many backups' folders are read at once, to hide the network's latency.
	scanners = 16
	// maxBackups bounds the memory that one VM's folder takes.
	maxBackups = 10000
)

// Backup is a complete backup: it has all its files, and so have those that it builds on.
type Backup struct {
	*Manifest
	// Damage is what Verify or a restore has found in it, or in one that it builds on.
	Damage string
}

// API converts it.
func (b Backup) API() api.VMBackup {
	out := b.Manifest.API()
	out.Damaged = b.Damage != ""
	return out
}

// List returns the complete backups of one VM, or of all for "": by VM, oldest first.
func List(ctx context.Context, dest Destination, vm string) (list []Backup, err error) {
	vms, err := vmFolders(ctx, dest, vm)
	if err != nil {
		return nil, err
	}
	for _, vm := range vms {
		c, err := scan(ctx, dest, vm)
		if err != nil {
			return nil, err
		}
		for _, s := range c {
			if s.complete {
				list = append(list, Backup{s.m, s.damage})
			}
		}
	}
	return list, nil
}

func vmFolders(ctx context.Context, dest Destination, vm string) (vms []string, err error) {
	if vm != "" {
		return []string{vm}, nil
	}
	entries, err := dest.List(ctx, "")
	for _, e := range entries {
		if e.Dir && validVM.MatchString(e.Name) {
			vms = append(vms, e.Name)
		}
	}
	slices.Sort(vms)
	return vms, err
}

// files are the sizes of a folder's files, by name. Names that can't be ours are left out.
type files map[string]int64

func listFiles(ctx context.Context, dest Destination, dir string) (files, error) {
	entries, err := dest.List(ctx, dir)
	list := files{}
	for _, e := range entries {
		if !e.Dir && e.Size >= 0 && validFile.MatchString(e.Name) {
			list[e.Name] = e.Size
		}
	}
	return list, err
}

func (list files) has(name string) bool {
	_, ok := list[name]
	return ok
}

// lack says which piece of a file is missing or has the wrong size, if any.
func (list files) lack(f StoredFile) string {
	for offset := int64(0); ; {
		name, _, want := f.locate(offset)
		switch size, ok := list[name]; {
		case !ok:
			return name + " is missing"
		case size != want:
			return fmt.Sprintf("%s has %d bytes instead of %d", name, size, want)
		}
		if offset += want; offset >= f.Bytes {
			return ""
		}
	}
}

// read returns the start of a file, and nothing if there is none.
func (list files) read(ctx context.Context, dest Destination, dir, name string, limit int64) ([]byte, error) {
	b := make([]byte, min(list[name], limit))
	if len(b) == 0 {
		return nil, nil
	}
	return b, dest.Read(ctx, dir+"/"+name, 0, b)
}

// stored is the folder of a backup, in whatever state.
type stored struct {
	id string
	m  *Manifest // nil if there is none, or it can't be used

	hasManifest bool
	inProgress  bool   // its writer is at work or has died; with a manifest, it may yet give up
	newer       bool   // its format is unknown
	fault       string // its manifest can't be used, or a file is missing
	noted       string // what its file "damaged" says

	// These include the backups that it builds on.
	complete bool
	damage   string
}

// catalog is a VM's folder: what has no usable manifest, then the backups, oldest first.
type catalog []*stored

func scan(ctx context.Context, dest Destination, vm string) (c catalog, err error) {
	if !validVM.MatchString(vm) {
		return nil, fmt.Errorf("%w: %.40q is not the name of a VM", ErrNotFound, vm)
	}
	entries, err := dest.List(ctx, vm)
	if err != nil {
		return nil, err
	}
	for _, e := range entries {
		if e.Dir && validID.MatchString(e.Name) {
			c = append(c, &stored{id: e.Name})
		}
	}
	if len(c) > maxBackups {
		return nil, fmt.Errorf("%s has more than %d backups of %s: remove old ones", dest, maxBackups, vm)
	}
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(scanners)
	for _, s := range c {
		g.Go(func() error {
			if s.load(ctx, dest, vm) == nil {
				return nil
			}
			return s.load(ctx, dest, vm) // a file may have been removed between listing and reading
		})
	}
	if err := g.Wait(); err != nil {
		return nil, err
	}
	slices.SortFunc(c, func(a, b *stored) int {
		return cmp.Or(cmp.Compare(a.sequence(), b.sequence()), cmp.Compare(a.id, b.id))
	})
	for _, s := range c {
		c.judge(s)
	}
	return c, nil
}

func (s *stored) load(ctx context.Context, dest Destination, vm string) error {
	dir := vm + "/" + s.id
	list, err := listFiles(ctx, dest, dir)
	*s = stored{id: s.id, hasManifest: list.has(manifestName), inProgress: list.has(progressName)}
	if err != nil || !s.hasManifest {
		return err
	}
	note, err := list.read(ctx, dest, dir, damagedName, 256)
	if err != nil {
		return err
	}
	if list.has(damagedName) {
		s.noted = cmp.Or(strings.TrimSpace(printable(string(note))), "it is marked as damaged")
	}
	b, err := list.read(ctx, dest, dir, manifestName, maxManifest)
	if err != nil {
		return err
	}
	if s.m, err = parseManifest(b, vm, s.id); err != nil {
		s.fault, s.newer = err.Error(), errors.Is(err, errNewer)
		return nil
	}
	for _, f := range s.m.Files {
		s.fault = cmp.Or(s.fault, list.lack(f))
	}
	return nil
}

func (s *stored) sequence() int64 {
	if s.m == nil {
		return -1
	}
	return int64(s.m.Sequence)
}

// judge derives a backup's state from its parent's, which has been judged.
func (c catalog) judge(s *stored) {
	s.complete, s.damage = s.m != nil && s.fault == "", s.noted
	if s.m == nil || s.m.Parent() == "" {
		return
	}
	p := c.find(s.m.Parent())
	s.complete = s.complete && p != nil && p.complete && follows(s.m, p.m)
	if s.complete && s.damage == "" && p.damage != "" {
		if s.damage = p.damage; p.noted != "" {
			s.damage = fmt.Sprintf("it depends on backup %s: %s", p.id, p.noted)
		}
	}
}

// follows reports whether m can be what was written on top of parent.
func follows(m, parent *Manifest) bool {
	return slices.Equal(m.Chain, append(slices.Clip(parent.Chain), parent.ID)) &&
		parent.extends(m.Disks) && m.KeyID == parent.KeyID && m.Encrypted == parent.Encrypted
}

func (s *stored) sound() bool { return s.complete && s.damage == "" }

func (c catalog) find(id string) *stored {
	if i := slices.IndexFunc(c, func(s *stored) bool { return s.id == id }); i >= 0 {
		return c[i]
	}
	return nil
}

// newest returns the last finished backup of an origin's VM, or nil. An empty uuid is any.
func (c catalog) newest(origin, uuid string) *stored {
	for _, s := range slices.Backward(c) {
		if s.m != nil && !s.inProgress && s.m.Origin == origin && (uuid == "" || strings.EqualFold(s.m.UUID, uuid)) {
			return s
		}
	}
	return nil
}

// chain returns the manifests that a restore of s reads, the full backup's first.
func (c catalog) chain(vm string, s *stored) (chain []*Manifest, err error) {
	ids := []string{s.id}
	if s.m != nil {
		ids = append(slices.Clip(s.m.Chain), s.id)
	}
	for i, id := range ids {
		switch link := c.find(id); {
		case link == nil || !link.hasManifest:
			return nil, c.damage(vm, id, manifestName+" is missing")
		case link.newer:
			return nil, fmt.Errorf("backup %s of %s can't be read: %w", id, vm, errNewer)
		case link.m == nil:
			return nil, c.damage(vm, id, link.fault)
		case i > 0 && !follows(link.m, chain[i-1]):
			return nil, c.damage(vm, id, manifestName+" doesn't match its parent's")
		default:
			chain = append(chain, link.m)
		}
	}
	return chain, nil
}

func (c catalog) damage(vm, id, text string) *Damage {
	d := &Damage{VM: vm, ID: id, Text: text}
	for _, s := range c {
		if s.m != nil && slices.Contains(s.m.Chain, id) {
			d.Dependents = append(d.Dependents, s.id)
		}
	}
	return d
}
