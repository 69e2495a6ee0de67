package disks

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/duet-ft/duet/ftlink/pair"
	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/daemon/define"
	"github.com/duet-ft/duet/hvd/daemon/internal/monitor/status"
	"github.com/duet-ft/duet/hvd/daemon/internal/vms/jobs"
	"github.com/duet-ft/duet/hvd/iscsi"
	"github.com/duet-ft/duet/hvd/volume"
)

// heldSince is the arbiter block of a held VM, and the time since which it hasn't changed.
type heldSince struct {
	block   pair.Block
	since   time.Time
	drafted bool // its job has a draft, whose removal reports the job
}

// Tender zeroes new disks, and frees the VMs and drafts that a dead host has left. Its zero value
// is ready for use, by one goroutine at a time.
type Tender struct {
	seen  map[string]heldSince // other keepers' holds, by the VM's name
	beats map[string]beatSince // the heartbeats of their drafts, by ID
}

// Tend starts the cleanup and zeroing that the volume's freshly read contents call for.
func (t *Tender) Tend(ctx context.Context, s *Jobs, v *volume.Volume, c volume.Contents) {
	list := c.VMs
	s.readSpool(ctx, v, c.Drafts)
	var others []volume.Draft
	for _, d := range c.Drafts {
		if d.FormerCDOf() != "" {
			s.freeFormerCD(v, d, list)
		} else {
			others = append(others, d)
		}
	}
	t.tendDrafts(ctx, s, v, others)
	for name := range t.seen {
		if !slices.ContainsFunc(list, func(def volume.Definition) bool { return def.Name == name }) {
			delete(t.seen, name)
			s.hold(name, false)
		}
	}
	for _, def := range list {
		if s.cfg.Jobs.Holder(def.Name) != nil {
			continue
		}
		drafted := slices.ContainsFunc(c.Drafts, func(d volume.Draft) bool { return d.VM == def.Name && d.Disk == "" })
		if err := t.freeHeld(ctx, s, v, def, drafted); err != nil {
			s.cfg.Report.LogChange("hold "+def.Name, api.OneLine(err.Error()))
		}
		for _, k := range def.Disks {
			if k.State != volume.DiskNew || noLongerNew(ctx, v, def.Name, k.Name) {
				continue
			}
			_, err := s.begin(ctx, v, jobs.Spec{Kind: api.JobZero, VM: def.Name, Target: k.Name, Lock: status.Zeroing}, s.zeroNew(k.Name))
			if errors.Is(err, iscsi.ErrReservationConflict) {
				err = s.cfg.Volume.Rejoin(ctx) // The next Tend retries.
			}
			if err != nil && !errors.Is(err, define.ErrHeld) && !errors.Is(err, jobs.ErrGaveWay) {
				s.cfg.Report.LogChange("zeroing "+def.Name, fmt.Sprintf("disk %s of VM %s can't be zeroed: %s", k.Name, def.Name, api.OneLine(err.Error())))
			}
			break // A later Tend zeroes the next disk.
		}
	}
}

// noLongerNew reads a disk's state again. Its job may have ended since the definitions were read,
// and a needless second one would clear the error of the first.
func noLongerNew(ctx context.Context, v *volume.Volume, vm, disk string) bool {
	def, err := v.Definition(ctx, vm)
	return err == nil && !slices.ContainsFunc(def.Disks, func(k volume.DiskDef) bool {
		return k.Name == disk && k.State == volume.DiskNew
	})
}

// zeroNew returns the work that makes a new disk ready.
func (s *Jobs) zeroNew(disk string) work {
	return func(ctx context.Context, h held) error {
		for _, k := range h.def.Disks {
			if k.Name == disk && k.State != volume.DiskNew {
				return nil // Another job was faster.
			}
		}
		err := h.vol.Fill(ctx, h.def, disk, volume.DiskNew, func(ctx context.Context, io *volume.DiskIO) error {
			if err := volume.Zero(ctx, io, h.job.Progress); err != nil {
				return err
			}
			return h.hold.Renew(ctx) // This confirms that the hold was never lost.
		})
		if err != nil && errors.Is(context.Cause(ctx), jobs.ErrCancelled) {
			// No host zeroes a partial disk, and no guest gets it.
			ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), releaseLimit)
			defer cancel()
			err = h.vol.Fill(ctx, h.def, disk, volume.DiskPartial, func(context.Context, *volume.DiskIO) error { return context.Canceled })
		}
		switch {
		case err == nil:
			s.cfg.Report.Emit(api.EventDisk, api.ReasonDiskReady, h.def.Name, "disk", disk)
		case !errors.Is(err, context.Canceled):
			s.cfg.Report.LogChange("zeroing "+h.def.Name, fmt.Sprintf("disk %s of VM %s can't be zeroed: %s", disk, h.def.Name, api.OneLine(err.Error())))
		}
		return err
	}
}

// freeHeld releases an abandoned hold. That is one of this host's that has no job, or another
// host's that hasn't changed for StaleAfter. The other host is fenced first.
func (t *Tender) freeHeld(ctx context.Context, s *Jobs, v *volume.Volume, def volume.Definition, drafted bool) error {
	b, err := define.Block(ctx, v, def)
	s.hold(def.Name, err == nil && define.Held(b) && b.Owner != s.cfg.Keeper.ID())
	if err != nil || !define.Held(b) {
		delete(t.seen, def.Name)
		return err
	}
	if b.Owner != s.cfg.Keeper.ID() {
		if last, ok := t.seen[def.Name]; !ok || last.block != b {
			if t.seen == nil {
				t.seen = map[string]heldSince{}
			}
			t.seen[def.Name] = heldSince{b, time.Now(), drafted}
			return nil
		} else if time.Since(last.since) < s.cfg.StaleAfter {
			return nil
		}
		if err := s.cfg.Volume.ShutOut(ctx, b.Owner); err != nil {
			return err
		}
	} else if left, err := s.leftBehind(ctx, v, def, b); !left {
		return err
	}
	h, err := define.TakeOver(ctx, v, s.cfg.Keeper, def, b)
	if err != nil {
		return err
	}
	shed := v.Shed(ctx, def)
	if err := release(ctx, h); err != nil {
		return err
	}
	if !drafted && !t.seen[def.Name].drafted {
		s.cfg.Report.Emit(api.EventDisk, api.ReasonDiskWorkLost, def.Name)
	}
	delete(t.seen, def.Name)
	s.hold(def.Name, false)
	return shed
}

// leftBehind reports whether this host's hold b, which was just read, belongs to no job. A user's
// job may have begun or ended since Tend checked. A job is in the table for longer than it holds
// its VM, so the hold is abandoned if there is no job and the block is still the same afterwards.
func (s *Jobs) leftBehind(ctx context.Context, v *volume.Volume, def volume.Definition, b pair.Block) (bool, error) {
	if s.cfg.Jobs.Holder(def.Name) != nil {
		return false, nil
	}
	now, err := define.Block(ctx, v, def)
	return err == nil && now == b, err
}
