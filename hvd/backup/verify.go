package backup

import (
	"context"
	"errors"
	"fmt"
	"slices"
)

const verifyBuffer = 2 << 20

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
func Verify(ctx context.Context, dest Destination, vm, id string, progress func(done, total int64)) (r Report, err error) {
	checks, err := plan(ctx, dest, vm, id)
	if err != nil {
		return r, err
	}
	for _, k := range checks {
		r.Bytes += k.bytes()
	}
	var done int64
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
			r.Damage = append(r.Damage, k.in.damage(d.VM, d.ID, d.Text))
		case errors.Is(err, ErrNotFound) && id == "" && k.pruned(ctx, dest):
			continue
		case err != nil:
			return r, err
		}
		r.Backups++
	}
	report(done)
	switch n := len(r.Damage); {
	case n == 1:
		return r, r.Damage[0]
	case n > 1:
		return r, fmt.Errorf("%w (%d backups are damaged in all)", r.Damage[0], n)
	}
	return r, nil
}

// check is the verification of one backup.
type check struct {
	vm string
	in catalog
	*stored
}

func plan(ctx context.Context, dest Destination, vm, id string) (checks []check, err error) {
	vms, err := vmFolders(ctx, dest, vm)
	if err != nil {
		return nil, err
	}
	for _, vm := range vms {
		c, err := scan(ctx, dest, vm)
		if err != nil {
			return nil, err
		}
		seen := map[string]bool{}
		for _, s := range c {
			if !s.hasManifest || id != "" && s.id != id {
				continue
			}
			ids := []string{s.id}
			if s.m != nil {
				ids = append(slices.Clip(s.m.Chain), s.id)
			}
			for _, id := range ids {
				link := c.find(id)
				if link == nil {
					link = &stored{id: id}
				}
				if !seen[id] {
					seen[id], checks = true, append(checks, check{vm, c, link})
				}
			}
		}
	}
	if len(checks) == 0 {
		return nil, notFound(dest, vm, id)
	}
	return checks, nil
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
	c, err := scan(ctx, dest, k.vm)
	return err == nil && c.newest(k.m.Origin, k.m.UUID) != nil
}

func (k check) run(ctx context.Context, dest Destination, count func(int)) error {
	if _, err := k.in.chain(k.vm, k.stored); err != nil {
		if d, ok := errors.AsType[*Damage](err); k.m == nil || ok && d.ID == k.id {
			return err // a fault further up the chain is that backup's
		}
	}
	if k.fault != "" {
		return k.in.damage(k.vm, k.id, k.fault)
	}
	for _, f := range k.m.Files {
		if err := verifyFile(ctx, source{f, dest, k.m}, count); err != nil {
			remember(ctx, dest, err)
			return err
		}
	}
	if k.noted != "" { // it was repaired, or was misread; the destination may be read-only
		_ = dest.Remove(ctx, k.m.dir()+"/"+damagedName)
	}
	return nil
}

func verifyFile(ctx context.Context, s source, count func(int)) error {
	head, err := s.head(ctx)
	if err != nil {
		return err
	}
	count(len(head))
	for in := newInput(s, verifyBuffer); ; {
		b, err := in.next(ctx)
		if len(b) == 0 {
			return err
		}
		count(len(b))
	}
}
