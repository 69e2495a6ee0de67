package disks

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/daemon/internal/monitor/status"
	"github.com/duet-ft/duet/hvd/daemon/internal/storage"
	"github.com/duet-ft/duet/hvd/daemon/internal/vms/jobs"
	"github.com/duet-ft/duet/hvd/volume"
)

type diskOf struct{ vm, disk string }

// GrowDisk implements ops.GrowDisk. It doesn't hold the VM, which may run, start or stop meanwhile.
func (s *Jobs) GrowDisk(ctx context.Context, vm, disk string, size api.DiskSize) (api.Disk, error) {
	n := size.SizeBytes
	if !s.cfg.Extents() {
		return s.growInPlace(ctx, vm, disk, n)
	}
	def, err := s.cfg.Volume.Definition(ctx, vm)
	if err != nil {
		return api.Disk{}, err
	}
	if slices.ContainsFunc(def.Disks, func(k volume.DiskDef) bool { return k.Name == disk && k.SizeBytes == n }) {
		return s.disk(ctx, vm, disk)
	}
	draft, goal := s.newDraft(api.JobGrow, vm), volume.Growth{VM: def, Disk: disk, Bytes: n}
	if err := s.canReserve(ctx, draft, goal); err != nil {
		return api.Disk{}, err
	}
	j, err := s.cfg.Jobs.Go(api.JobGrow, vm, disk, func(ctx context.Context, progress func(done, total int64)) (string, error) {
		err := s.build(ctx, draft, goal, progress, func(ctx context.Context, v *volume.Volume, _ volume.Blocks, d volume.Draft) error {
			return v.Commit(ctx, d, goal)
		})
		if err == nil {
			s.cfg.Report.Emit(api.EventDisk, api.ReasonDiskGrown, vm, "disk", disk, "bytes", n)
			s.cfg.Publish(ctx, vm)
		}
		return fmt.Sprintf("disk %s has %d MiB now", disk, n>>20), storage.Refusal(err)
	})
	if err != nil {
		return api.Disk{}, err
	}
	return s.awaitDisk(ctx, j)
}

func (s *Jobs) canReserve(ctx context.Context, d volume.Draft, goal volume.Goal) error {
	v, err := s.cfg.Volume.Volume()
	if err != nil {
		return err
	}
	return storage.Refusal(v.CanReserve(ctx, d, goal))
}

// growInPlace grows a stopped VM's disk within one extent, which is all an older partner supports.
func (s *Jobs) growInPlace(ctx context.Context, vm, disk string, n uint64) (api.Disk, error) {
	d, err := s.changeDisk(ctx, jobs.Spec{Kind: api.JobGrow, VM: vm, Target: disk, Lock: status.Growing}, func(ctx context.Context, h held) error {
		err := h.vol.GrowDisk(ctx, h.def, disk, n, func(ctx context.Context, added *volume.DiskIO) error {
			if err := volume.Zero(ctx, added, h.job.Progress); err != nil {
				return err
			}
			return h.hold.Renew(ctx)
		})
		if err == nil {
			s.cfg.Report.Emit(api.EventDisk, api.ReasonDiskGrown, vm, "disk", disk, "bytes", n)
		} else {
			_ = h.vol.Shed(ctx, h.def) // If this fails, the next growth reuses the space.
		}
		return err
	})
	if e, ok := errors.AsType[*api.Error](err); ok && e.Reason == api.ReasonNotStopped {
		err = api.Refusef(http.StatusConflict, api.ReasonOlderPartner, "%s, or update the other host, whose release can't grow a running VM's disk", e.Line)
	}
	return d, err
}
