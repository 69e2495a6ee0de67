package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"
)

const (
	// scanners is how many backups' folders are read at once, to hide the network's latency.
	scanners = 16
	// maxBackups bounds the memory that one VM's folder takes.
	maxBackups = 10000
)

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

// lack reports which piece of a file is missing or has the wrong size, if any.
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

// lastDay returns the latest date in the names of the files kind.DATE, or zero.
func (list files) lastDay(kind string) (last time.Time) {
	for name := range list {
		if day, err := time.Parse(kind+"."+checkedTime, name); err == nil && day.After(last) {
			last = day
		}
	}
	return last
}

// stored is the folder of a backup, in whatever state.
type stored struct {
	id     string
	folder string    // the VM's, in which it is
	name   string    // under which it is listed (names.go)
	m      *Manifest // nil if there is none, or it can't be used
	files  files

	label     label
	place     int64 // its sequence number, or the highest that it may have (order.go)
	unordered bool  // only dates have placed it

	hasManifest bool      // or may have one, if it is unreadable
	unreadable  bool      // so what it builds on is unknown
	inProgress  bool      // its writer is at work or has died; with a manifest, it may yet give up
	newer       bool      // its format is unknown
	expired     bool      // pruning has kept it only for other backups
	fault       string    // its manifest can't be used, or a file is missing
	noted       string    // the damage with which it is marked
	checked     time.Time // when Verify last found its files intact
	failed      time.Time // when it last found damage

	// These include the backups that it reads from.
	complete bool
	partial  bool // it has expired, and lacks only backups that pruning has removed
	verified bool
	damage   string
}

func (s *stored) dir() string { return s.folder + "/" + s.id }

// catalog is a VM's folder: what has no usable manifest, then the backups, oldest first.
type catalog []*stored

func scan(ctx context.Context, dest Destination, vm string) (catalog, error) {
	entries, err := listVM(ctx, dest, vm)
	if err != nil {
		return nil, err
	}
	return scanEntries(ctx, dest, vm, entries)
}

func listVM(ctx context.Context, dest Destination, vm string) ([]Entry, error) {
	if !validVM.MatchString(vm) {
		return nil, fmt.Errorf("%w: %.40q is not the name of a VM", ErrNotFound, vm)
	}
	return dest.List(ctx, vm)
}

func scanEntries(ctx context.Context, dest Destination, vm string, entries []Entry) (c catalog, err error) {
	for _, e := range entries {
		if e.Dir && validID.MatchString(e.Name) {
			c = append(c, &stored{id: e.Name, folder: vm})
		}
	}
	if len(c) > maxBackups {
		return nil, fmt.Errorf("%s has more than %d backups of %s: remove old ones", dest, maxBackups, vm)
	}
	refusals := make([]error, len(c))
	g, loading := errgroup.WithContext(ctx)
	g.SetLimit(scanners)
	for i, s := range c {
		g.Go(func() error {
			if s.load(loading, dest) == nil {
				return nil
			}
			err := s.load(loading, dest) // a file may have been removed between listing and reading
			if !unreadable(err) {
				return err
			}
			s.hasManifest, s.unreadable, s.fault, refusals[i] = true, true, printable("it can't be read: "+err.Error()), err
			return nil
		})
	}
	if err := g.Wait(); err != nil {
		return nil, err
	}
	if refusal := cmp.Or(refusals...); refusal != nil && !c.stillServed(ctx, dest, refusal) {
		return nil, refusedAll(dest, refusal)
	}
	c.sort()
	c.setNames()
	c.judge()
	return c, nil
}

// stillServed reports whether a refusal concerns only some backups. If no manifest could be read
// at all, the kind of refusal has to decide that.
func (c catalog) stillServed(ctx context.Context, dest Destination, refusal error) bool {
	for _, s := range slices.Backward(c) {
		if s.m != nil && !s.inProgress {
			return serves(ctx, dest, s.dir()+"/"+manifestName)
		}
	}
	return !errors.Is(refusal, fs.ErrPermission)
}

