package disks

import (
	"cmp"
	"context"
	"errors"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/daemon/internal/monitor/status"
	"github.com/duet-ft/duet/hvd/daemon/internal/vms/jobs"
	"github.com/duet-ft/duet/hvd/volume"
)

// Work returns the known disk work or disk state that keeps a VM from starting, or nil.
func (s *Jobs) Work(def volume.Definition) *api.DiskWork {
	s.mu.Lock()
	defer s.mu.Unlock()
	w := api.DiskWork{}
	for _, k := range def.Disks {
		if k.State != "" {
			w.Disk, w.State = k.Name, k.State
			break
		}
	}
	switch j := s.cfg.Jobs.Holder(def.Name); {
	case j != nil:
		now := j.DiskWork()
		now.State = w.State
		return &now
	case s.held[def.Name]:
		w.Doing = status.Changing
	case w.State == "":
		return nil
	}
	return &w
}

// describe adds the work in progress, or the last error, to a disk.
func (s *Jobs) describe(vm string, disk *api.Disk) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if percent, ok := s.growsThere[diskOf{vm, disk.Name}]; ok {
		disk.Doing, disk.Percent = status.Growing, percent
	}
	for _, j := range s.cfg.Jobs.Running(func(j jobs.Spec) bool { return j.VM == vm && j.Target == disk.Name }) {
		if j.Lock != "" || j.Kind == api.JobGrow {
			disk.Doing, disk.Percent = cmp.Or(j.Lock, status.Growing), j.DiskWork().Percent
		}
	}
	// If the disk is ready, the other host has finished the work since.
	if err := s.failed[diskOf{vm, disk.Name}]; err != nil && disk.State != "ready" {
		disk.Error = api.OneLine(err.Error())
	}
}

// hold records whether another keeper holds a VM.
func (s *Jobs) hold(vm string, yes bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if yes {
		s.held[vm] = true
	} else {
		delete(s.held, vm)
	}
}

const maxFailed = 1024

// noteError sets or clears the error of a job's disk.
func (s *Jobs) noteError(j jobs.Spec, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.failed, diskOf{j.VM, j.Target})
	if err != nil && j.Lock != status.Changing && len(s.failed) < maxFailed && !errors.Is(err, context.Canceled) {
		s.failed[diskOf{j.VM, j.Target}] = err
	}
}

// Cancel ends this host's writes to disks and drafts. With final, no new ones can start.
func (s *Jobs) Cancel(final bool) {
	s.revokeDrafts()
	if !final { // A change is spared, because it is short and may be the caller.
		jobs.Stop(nil, s.cfg.Jobs.Running(func(j jobs.Spec) bool { return j.Lock != "" && j.Lock != status.Changing })...)
		return
	}
	s.mu.Lock()
	s.end()
	s.mu.Unlock()
	s.cfg.Jobs.Close()
	s.wg.Wait()
}

// GiveWay stops the zeroing of a VM's disks, so that the partner can change them.
func (s *Jobs) GiveWay(vm string) error { return s.cfg.Jobs.GiveWay(vm) }
