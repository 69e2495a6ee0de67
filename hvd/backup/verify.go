package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/zeebo/xxh3"
	"golang.org/x/sync/errgroup"
)

// A file is verified in pieces of verifyBuffer, verifyAhead of which are under way.
const verifyBuffer, verifyAhead = 1 << 20, 8

// Report is the result of Verify.
type Report struct {
	Backups int   // how many were checked
	Bytes   int64 // their size
	Damage  []*Damage
}

// Verify compares stored files with their checksums, which needs no key: those of all backups, of
// one VM's, or of one backup and what it builds on. If it finds damage, the error is an ErrDamaged
// that names the first, and the report has all. It notes the result at the destination, where List,
// Write and Prune see it. progress may be nil.
func Verify(ctx context.Context, dest Destination, vm, id string, progress func(done, total int64)) (Report, error) {
	checks, err := plan(ctx, dest, vm, id)
	if err != nil {
		return Report{}, err
	}
	return verify(ctx, dest, checks, id == "", progress)
}

// Due is backups that haven't been verified for some time.
type Due struct{ checks []check }

// FindDue returns an origin's backups of a VM that weren't verified within a period before now.
func FindDue(ctx context.Context, dest Destination, vm, origin string, now time.Time, period time.Duration) (d Due, err error) {
	meant, err := lookUp(ctx, dest, vm, "")
	seen := map[string]bool{}
	fresh := func(t time.Time) bool { return t.Sub(now).Abs() < period }
	for _, part := range meant {
		for _, s := range slices.Backward(part.backups) { // the newest matters most
			if s.inProgress || s.newer || fresh(s.checked) || fresh(s.failed) || !hasOrigin(s.id, origin) {
				continue
			}
			for _, k := range part.in.checks(s) {
				if !seen[k.id] && (k.id == s.id || !k.hasManifest) {
					seen[k.id], d.checks = true, append(d.checks, k)
				}
			}
		}
	}
	return d, err
}

// Len is their number.
func (d Due) Len() int { return len(d.checks) }

// Verify is the package's Verify for these backups alone.
func (d Due) Verify(ctx context.Context, dest Destination, progress func(done, total int64)) (Report, error) {
	return verify(ctx, dest, d.checks, true, progress)
}

// verify runs the checks. With mayGo, a backup that is pruned meanwhile is no error.
func verify(ctx context.Context, dest Destination, checks []check, mayGo bool, progress func(done, total int64)) (r Report, err error) {
	for _, k := range checks {
		r.Bytes += k.bytes()
	}
	var done int64
	var unmarked string
	report := func(n int64) {
		if progress != nil {
			progress(n, r.Bytes)
		}
	}
	for _, k := range checks {
		at := done
		report(at)
		err := k.run(ctx, dest, func(n int) { at += int64(n); report(at) })
		done += k.bytes()
		d, damaged := errors.AsType[*Damage](err)
		switch {
		case damaged:
			r.Damage = append(r.Damage, k.in.damage(k.name, d.ID, d.Text))
			unmarked = cmp.Or(unmarked, strings.TrimPrefix(err.Error(), d.Error()))
		case errors.Is(err, ErrNotFound) && mayGo && k.pruned(ctx, dest):
			continue
		case err != nil:
			return r, err
		}
		k.note(ctx, dest, damaged)
		r.Backups++
	}
	report(done)
	switch n := len(r.Damage); {
	case n == 1:
		return r, fmt.Errorf("%w%s", r.Damage[0], unmarked)
	case n > 1:
		return r, fmt.Errorf("%w (%d backups are damaged in all)%s", r.Damage[0], n, unmarked)
	}
	return r, nil
}

// check is the verification of one backup.
type check struct {
	in catalog
	*stored
}

func plan(ctx context.Context, dest Destination, vm, id string) (checks []check, err error) {
	meant, refused, err := lookUpAll(ctx, dest, vm, id)
	if err != nil {
		return nil, err
	}
	seen := map[string]bool{}
	for _, part := range meant {
		for _, s := range part.backups {
			if id != "" && s.id != id {
				continue
			}
			for _, k := range part.in.checks(s) {
				if !seen[k.dir()] {
					seen[k.dir()], checks = true, append(checks, k)
				}
			}
		}
	}
	for _, name := range slices.Sorted(maps.Keys(refused)) {
		if len(checks) == 0 && errors.Is(refused[name], ErrRefused) {
			return nil, refused[name]
		}
	}
	if len(checks) == 0 {
		return nil, notFound(dest, vm, id)
	}
	return checks, nil
}

