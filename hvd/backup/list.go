package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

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
	// In the Unusable ones of a Listing, it is why.
	Damage string
	// Checked is the day on which Verify last read it; zero: it never has.
	Checked time.Time
}

// API converts it.
func (b Backup) API() api.VMBackup {
	out := b.Manifest.API()
	if out.Damaged, out.Problem = b.Damage != "", b.Damage; !out.Damaged {
		out.Verified = b.Checked
	}
	return out
}

// Listing is what a destination has: by VM, oldest first.
type Listing struct {
	Backups []Backup
	// Unusable are unreadable, or lack a file or a backup that they build on. Without a usable
	// manifest, only what the files' names say is filled in. An unreadable VM's folder has no ID.
	Unusable []Backup
}

// List returns the complete backups of one VM, or of all for "": by VM, oldest first.
func List(ctx context.Context, dest Destination, vm string) ([]Backup, error) {
	all, err := ListAll(ctx, dest, vm)
	return all.Backups, err
}

// ListAll is List with the backups that can't be restored.
func ListAll(ctx context.Context, dest Destination, vm string) (all Listing, err error) {
	vms, err := vmFolders(ctx, dest, vm)
	if err != nil {
		return all, err
	}
	for _, name := range vms {
		c, err := scan(ctx, dest, name)
		if vm == "" && unreadable(err) { // it may be somebody else's
			all.Unusable = append(all.Unusable, Backup{Manifest: &Manifest{VM: name}, Damage: "the folder can't be read"})
		} else if err != nil {
			return Listing{}, err
		}
		for _, s := range c {
			switch {
			case s.complete:
				all.Backups = append(all.Backups, Backup{s.m, s.damage, s.checked})
			case s.hasManifest:
				begun, _ := time.Parse(idTime, s.id[:len(idTime)]) // else it is unknown
				m := cmp.Or(s.m, &Manifest{ID: s.id, VM: name, Time: begun, Encrypted: s.files.has(keyName + ageSuffix)})
				all.Unusable = append(all.Unusable, Backup{Manifest: m, Damage: s.damage})
			}
		}
	}
	return all, nil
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
	for name, want := range f.pieces() {
		switch size, ok := list[name]; {
		case !ok:
			return name + " is missing"
		case size != want:
			return fmt.Sprintf("%s has %d bytes instead of %d", name, size, want)
		}
	}
	return ""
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
	id    string
	m     *Manifest // nil if there is none, or it can't be used
	files files

	hasManifest bool      // or may have one, if it is unreadable
	unreadable  bool      // so what it builds on is unknown
	inProgress  bool      // its writer is at work or has died; with a manifest, it may yet give up
	newer       bool      // its format is unknown
	fault       string    // its manifest can't be used, or a file is missing
	noted       string    // what its file "damaged" says
	checked     time.Time // by Verify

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
			err := s.load(ctx, dest, vm) // a file may have been removed between listing and reading
			if unreadable(err) {
				s.hasManifest, s.unreadable, s.fault, err = true, true, printable("it can't be read: "+err.Error()), nil
			}
			return err
		})
	}
	if err := g.Wait(); err != nil {
		return nil, err
	}
	c.sort()
	for _, s := range c {
		c.judge(s)
	}
	return c, nil
}

func (c catalog) sort() {
	// A partner that knows only format 1 numbers its backups as if there were no others.
	for _, s := range c {
		if s.m == nil || s.m.Format > 1 {
			continue
		}
		for _, other := range c {
			if other.m != nil && other.m.Format > 1 && other.m.Sequence > s.m.Sequence && other.m.Time.Before(s.m.Time) {
				s.m.Sequence = other.m.Sequence
			}
		}
	}
	slices.SortFunc(c, func(a, b *stored) int {
		return cmp.Or(cmp.Compare(a.sequence(), b.sequence()), cmp.Compare(a.id, b.id))
	})
}

func (s *stored) load(ctx context.Context, dest Destination, vm string) error {
	dir := vm + "/" + s.id
	list, err := listFiles(ctx, dest, dir)
	*s = stored{
		id: s.id, files: list, hasManifest: list.has(manifestName), inProgress: list.has(progressName) && !list.has(finishedName),
	}
	if err != nil || !s.hasManifest {
		return err
	}
	for name := range list {
		if day, err := time.Parse(checkedName+"."+checkedTime, name); err == nil && day.After(s.checked) {
			s.checked = day
		}
	}
	b, err := list.read(ctx, dest, dir, manifestName, maxManifest)
	if err != nil {
		return err
	}
	note, err := list.read(ctx, dest, dir, damagedName, 256)
	if err != nil && !unreadable(err) {
		return err
	}
	if list.has(damagedName) {
		s.noted = cmp.Or(strings.TrimSpace(printable(string(note))), "it is marked as damaged")
	}
	if s.m, err = parseManifest(b, vm, s.id); err != nil {
		s.fault, s.newer = err.Error(), errors.Is(err, errNewer)
	}
	return nil
}

// lack says which file of a manifest is missing or has the wrong size, if any.
func (c catalog) lack(m *Manifest) string {
	folders := map[string]*stored{}
	for _, f := range m.Files {
		id := cmp.Or(f.From, m.ID)
		if folders[id] == nil {
			folders[id] = cmp.Or(c.find(id), &stored{})
		}
		if text := folders[id].files.lack(f); text != "" && f.From != "" {
			return "../" + id + "/" + text
		} else if text != "" {
			return text
		}
	}
	return ""
}

func (s *stored) sequence() int64 {
	if s.m == nil {
		return -1
	}
	return int64(s.m.Sequence)
}

// judge derives a backup's state from its parent's, which has been judged.
func (c catalog) judge(s *stored) {
	if s.m != nil {
		s.fault = c.lack(s.m)
	}
	s.complete, s.damage = s.m != nil && s.fault == "", cmp.Or(s.fault, s.noted)
	if !s.complete || s.m.Parent() == "" {
		return
	}
	p := c.find(s.m.Parent())
	switch {
	case p == nil || !p.hasManifest:
		s.complete, s.damage = false, fmt.Sprintf("it depends on backup %s, which is missing", s.m.Parent())
	case p.complete && !follows(s.m, p.m):
		s.complete, s.damage = false, manifestName+" doesn't match its parent's"
	case !p.complete, s.damage == "" && p.damage != "":
		if s.complete, s.damage = p.complete, p.damage; p.noted != "" || p.fault != "" || p.damage == "" {
			s.damage = fmt.Sprintf("it depends on backup %s: %s", p.id, cmp.Or(p.damage, "that is newer"))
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

// chainIDs returns those of the backups that s is known to build on, and then its own.
func (s *stored) chainIDs() []string {
	if s.m == nil {
		return []string{s.id}
	}
	return append(slices.Clip(s.m.Chain), s.id)
}

// chain returns the manifests that a restore of s reads, the full backup's first.
func (c catalog) chain(vm string, s *stored) (chain []*Manifest, err error) {
	for i, id := range s.chainIDs() {
		switch link := c.find(id); {
		case link == nil || len(link.files) == 0 && !link.hasManifest:
			return nil, c.damage(vm, id, "its folder is missing")
		case !link.hasManifest:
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
