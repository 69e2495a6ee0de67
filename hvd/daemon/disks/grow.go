package disks

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/daemon/storage"
	"github.com/duet-ft/duet/hvd/volume"
)

// diskOf names a VM's disk.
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
	j := s.startGrowth(context.WithoutCancel(ctx), draft, goal)
	if err := j.await(ctx, promptly); err != nil {
		return api.Disk{}, storage.Refusal(err)
	}
	return s.disk(ctx, vm, disk)
}

// startGrowth returns once the job runs or was refused. The disk is busy for as long as the job is
// listed as running, so that a client can start the next one when it is idle.
func (s *Jobs) startGrowth(ctx context.Context, d volume.Draft, goal volume.Growth) *job {
	k, j := diskOf{d.VM, goal.Disk}, &job{what: growing, disk: goal.Disk, done: make(chan struct{})}
	running := make(chan struct{})
	go func() {
		defer close(j.done)
		defer s.leaveGrowth(k, j)
		_, j.err = s.cfg.Jobs.Run(ctx, api.JobGrow, d.VM, goal.Disk, func(ctx context.Context, progress func(done, total int64)) (string, error) {
			s.enterGrowth(k, j)
			close(running)
			err := s.grow(ctx, d, goal, func(done, total int64) {
				j.progress(done, total)
				progress(done, total)
			})
			return fmt.Sprintf("disk %s has %d MiB now", goal.Disk, goal.Bytes>>20), storage.Refusal(err)
		})
	}()
	select {
	case <-running:
	case <-j.done:
	}
	return j
}

func (s *Jobs) canReserve(ctx context.Context, d volume.Draft, goal volume.Goal) error {
	v, err := s.cfg.Volume.Volume()
	if err != nil {
		return err
	}
	return storage.Refusal(v.CanReserve(ctx, d, goal))
}

func (s *Jobs) grow(ctx context.Context, d volume.Draft, goal volume.Growth, progress func(done, total int64)) error {
	err := s.build(ctx, d, goal, progress, func(ctx context.Context, v *volume.Volume, _ volume.Blocks, d volume.Draft) error {
		return v.Commit(ctx, d, goal)
	})
	if err == nil {
		s.cfg.Report.Emit(api.EventDisk, api.ReasonDiskGrown, d.VM, "disk", goal.Disk, "bytes", goal.Bytes)
		s.cfg.Publish(ctx, d.VM)
	}
	return err
}

func (s *table) enterGrowth(k diskOf, j *job) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.growsHere[k] = j
}

func (s *table) leaveGrowth(k diskOf, j *job) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.growsHere[k] == j {
		delete(s.growsHere, k)
	}
}

// growInPlace is what an older partner allows: the VM is stopped, and the disk keeps one extent.
func (s *Jobs) growInPlace(ctx context.Context, vm, disk string, n uint64) (api.Disk, error) {
	d, err := s.changeDisk(ctx, vm, disk, growing, func(ctx context.Context, h held) error {
		err := h.vol.GrowDisk(ctx, h.def, disk, n, func(ctx context.Context, added *volume.DiskIO) error {
			if err := volume.Zero(ctx, added, h.job.progress); err != nil {
				return err
			}
			return h.hold.Renew(ctx)
		})
		if err == nil {
			s.cfg.Report.Emit(api.EventDisk, api.ReasonDiskGrown, vm, "disk", disk, "bytes", n)
		} else {
			_ = h.vol.Shed(ctx, h.def) // else the next growth uses that space
		}
		return err
	})
	if e, ok := errors.AsType[*api.Error](err); ok && e.Reason == api.ReasonNotStopped {
		err = api.Refusef(http.StatusConflict, api.ReasonOlderPartner, "%s, or update the other host, whose release can't grow a running VM's disk", e.Line)
	}
	return d, err
}