// checks returns one for each backup that s reads from, also for those that are missing.
func (c catalog) checks(s *stored) (list []check) {
	for _, id := range s.chainIDs() {
		link := *cmp.Or(c.find(id), &stored{id: id, folder: s.folder})
		link.name = s.name
		list = append(list, check{c, &link})
	}
	return list
}

// note leaves today's date in the folder of an intact backup, and removes older notes. The
// destination may be read-only.
func (k check) note(ctx context.Context, dest Destination, damaged bool) {
	dir, today := k.dir()+"/", dated(checkedName)
	if damaged {
		k.files.removeKinds(ctx, dest, dir, "", checkedName)
		return
	}
	// It was repaired, or was misread.
	k.files.removeKinds(ctx, dest, dir, "", damagedName, failedName)
	if k.files.has(today) {
		return
	}
	// Else the note would bring back the folder of a backup that was pruned meanwhile.
	list, _ := listFiles(ctx, dest, k.dir())
	if list.has(manifestName) && dest.Put(ctx, dir+today, nil) == nil {
		k.files.removeKinds(ctx, dest, dir, today, checkedName)
	}
}

func notFound(dest Destination, vm, id string) error {
	what := "no backup"
	if id != "" {
		what += fmt.Sprintf(" %.40q", id)
	}
	if vm != "" {
		what += " of " + vm
	}
	return fmt.Errorf("%w: %s has %s", ErrNotFound, dest, what)
}

func (k check) bytes() int64 {
	if k.m == nil {
		return 0
	}
	return k.m.API().StoredBytes
}

// pruned tells a backup that was removed from a destination that was: the newest backup stays.
func (k check) pruned(ctx context.Context, dest Destination) bool {
	c, err := scan(ctx, dest, k.folder)
	return err == nil && c.newest(k.m.Origin, k.m.UUID) != nil
}

func (k check) run(ctx context.Context, dest Destination, count func(int)) error {
	if _, err := k.in.chain(k.folder, k.stored); err != nil {
		if d, ok := errors.AsType[*Damage](err); k.m == nil || ok && d.ID == k.id {
			return err // a fault further up the chain is that backup's
		}
	}
	if k.fault != "" {
		return k.in.damage(k.folder, k.id, k.fault)
	}
	for _, f := range k.m.Files {
		if err := verifyFile(ctx, source{f, dest, k.m}, count); err != nil {
			return remember(ctx, dest, err)
		}
	}
	return nil
}

func verifyFile(ctx context.Context, s source, count func(int)) error {
	head, err := s.head(ctx)
	if err != nil {
		return err
	}
	count(len(head))
	type piece struct {
		data []byte
		read errgroup.Group
	}
	var ahead []*piece
	ctx, cancel := context.WithCancel(ctx)
	defer func() {
		cancel()
		for _, p := range ahead {
			_ = p.read.Wait() // the first error is known
		}
	}()
	hash, spare := xxh3.New(), []byte(nil)
	for offset := s.HeadBytes; offset < s.Bytes || len(ahead) > 0; {
		if n := int(min(verifyBuffer, s.Bytes-offset)); n > 0 && len(ahead) < verifyAhead {
			p, at := &piece{data: slices.Grow(spare, n)[:n]}, offset
			p.read.Go(func() error { return s.readAt(ctx, p.data, at) })
			ahead, offset, spare = append(ahead, p), offset+int64(n), nil
			continue
		}
		p := ahead[0]
		ahead = ahead[1:]
		if err := p.read.Wait(); err != nil {
			return err
		}
		hash.Write(p.data)
		count(len(p.data))
		spare = p.data[:0]
	}
	if hexOf(hash.Sum128()) != s.Sum {
		return s.damage(mismatch(s.Name))
	}
	return nil
}
