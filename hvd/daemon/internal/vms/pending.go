package vms

import (
	"cmp"
	"context"
	"encoding/json"
	"slices"
	"strings"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/daemon/define"
	"github.com/duet-ft/duet/hvd/daemon/internal/storage"
	"github.com/duet-ft/duet/hvd/daemon/ops"
	"github.com/duet-ft/duet/hvd/volume"
	"github.com/duet-ft/duet/hvd/volume/vmfield"
)

// Pending changes are stored beside a VM's definition, where no VM's process looks. Only a user's
// start of a VM that is off applies them, so no recovery can fail or wait for them.

func (s *Definitions) registerPending(t ops.Table) {
	ops.GetNextDefinition.Register(t, s.nextDefinition)
	ops.StageChange.Register(t, s.stageChange)
	ops.WithdrawChanges.Register(t, s.withdraw)
	ops.StageDisk.Register(t, s.stageDisk)
	ops.StageDeletion.Register(t, s.stageDeletion)
}

func (s *Definitions) nextDefinition(ctx context.Context, name string) (json.RawMessage, error) {
	def, err := s.cfg.Volume.Definition(ctx, name)
	if err != nil {
		return nil, err
	}
	return define.Text(def.Next())
}

// stageable returns a VM's definition, unless the partner couldn't read it with pending changes.
func (s *Definitions) stageable(ctx context.Context, name string) (volume.Definition, error) {
	def, err := s.cfg.Volume.Definition(ctx, name)
	if err == nil && def.Pending == nil {
		err = s.readable(volume.Definition{Name: name, Pending: &volume.Pending{}})
	}
	return def, err
}

func (s *Definitions) stageChange(ctx context.Context, name string, patch []byte) (json.RawMessage, error) {
	was, err := s.stageable(ctx, name)
	if err != nil {
		return nil, err
	}
	next, err := define.Merge(was.Next(), patch)
	if err != nil {
		return nil, storage.Refusal(err)
	}
	if len(define.Changes(was.Next(), next)) == 0 {
		return define.Text(next)
	}
	if err := s.admitChange(was, next); err != nil {
		return nil, err
	}
	now, err := s.changePending(ctx, was, func(v *volume.Volume) (volume.Definition, error) {
		return v.Stage(ctx, was, func(next volume.Definition) (volume.Definition, error) { return define.Merge(next, patch) })
	})
	if err != nil {
		return nil, err
	}
	return define.Text(now.Next())
}

func (s *Definitions) stageDisk(ctx context.Context, name, disk string, d api.NewDisk) (api.Job, error) {
	was, err := s.stageable(ctx, name)
	if err != nil {
		return api.Job{}, err
	}
	goal := volume.PendingDisk{VM: was, Disk: volume.DiskDef{Name: disk, SizeBytes: d.SizeBytes, Bus: d.Bus}}
	return s.cfg.Disks.StageDisk(ctx, goal, func(ctx context.Context) { s.PublishDisks(ctx, name) })
}

func (s *Definitions) stageDeletion(ctx context.Context, name, disk string) error {
	was, err := s.stageable(ctx, name)
	if err == nil {
		_, err = s.changePending(ctx, was, func(v *volume.Volume) (volume.Definition, error) { return v.StageDeletion(ctx, was, disk) })
	}
	return err
}

// withdraw takes the paths or words of fields, with commas between them.
func (s *Definitions) withdraw(ctx context.Context, name, fields string) error {
	was, err := s.cfg.Volume.Definition(ctx, name)
	if err != nil {
		return err
	}
	var paths []string
	if fields != "" { // A list of blanks names nothing that is pending, and must not withdraw all.
		for word := range strings.SplitSeq(strings.ToLower(fields), ",") {
			paths = append(paths, vmfield.Find(cmp.Or(strings.TrimSpace(word), " ")).Name)
		}
	}
	_, err = s.changePending(ctx, was, func(v *volume.Volume) (volume.Definition, error) { return v.Withdraw(ctx, was, paths...) })
	return err
}

// changePending updates the volume, reports what has changed, and has both hosts follow.
func (s *Definitions) changePending(ctx context.Context, was volume.Definition, update func(*volume.Volume) (volume.Definition, error)) (now volume.Definition, err error) {
	if err := s.cfg.Volume.Change(ctx, func(v *volume.Volume) (err error) { now, err = update(v); return err }); err != nil {
		return now, err
	}
	if atOnce := define.Told(was, now); atOnce != "" {
		s.cfg.Report.Emit(api.EventCommand, api.ReasonDefinitionChanged, now.Name, "changes", atOnce)
	}
	if list := define.Pending(now); !slices.Equal(list, define.Pending(was)) {
		s.cfg.Report.Emit(api.EventCommand, api.ReasonPendingChanged, now.Name, "changes", cmp.Or(api.PendingText(list), "none"))
	}
	return now, s.publish(ctx, now.Name)
}

// applying is what a start does about pending changes.
type applying struct {
	wanted bool
	note   string // for its outcome
}

// applyPending applies the pending changes of a VM that a user starts. note is for the start's
// outcome. If they can't be applied, as after a host was replaced by a smaller one, they stay
// pending and the VM starts without them.
func (s *Actions) applyPending(ctx context.Context, name string) (applied bool, note string) {
	def, err := s.cfg.Volume.Definition(ctx, name)
	if err != nil || def.Pending == nil {
		return false, ""
	}
	const stayPending = "; its changes stay pending: "
	if !s.cfg.Disks.Stopped(ctx, def) {
		return false, stayPending + "it wasn't off"
	}
	if err = s.admitChange(def, def.Next()); err == nil {
		// The process has the old hardware, and would end with the start that it has just accepted.
		def, err = s.cfg.Disks.ApplyPending(ctx, def, func(ctx context.Context) { _ = s.cfg.Fleet.End(ctx, name) })
	}
	if err != nil {
		return false, stayPending + api.OneLine(err.Error())
	}
	if def.Pending == nil { // Somebody else was faster.
		return true, ""
	}
	changes := api.PendingText(define.Pending(def))
	s.cfg.Report.Emit(api.EventCommand, api.ReasonPendingApplied, name, "changes", changes)
	s.PublishDisks(ctx, name)
	return true, ", with its pending changes: " + changes
}
