package disks

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/duet-ft/duet/hvd/daemon/define"
	"github.com/duet-ft/duet/hvd/daemon/internal/monitor/status"
	"github.com/duet-ft/duet/hvd/daemon/internal/storage"
	"github.com/duet-ft/duet/hvd/daemon/internal/vms/jobs"
	"github.com/duet-ft/duet/hvd/internal/stamp"
	"github.com/duet-ft/duet/hvd/volume"
)

// releaseLimit bounds the attempts to release a hold.
const releaseLimit = 15 * time.Second

// held is a job's view of the VM that it holds. Writes to vol fail once the hold has expired.
type held struct {
	def  volume.Definition
	vol  *volume.Volume
	hold *define.Hold
	job  *jobs.Job
}

type work func(ctx context.Context, h held) error

// begin holds a VM, and starts a job that runs do and then releases the VM. It returns the errors
// that occur before do runs.
func (s *Jobs) begin(ctx context.Context, v *volume.Volume, spec jobs.Spec, do work) (*jobs.Job, error) {
	j, err := s.cfg.Jobs.Lock(ctx, spec)
	if err != nil {
		return nil, err
	}
	s.noteError(spec, nil)
	h, vm, disk := held{job: j}, spec.VM, spec.Target
	err = func() (err error) {
		if h.def, err = v.Definition(ctx, vm); err != nil {
			return err
		}
		// A change or a copy may create its disk.
		if disk != "" && spec.Lock != status.Changing && spec.Lock != status.Copying {
			if _, err = v.Extents(ctx, vm, disk); err != nil {
				return err
			}
		}
		if h.hold, err = define.Take(ctx, v, s.cfg.Keeper, h.def); err != nil {
			return err
		}
		if err = s.settle(ctx, h.def); err != nil {
			return err
		}
		// Somebody may have changed the definition before the VM was held.
		if h.def, err = v.Definition(ctx, vm); err == nil {
			h.vol, err = h.hold.Guard(ctx, v)
		}
		return err
	}()
	if err != nil {
		if h.hold != nil {
			err = errors.Join(err, release(ctx, h.hold))
		}
		if !errors.Is(err, define.ErrHeld) { // That error would outlast the other host's job.
			s.noteError(spec, err)
		}
		j.End("", err)
		return nil, err
	}
	go func() {
		j.Do(func(ctx context.Context, _ func(done, total int64)) (string, error) {
			err := h.hold.Keep(ctx, func(ctx context.Context) error {
				if spec.Lock != status.Reading && spec.Lock != status.Exporting {
					defer s.stamp(ctx, h)
				}
				return do(ctx, h)
			})
			if e := release(ctx, h.hold); e != nil && err == nil && !errors.Is(e, define.ErrLost) {
				s.cfg.Report.Log(fmt.Sprintf("VM %s: its hold couldn't be given back: %v", vm, e))
			}
			if err != nil && errors.Is(context.Cause(ctx), jobs.ErrCancelled) {
				err = fmt.Errorf("%s disk %s of VM %s: %w", spec.Lock, disk, vm, jobs.ErrCancelled)
			}
			s.noteError(spec, err)
			return fmt.Sprintf("finished %s disk %s", spec.Lock, disk), storage.Refusal(err)
		})
		s.cfg.Volume.Wake()
	}()
	return j, nil
}

// stamp marks the volume's earlier states as outdated, after a job that may have changed disks.
func (s *Jobs) stamp(ctx context.Context, h held) {
	err := stamp.Advance(ctx, h.vol, h.def.Slot, rand.Uint64(), time.Now)
	if err != nil && ctx.Err() == nil { // Without a stamp, only samples detect an earlier state.
		s.cfg.Report.Log(fmt.Sprintf("VM %s: its change couldn't be stamped: %v", h.def.Name, err))
	}
}

// release releases a hold, even if its job was cancelled.
func release(ctx context.Context, hold *define.Hold) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), releaseLimit)
	defer cancel()
	return hold.Release(ctx)
}

// settle keeps a guest's old writes from landing on a stopped VM's disks. A host that froze or lost
// the volume when the VM was stopped may still have writes in flight. They may also come from a
// deleted VM, whose slot and blocks this one has now.
func (s *Jobs) settle(ctx context.Context, def volume.Definition) error {
	if s.cfg.Halted(ctx, def.Name) {
		return nil
	}
	if err := s.cfg.Volume.ShutOutVM(ctx, def.Slot); err != nil {
		return fmt.Errorf("VM %s: old writes of its guest can't be kept from its disks: %w", def.Name, err)
	}
	return nil
}

// beginFor is begin for a user's change, which cancels the partner's zeroing.
func (s *Jobs) beginFor(ctx context.Context, v *volume.Volume, spec jobs.Spec, do work) (j *jobs.Job, err error) {
	err = s.hasWay(ctx, spec.VM, func() (err error) {
		j, err = s.begin(ctx, v, spec, do)
		return err
	})
	return j, err
}

// hasWay calls do. If the partner holds the VM only to zero disks, it stops that and retries.
func (s *Jobs) hasWay(ctx context.Context, vm string, do func() error) error {
	err := do()
	if !errors.Is(err, define.ErrHeld) || !s.cfg.Partner.GiveWay(ctx, vm) {
		return err
	}
	return do()
}

// start calls beginFor, and retries once if this host was fenced meanwhile.
func (s *Jobs) start(ctx context.Context, spec jobs.Spec, do work) (*jobs.Job, error) {
	var j *jobs.Job
	err := s.cfg.Volume.Change(ctx, func(v *volume.Volume) (err error) {
		j, err = s.beginFor(ctx, v, spec, do)
		return err
	})
	return j, err
}

// run starts a job and waits for it. The job is cancelled when ctx ends.
func (s *Jobs) run(ctx context.Context, spec jobs.Spec, do work) error {
	j, err := s.start(ctx, spec, do)
	if err != nil {
		return err
	}
	return storage.Refusal(j.Wait(ctx))
}

// WhileStopped holds a VM, so that no host starts it, and changes it.
func (s *Jobs) WhileStopped(ctx context.Context, vm string, change func(ctx context.Context, v *volume.Volume) error) error {
	return s.run(ctx, jobs.Spec{VM: vm, Lock: status.Changing}, func(ctx context.Context, h held) error { return change(ctx, h.vol) })
}

// DeleteVM removes a stopped VM, with its disks and snapshots. It fences the guest's old writes
// first, since a draft may reuse the space.
func (s *Jobs) DeleteVM(ctx context.Context, vm string) error {
	j, err := s.cfg.Jobs.Lock(ctx, jobs.Spec{VM: vm, Lock: status.Changing})
	if err != nil {
		return err
	}
	defer j.End("", nil)
	return s.cfg.Volume.Change(ctx, func(v *volume.Volume) error {
		return s.hasWay(ctx, vm, func() error { return define.DeleteAfter(ctx, v, s.cfg.Keeper, vm, s.settle) })
	})
}

func (s *Jobs) RenameVM(ctx context.Context, vm, name string) error {
	// Without a job under the new name, a Tender would take the hold for one that a crash has left.
	alias, err := s.cfg.Jobs.Lock(ctx, jobs.Spec{VM: name, Lock: status.Changing})
	if err != nil {
		return err
	}
	defer alias.End("", nil)
	return s.run(ctx, jobs.Spec{VM: vm, Lock: status.Changing}, func(ctx context.Context, h held) error {
		return h.vol.Rename(ctx, vm, h.def.UUID, name)
	})
}
