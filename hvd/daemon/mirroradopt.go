package daemon

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/daemon/internal/supervise"
	"github.com/duet-ft/duet/hvd/internal/mirror"
	"github.com/duet-ft/duet/hvd/internal/signature"
	"github.com/duet-ft/duet/hvd/volume"
)

// AdoptMirror implements ops.AdoptMirror. It only writes settings: to the disks this is a start of
// both hosts, so their headers decide which one is current, as after any power cut.
func (d *configurer) AdoptMirror(ctx context.Context, a api.MirrorAdoption) (api.Mirror, error) {
	err := d.alone(func() error {
		id, err := d.planAdoption(ctx, a.Volume)
		if err != nil {
			return err
		}
		settings, err := d.prepareWitness(ctx, id, a.Witness, a.EraseWitness)
		if err != nil {
			return err
		}
		d.mirrorProcess.follow(d.core) // that of a mirror which was just removed would take the logins
		return d.beginMirror(ctx, settings, d.checkAdopted)
	})
	if err != nil {
		return api.Mirror{}, err
	}
	return d.onMirror(ctx, func() error { return nil })
}

// planAdoption also serves a host without a partner, whose disk may be all that is left of a pair.
func (d *configurer) planAdoption(ctx context.Context, prefix string) (id mirror.ID, err error) {
	if d.config().Mirror != nil {
		return id, conflictf(api.ReasonExists, "host %s has a mirror already: duet host set mirror= gives it up, and erases nothing", d.name)
	}
	if d.link.Partner() != "" {
		err = d.mayCreate()
	}
	if err != nil {
		return id, err
	}
	list, err := d.LocalDisks(ctx)
	if err != nil {
		return id, err
	}
	return chooseVolume(list, strings.ToLower(strings.TrimSpace(prefix)))
}

// chooseVolume returns the one mirror on the disks whose ID begins with prefix.
func chooseVolume(list []api.LocalDisk, prefix string) (id mirror.ID, err error) {
	var volumes, hosts []string
	for _, disk := range list {
		switch l := disk.Mirror; {
		case disk.Boot:
		case l == nil && disk.Holds == signature.Mirror:
			return id, olderPartner(disk.Host, "adopt a mirror")
		case l != nil && strings.HasPrefix(l.Volume, prefix):
			if volumes = append(volumes, l.Volume); !l.Replaced {
				hosts = append(hosts, disk.Host)
			}
		}
	}
	slices.Sort(volumes)
	switch volumes = slices.Compact(volumes); {
	case len(volumes) == 0 && prefix != "":
		return id, api.Errorf(http.StatusNotFound, "no disk holds a mirror with the ID %.40q: see duet volume disks", prefix)
	case len(volumes) == 0:
		return id, api.Errorf(http.StatusNotFound, "no disk holds a mirror: see duet volume disks")
	case len(volumes) > 1:
		return id, invalid(fmt.Errorf("the disks hold several mirrors, so give the ID of one (--id): %s", strings.Join(volumes, ", ")))
	case len(hosts) > 1 && len(slices.Compact(hosts)) == 1: // it would use the newer disk, which may be behind
		return id, conflictf(api.ReasonDiskRefused, "host %s has all disks of that mirror: move one to the other host, or take it out", hosts[0])
	}
	return mirror.ParseID(volumes[0])
}

// checkAdopted refuses a mirror that serves no volume: one that was moved away, or never used. One
// that waits for a forced start can't be checked.
func (d *configurer) checkAdopted(ctx context.Context) error {
	for begun := time.Now(); d.mirrorStatus(ctx).Leader == ""; {
		if time.Since(begun) > usualWait || !supervise.Sleep(ctx, leastPause) {
			return ctx.Err()
		}
	}
	ctx, cancel := context.WithTimeout(ctx, probeLimit)
	defer cancel()
	var unusable error
	_ = d.visit(ctx, d.config().MirrorVolume(), d.name, func(b volume.Blocks) error { // the status reports other faults
		if _, err := volume.Open(ctx, b); errors.Is(err, volume.ErrNotDuet) || errors.Is(err, volume.ErrMoved) {
			unusable = conflictf(api.ReasonInvalid, "nothing is changed, as that mirror has no volume to use: %v", err)
		}
		return nil
	})
	return unusable
}
