package backups

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/backup"
	"github.com/duet-ft/duet/hvd/daemon/internal/vms/backups/schedule"
)

const (
	// A listing, or its error, is reused for minAge, or for four times as long as it took.
	minAge, maxAge = 10 * time.Second, 5 * time.Minute
	listLimit      = 15 * time.Minute
	// maxNote bounds a backup's note in a listing, in runes: it comes from the guest.
	maxNote = 200
)

// cached is the listing of one VM, or of all.
type cached struct {
	list  api.VMBackups // only the lists of backups are set
	err   error
	until time.Time
}

// tidy normalizes a name or an ID that a user has typed.
func tidy(s string) string { return strings.ToLower(strings.TrimSpace(s)) }

// List implements ops.ListVMBackups.
func (s *Service) List(ctx context.Context, vm string) (api.VMBackups, error) {
	out, vm := api.VMBackups{Backups: []api.VMBackup{}}, tidy(vm)
	t, err := s.target()
	if e, _ := errors.AsType[*api.Error](err); e != nil && e.Reason == api.ReasonNoDestination {
		return out, nil
	}
	if err != nil {
		return out, err
	}
	s.followRenames()
	list, err := s.listed(ctx, t, vm)
	if err != nil {
		return out, err
	}
	out.Destination = t.URL
	if next := s.Facts().Next; !next.IsZero() {
		out.Next = new(next.UTC())
	}
	former := s.named(vm).UUID == "" // A name that no VM has now finds the VM that had it.
	other := func(b api.VMBackup) bool { return vm != "" && b.VM != vm && !(former && b.Folder == vm) }
	out.Backups = slices.DeleteFunc(append(out.Backups, list.Backups...), other)
	out.Unusable = slices.DeleteFunc(slices.Clone(list.Unusable), other)
	out.Parents = slices.DeleteFunc(slices.Clone(list.Parents), other)
	if text, _ := json.Marshal(out); len(text) >= api.MaxBody { // about 50,000 backups
		return api.VMBackups{}, api.Errorf(http.StatusBadRequest, "%d backups are too many for one answer: list those of one VM", len(out.Backups))
	}
	return out, nil
}

// listed returns a recent listing that includes a VM's backups, or all for "". Since viewers can
// request it, only one is made at a time. It continues if the request ends, and serves the next.
func (s *Service) listed(ctx context.Context, t target, vm string) (api.VMBackups, error) {
	slow := api.Refusef(http.StatusGatewayTimeout, api.ReasonDestinationFailed, "%s is still being listed; try again", t.URL)
	c, _, ok := s.recent(vm)
	if ok {
		return c.list, c.err
	}
	select {
	case s.listing <- struct{}{}:
	case <-ctx.Done():
		return api.VMBackups{}, slow
	}
	done := make(chan cached, 1)
	go func() {
		defer func() { <-s.listing }()
		c, key, ok := s.recent(vm)
		if !ok {
			c = s.refresh(t, key)
		}
		done <- c
	}()
	select {
	case c := <-done:
		return c.list, c.err
	case <-ctx.Done():
		return api.VMBackups{}, slow
	}
}

// recent looks in the cache. Only the pair's own VMs get their own keys, which bounds its size.
func (s *Service) recent(vm string) (c cached, key string, ok bool) {
	key = s.named(vm).Name
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, k := range []string{key, ""} {
		if c := s.cache[k]; time.Now().Before(c.until) {
			return c, key, true
		}
	}
	return cached{}, key, false
}

func (s *Service) refresh(t target, key string) cached {
	ctx, cancel := context.WithTimeout(s.life, listLimit)
	defer cancel()
	began := time.Now()
	var changes uint64
	s.note(t, func() { changes = s.changes })
	vm := s.named(key)
	list, err := s.read(ctx, t, vm)
	origin, noVolume := s.cfg.Pair.Origin()
	c := cached{err: err, until: time.Now().Add(minAge)}
	s.note(t, func() {
		if err == nil && changes == s.changes { // else it may lack a backup that has just been made
			c.until = time.Now().Add(min(max(4*time.Since(began), minAge), maxAge))
			if noVolume == nil {
				s.learn(origin, vm, list)
			}
		}
		c.list = s.show(origin, list)
		if t.Backup == s.settings {
			s.cache[vm.Name] = c
		}
	})
	return c
}

// show converts a listing, with what only the hosts know: the VMs' present names, and damage that
// isn't marked. origin is empty if it is unknown. The lock must be held.
func (s *Service) show(origin string, list backup.Listing) api.VMBackups {
	names := map[string]string{} // by the backup's ID
	for uuid, name := range s.names {
		for _, b := range backupsOf(schedule.VM{Name: name, UUID: uuid}, origin, list) {
			names[b.ID] = name
		}
	}
	convert := func(list []backup.Backup) (all []api.VMBackup) {
		for _, b := range list {
			b.Name = cmp.Or(names[b.ID], b.Name)
			if id := suspectIn(b, s.core.Suspects()); id != "" && b.Damage == "" {
				b.Damage = "damage was found in backup " + id + ", which isn't marked at the destination"
			}
			shown := b.API()
			if note := []rune(shown.Note); len(note) > maxNote {
				shown.Note = string(note[:maxNote])
			}
			shown.Foreign = origin != "" && b.UUID != "" && b.Origin != origin
			all = append(all, shown)
		}
		slices.SortStableFunc(all, func(a, b api.VMBackup) int { return cmp.Compare(a.VM, b.VM) })
		return all
	}
	return api.VMBackups{Backups: convert(list.Backups), Unusable: convert(list.Unusable), Parents: convert(list.Parents)}
}

// read lists the destination. An empty one gets a test write, as a wrong path also looks empty.
func (s *Service) read(ctx context.Context, t target, vm schedule.VM) (backup.Listing, error) {
	dest, err := s.connect(ctx, t)
	if err != nil {
		return backup.Listing{}, err
	}
	defer dest.Close()
	list, err := listVM(ctx, dest, vm)
	if err == nil && vm.Name == "" && len(list.Backups) == 0 && s.probed.Load() != t.Backup {
		if err = backup.Probe(ctx, dest); err == nil {
			s.probed.Store(t.Backup)
		}
	}
	return list, ofDestination(err)
}

// outdate drops the cached listings that include a VM's backups. The lock must be held.
func (s *Service) outdate(vm string) {
	delete(s.cache, vm)
	delete(s.cache, "")
	s.changes++
}
