package mirrorctl

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/daemon/internal/admit"
	"github.com/duet-ft/duet/hvd/daemon/internal/storage"
	"github.com/duet-ft/duet/hvd/daemon/internal/supervise"
	"github.com/duet-ft/duet/hvd/internal/mirror"
	"github.com/duet-ft/duet/hvd/internal/signature"
	"github.com/duet-ft/duet/hvd/volume"
)

// AdoptMirror implements ops.AdoptMirror. It only writes settings: to the disks this is a start of
// both hosts, so their headers decide which one is current, as after any power cut.
func (s *Service) AdoptMirror(ctx context.Context, a api.MirrorAdoption) (api.Mirror, error) {
	return s.state(ctx, s.change(ctx, admit.AdoptMirror, func() error {
		list, err := s.LocalDisks(ctx)
		if err != nil {
			return err
		}
		id, err := chooseVolume(list, strings.ToLower(strings.TrimSpace(a.Volume)))
		if err != nil {
			return err
		}
		settings, err := s.prepareWitness(ctx, id, a.Witness, a.EraseWitness)
		if err != nil {
			return err
		}
		s.Follow() // The process of a removed mirror would accept the logins.
		return s.beginMirror(ctx, settings, s.checkAdopted)
	}))
}

// chooseVolume returns the one mirror on the disks whose ID begins with prefix.
func chooseVolume(list []api.LocalDisk, prefix string) (id mirror.ID, err error) {
	var volumes, hosts []string
	for _, disk := range list {
		switch l := disk.Mirror; {
		case disk.Boot:
		case l == nil && disk.Holds == signature.Mirror:
			return id, conflictf(api.ReasonOlderPartner, "host %s has an older release, which can't adopt a mirror: update it first", disk.Host)
		case l != nil && strings.HasPrefix(l.Volume, prefix):
			volumes = append(volumes, l.Volume)
			if !l.Replaced {
				hosts = append(hosts, disk.Host)
			}
		}
	}
	slices.Sort(volumes)
	volumes = slices.Compact(volumes)
	switch {
	case len(volumes) == 0 && prefix != "":
		return id, api.Errorf(http.StatusNotFound, "no disk holds a mirror with the ID %.40q: see duet volume disks", prefix)
	case len(volumes) == 0:
		return id, api.Errorf(http.StatusNotFound, "no disk holds a mirror: see duet volume disks")
	case len(volumes) > 1:
		return id, invalid(fmt.Errorf("the disks hold several mirrors, so give the ID of one (--id): %s", strings.Join(volumes, ", ")))
	case len(hosts) > 1 && len(slices.Compact(hosts)) == 1: // It might use the disk that is behind.
		return id, conflictf(api.ReasonDiskRefused, "host %s has all disks of that mirror: move one to the other host, or take it out", hosts[0])
	}
	return mirror.ParseID(volumes[0])
}

// checkAdopted refuses a mirror whose volume was moved away, or that never had one. The status
// reports other faults. A mirror that waits for a forced start can't be checked.
func (s *Service) checkAdopted(ctx context.Context) error {
	for begun := time.Now(); s.Status(ctx).Leader == ""; {
		if time.Since(begun) > usualWait || !supervise.Sleep(ctx, leastPause) {
			return ctx.Err()
		}
	}
	ctx, cancel := context.WithTimeout(ctx, storage.ProbeLimit)
	defer cancel()
	var unusable error
	_ = s.cfg.Storage.Visit(ctx, s.cfg.Settings().MirrorVolume(), s.cfg.Name, func(b volume.Blocks) error {
		if _, err := volume.Open(ctx, b); errors.Is(err, volume.ErrNotDuet) || errors.Is(err, volume.ErrMoved) {
			unusable = conflictf(api.ReasonInvalid, "nothing is changed, as that mirror has no volume to use: %v", err)
		}
		return nil
	})
	return unusable
}