func (s *stored) load(ctx context.Context, dest Destination) error {
	list, err := listFiles(ctx, dest, s.dir())
	*s = stored{
		id: s.id, folder: s.folder, files: list, label: list.label(), expired: list.has(expiredName),
		hasManifest: list.has(manifestName), inProgress: list.has(progressName) && !list.has(finishedName),
	}
	if err != nil || !s.hasManifest {
		return err
	}
	s.checked, s.failed = list.lastDay(checkedName), list.lastDay(failedName)
	b, err := list.read(ctx, dest, s.dir(), manifestName, maxManifest)
	if err != nil {
		return err
	}
	note, err := list.read(ctx, dest, s.dir(), damagedName, 256)
	if err != nil && !unreadable(err) {
		return err
	}
	if list.has(damagedName) || !s.failed.IsZero() {
		s.noted = cmp.Or(strings.TrimSpace(printable(string(note))), "it is marked as damaged")
	}
	if s.m, err = parseManifest(b, s.folder, s.id); err != nil {
		s.fault, s.newer = err.Error(), errors.Is(err, errNewer)
	}
	return nil
}

// lack reports which file of a manifest is missing or has the wrong size, if any.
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

// judge derives each backup's state from its files, and from those that it reads from.
func (c catalog) judge() {
	for _, s := range c {
		if s.m != nil {
			s.fault = c.lack(s.m)
		}
	}
	byID := c.byID()
	for _, s := range c {
		s.complete, s.damage = s.m != nil && s.fault == "", cmp.Or(s.fault, s.noted)
		s.verified = !s.checked.IsZero()
		if s.complete {
			s.judgeSources(byID)
		}
	}
}

func (s *stored) judgeSources(byID map[string]*stored) {
	for _, id := range slices.Backward(s.m.Sources()) {
		p := cmp.Or(byID[id], &stored{})
		switch {
		case !p.hasManifest && s.expired:
			s.complete, s.partial, s.damage = false, true, s.noted
		case !p.hasManifest:
			s.complete, s.damage = false, fmt.Sprintf("it depends on backup %s, which is missing", id)
		case p.fault != "":
			s.complete, s.damage = false, fmt.Sprintf("it depends on backup %s: %s", id, p.fault)
		case !descends(s.m, p.m):
			s.complete, s.damage = false, manifestName+" doesn't match its parent's"
		case p.noted != "" && s.damage == "":
			s.damage = fmt.Sprintf("it depends on backup %s: %s", id, p.noted)
		}
		if !s.complete {
			return
		}
		s.verified = s.verified && !p.checked.IsZero()
	}
}

// descends reports whether m can be what was written on top of an older backup of its chain.
func descends(m, older *Manifest) bool {
	at := slices.Index(m.Chain, older.ID)
	return at >= 0 && slices.Equal(m.Chain[:at], older.Chain) &&
		older.extends(m.Disks) && m.KeyID == older.KeyID && m.Encrypted == older.Encrypted
}

func (s *stored) sound() bool { return s.complete && s.damage == "" }

func (c catalog) find(id string) *stored {
	if i := slices.IndexFunc(c, func(s *stored) bool { return s.id == id }); i >= 0 {
		return c[i]
	}
	return nil
}

func (c catalog) byID() map[string]*stored {
	all := make(map[string]*stored, len(c))
	for _, s := range c {
		all[s.id] = s
	}
	return all
}

// chainIDs returns those of the backups that s is known to read from, and then its own.
func (s *stored) chainIDs() []string {
	if s.m == nil || s.partial {
		return []string{s.id}
	}
	return append(s.m.Sources(), s.id)
}

// chain returns the manifests that a restore of s reads, the oldest first.
func (c catalog) chain(vm string, s *stored) (chain []*Manifest, err error) {
	for _, id := range s.chainIDs() {
		switch link := c.find(id); {
		case link == nil || len(link.files) == 0 && !link.hasManifest:
			return nil, c.damage(vm, id, "its folder is missing")
		case !link.hasManifest:
			return nil, c.damage(vm, id, manifestName+" is missing")
		case link.newer:
			return nil, fmt.Errorf("backup %s of %s can't be read: %w", id, vm, errNewer)
		case link.m == nil:
			return nil, c.damage(vm, id, link.fault)
		case id != s.id && !descends(s.m, link.m):
			return nil, c.damage(vm, s.id, manifestName+" doesn't match its parent's")
		default:
			chain = append(chain, link.m)
		}
	}
	return chain, nil
}

func (c catalog) damage(vm, id, text string) *Damage {
	d := &Damage{VM: vm, ID: id, Text: text}
	for _, s := range c {
		if s.id != id && slices.Contains(s.chainIDs(), id) {
			d.Dependents = append(d.Dependents, s.id)
		}
	}
	return d
}
