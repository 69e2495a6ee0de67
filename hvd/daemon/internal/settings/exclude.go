package settings

import (
	"context"
	"strings"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/daemon/internal/admit"
	"github.com/duet-ft/duet/hvd/daemon/internal/settings/hostset"
	"github.com/duet-ft/duet/hvd/daemon/internal/supervise"
	"github.com/duet-ft/duet/hvd/volume"
)

// Renaming runs the rename of a VM, and has backup.exclude follow it on both hosts. If that fails,
// or this host dies first, keepExclusions does it.
func (s *Service) Renaming(ctx context.Context, rename func() error) error {
	s.following.RLock()
	defer s.following.RUnlock()
	s.followRenames(ctx, false)
	defer s.followRenames(ctx, true)
	return rename()
}

// keepExclusions has backup.exclude follow the renames that this host hasn't made itself.
func (s *Service) keepExclusions(ctx context.Context) {
	for supervise.Sleep(ctx, s.cfg.Poll) {
		names := namesOf(s.cfg.Definitions())
		if s.cfg.Volume.Known() != nil || locked(s.store, func(st *hostset.Store) bool { return st.Follows(names) }) {
			continue
		}
		if s.following.TryLock() {
			s.followRenames(ctx, s.shareNow(ctx) == "") // The partner may have newer settings.
			s.following.Unlock()
		}
	}
}

// followRenames reads the names from the volume, since they must not be older than the setting.
func (s *Service) followRenames(ctx context.Context, share bool) {
	version := locked(s.store, (*hostset.Store).ExcludeVersion)
	v, err := s.cfg.Volume.Volume()
	if err != nil {
		return
	}
	all, err := v.Definitions(ctx)
	if err != nil {
		return
	}
	var changed hostset.Values
	names, facts := namesOf(all), s.facts()
	err = locked(s.store, func(st *hostset.Store) (err error) {
		if st.ExcludeVersion() != version || st.Follows(names) || s.cfg.Gate.Check(ctx, admit.ChangeSettings) != nil {
			return nil
		}
		changed, err = st.FollowRenames(names, share, facts)
		s.changed(changed)
		return err
	})
	if err != nil {
		s.cfg.Report.LogChange("exclusions", "backup.exclude can't follow the VMs' names: "+api.OneLine(err.Error()))
	}
	if share && len(changed) > 0 {
		s.shareNow(ctx)
	}
}

func namesOf(all []volume.Definition) hostset.Names {
	names := hostset.Names{}
	for _, def := range all {
		names[strings.ToLower(def.UUID)] = def.Name
	}
	return names
}
