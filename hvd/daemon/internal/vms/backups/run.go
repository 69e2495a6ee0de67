package backups

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/backup"
	"github.com/duet-ft/duet/hvd/daemon/internal/vms/backups/schedule"
	"github.com/duet-ft/duet/hvd/daemon/internal/vms/jobs"
)

// surveyPauses is the wait before a survey is repeated, in units of Config.Pause.
const surveyPauses = 30

// Observe takes the status, and the UUIDs of its VMs by name. It doesn't block.
func (s *Service) Observe(now api.Status, uuid func(vm string) string) {
	if len(now.VMs) == 0 && now.Host.Volume != "ok" { // the VMs are unknown
		return
	}
	var vms []schedule.VM
	for _, v := range now.VMs {
		if id := uuid(v.Name); id != "" {
			vms = append(vms, schedule.VM{Name: v.Name, UUID: id, Place: place(now.Host, v)})
		}
	}
	s.followRenames()
	s.mu.Lock()
	defer s.mu.Unlock()
	s.vms, s.observed = vms, true
	s.noticeMoves()
	s.core.Observe(schedule.Moment{Wall: s.cfg.Now().UTC(), Up: time.Since(s.born)}, schedule.Facts{
		Destination: s.settings.URL, Times: s.times, Exclude: s.settings.Exclude, VMs: vms,
		Host: now.Host.Name, Drained: now.Host.Drained || now.Host.ShuttingDown != "",
	})
	for _, wake := range []chan struct{}{s.ask, s.work, s.verify} {
		select {
		case wake <- struct{}{}:
		default:
		}
	}
}

// place returns Off only for a VM that will stay off, since a backup locks a stopped VM's disks.
func place(h api.Host, v api.VMStatus) schedule.Place {
	switch {
	case v.Live:
		return schedule.Here
	case v.Is == api.IsOff, v.Is == api.IsUnbootable, v.Is == api.IsBootLoop, v.Is == api.IsCrashed:
		return schedule.Off
	case v.RunsOn != "" && v.RunsOn == h.Peer:
		return schedule.There
	}
	return schedule.Between
}

// Run executes the schedule until ctx ends.
func (s *Service) Run(ctx context.Context) {
	defer context.AfterFunc(ctx, s.end)()
	each := func(wake chan struct{}, do func(t target)) {
		for {
			select {
			case <-ctx.Done():
				return
			case <-wake:
			}
			if t, err := s.target(); err == nil {
				do(t)
			}
		}
	}
	var asking sync.WaitGroup
	var last saving
	asking.Go(func() {
		each(s.ask, func(t target) {
			s.hear(ctx, t)
			s.save(&last)
		})
	})
	asking.Go(func() { each(s.verify, func(t target) { s.check(ctx, t) }) })
	var first survey
	each(s.work, func(t target) {
		s.survey(ctx, t, &first)
		s.step(ctx, t)
	})
	asking.Wait()
	s.save(&last)
}

func (s *Service) hear(ctx context.Context, t target) {
	report, err := s.cfg.Pair.AskPartner(ctx)
	s.note(t, func() {
		if err != nil {
			s.core.Miss()
			return
		}
		for _, vm := range s.core.Hear(report) {
			s.outdate(vm)
		}
	})
}

// survey is the state of the listing of all VMs. It gives the status each VM's last backup at the
// start, and is repeated while there are suspects, to find them marked or gone.
type survey struct {
	of    target
	done  bool
	again time.Time
}

func (s *Service) survey(ctx context.Context, t target, v *survey) {
	var observed, suspects bool
	s.note(t, func() { observed, suspects = s.observed, len(s.core.Suspects()) > 0 })
	if !observed || v.of == t && (v.done && !suspects || time.Now().Before(v.again)) {
		return
	}
	s.note(t, func() { s.outdate("") }) // a cached listing may be from before the VMs were known
	_, err := s.listed(ctx, t, "")
	*v = survey{t, err == nil, time.Now().Add(surveyPauses * s.cfg.Pause)}
}

func (s *Service) ready(t target) (list []schedule.VM) {
	s.note(t, func() {
		if s.observed {
			list = s.core.Ready()
		}
	})
	return list
}

// step makes the next scheduled backup, if one is due.
func (s *Service) step(ctx context.Context, t target) {
	ready := s.ready(t)
	if len(ready) == 0 {
		return
	}
	running := s.cfg.Pair.Jobs(ctx)
	if ready = slices.DeleteFunc(ready, func(vm schedule.VM) bool { _, is := busy(running, vm.Name); return is }); len(ready) == 0 {
		return
	}
	dest, err := s.connect(ctx, t)
	if err == nil { // otherwise the one failed login counts for all ready VMs
		defer dest.Close()
		ready = ready[:1]
		err = s.attempt(ctx, t, dest, ready[0])
	}
	if err == nil || ctx.Err() != nil { // the host's own restart isn't the backup's fault
		return
	}
	cause := api.OneLine(err.Error())
	s.cfg.Log("scheduled backup", "a scheduled backup has failed: "+cause)
	s.note(t, func() {
		for _, vm := range ready {
			if errors.Is(err, jobs.ErrCancelled) {
				s.core.Cancelled(vm.UUID, cause)
			} else {
				s.core.Failed(vm.UUID, cause)
			}
		}
	})
}

// attempt backs a VM up, unless the destination shows that the partner has done it.
func (s *Service) attempt(ctx context.Context, t target, dest backup.Destination, vm schedule.VM) error {
	origin, err := s.cfg.Pair.Origin()
	if err != nil {
		return err
	}
	list, err := listVM(ctx, dest, vm)
	if err != nil {
		return err
	}
	s.note(t, func() { s.learn(origin, vm, list) })
	if !slices.Contains(s.ready(t), vm) {
		return nil
	}
	_, err = s.cfg.Jobs.Run(ctx, api.JobBackup, vm.Name, "", s.backUp(t, dest, vm, false))
	return err
}
