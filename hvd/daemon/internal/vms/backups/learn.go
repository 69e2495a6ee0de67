package backups

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"strings"

	"github.com/duet-ft/duet/hvd/backup"
	"github.com/duet-ft/duet/hvd/daemon/internal/vms/backups/schedule"
)

// named returns the VM that has a name now, or the zero VM. The last status won't do, since one
// that was made during a rename has the VM under neither name.
func (s *Service) named(name string) schedule.VM {
	for uuid, has := range s.cfg.Pair.Names() {
		if has == name {
			return schedule.VM{Name: name, UUID: uuid}
		}
	}
	return schedule.VM{}
}

// followRenames returns the VMs' present names by UUID, and drops the listings that have others.
func (s *Service) followRenames() map[string]string {
	names := s.cfg.Pair.Names()
	s.mu.Lock()
	defer s.mu.Unlock()
	if !maps.Equal(s.names, names) {
		s.names = names
		clear(s.cache)
	}
	return names
}

// listedName returns the name under which the destination lists the backups of the VM that has a
// name now. The two differ between a rename and the next backup.
func (s *Service) listedName(ctx context.Context, dest backup.Destination, name string) (string, error) {
	name, err := backup.Wanted{UUID: s.named(name).UUID}.Name(ctx, dest, name)
	return name, ofDestination(err)
}

// listVM returns a listing that includes a VM's backups, or all for the zero VM.
func listVM(ctx context.Context, dest backup.Destination, vm schedule.VM) (backup.Listing, error) {
	list, err := backup.ListAll(ctx, dest, vm.Name)
	if err != nil || vm.UUID == "" || slices.ContainsFunc(list.Backups, func(b backup.Backup) bool { return isOf(b, vm) }) {
		return list, err
	}
	former, err := backup.Wanted{UUID: vm.UUID}.Name(ctx, dest, vm.Name)
	if err != nil || former == vm.Name {
		return list, err
	}
	more, err := backup.ListAll(ctx, dest, former)
	// A name without backups of its own lists its whole folder, so the two may overlap.
	add := func(to, from []backup.Backup) []backup.Backup {
		return append(to, slices.DeleteFunc(from, func(b backup.Backup) bool { return find(list, b.ID) != nil })...)
	}
	return backup.Listing{Backups: add(list.Backups, more.Backups), Unusable: add(list.Unusable, more.Unusable), Parents: add(list.Parents, more.Parents)}, err
}

func isOf(b backup.Backup, vm schedule.VM) bool { return strings.EqualFold(b.UUID, vm.UUID) }

func find(list backup.Listing, id string) *backup.Backup {
	for _, part := range [][]backup.Backup{list.Backups, list.Unusable, list.Parents} {
		if i := slices.IndexFunc(part, func(b backup.Backup) bool { return b.ID == id }); i >= 0 {
			return &part[i]
		}
	}
	return nil
}

// backupsOf returns an origin's backups of a VM, oldest first, also those that can't be restored.
func backupsOf(vm schedule.VM, origin string, list backup.Listing) (own []backup.Backup) {
	for _, part := range [][]backup.Backup{list.Backups, list.Unusable, list.Parents} {
		for _, b := range part {
			if origin != "" && b.Origin == origin && isOf(b, vm) {
				own = append(own, b)
			}
		}
	}
	if len(own) == 0 {
		return nil
	}
	// Releases up to 0.3.0 began a new folder at each rename. Numbers don't order those, so this
	// takes the one in which package backup continues.
	rank := func(name string) int {
		if name == vm.Name {
			return 1
		}
		return 0
	}
	home := slices.MaxFunc(own, func(a, b backup.Backup) int {
		return cmp.Or(rank(a.VM)-rank(b.VM), rank(a.Name)-rank(b.Name), a.Time.Compare(b.Time))
	})
	own = slices.DeleteFunc(own, func(b backup.Backup) bool { return b.VM != home.VM })
	slices.SortStableFunc(own, func(a, b backup.Backup) int { return cmp.Compare(a.Sequence, b.Sequence) })
	return own
}

// suspectIn returns one of the suspects that a restore of b reads, or "".
func suspectIn(b backup.Backup, suspects []string) string {
	if slices.Contains(suspects, b.ID) {
		return b.ID
	}
	for _, id := range b.Sources() {
		if slices.Contains(suspects, id) {
			return id
		}
	}
	return ""
}

// learn passes the schedule the listing of one VM, or of all for the zero VM. The lock must be
// held.
func (s *Service) learn(origin string, of schedule.VM, list backup.Listing) {
	if !s.observed { // The schedule may still have the former destination.
		return
	}
	suspects := s.core.Suspects()
	for _, vm := range s.vms {
		if of.UUID != "" && vm.UUID != of.UUID {
			continue
		}
		var newest schedule.Backup
		var damaged, found string // Damage that was just found needs an alert in any backup.
		name := vm.Name
		for _, b := range backupsOf(vm, origin, list) {
			id := suspectIn(b, suspects)
			name, found = b.Name, cmp.Or(id, found)
			if id != "" || b.Damage != "" {
				damaged = cmp.Or(id, b.ID)
			} else if !slices.Contains(list.Parents, b) {
				newest, damaged = schedule.Backup{Time: b.Time, Number: b.Sequence}, ""
			}
		}
		for _, b := range list.Unusable {
			if b.UUID == "" && b.Name == name { // Without a manifest, only the name shows whose it is.
				found = cmp.Or(found, suspectIn(b, suspects))
			}
		}
		s.core.Listed(vm.UUID, newest, cmp.Or(damaged, found))
	}
	s.core.Settle(func(id string) bool {
		b := find(list, id)
		if b == nil {
			return of.UUID == ""
		}
		return b.Damage != "" && (of.UUID == "" || isOf(*b, of))
	})
}
