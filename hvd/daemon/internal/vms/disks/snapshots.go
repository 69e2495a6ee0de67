package disks

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/backup/stream"
	"github.com/duet-ft/duet/hvd/daemon/internal/storage"
	"github.com/duet-ft/duet/hvd/daemon/ops"
	"github.com/duet-ft/duet/hvd/volume"
)

// Snapshots copies whole VMs onto the volume.
type Snapshots struct {
	Disks *Jobs
	// Read returns a VM as it is now, wherever it runs.
	Read func(ctx context.Context, vm string, r api.StreamRequest) (stream.Source, error)
	// Admit fails if the pair can't run a VM beside the others.
	Admit func(volume.Definition) error
	// KeepsGaps reports whether both hosts can read a snapshot that has gaps.
	KeepsGaps func() bool
	// BackupHeader returns the header of the backup that a restore would take.
	BackupHeader func(context.Context, api.RestoreRequest) (*stream.Header, error)
}

// tidy returns a snapshot's name as it is stored.
func tidy(name string) string { return strings.ToLower(strings.TrimSpace(name)) }

func (s *Snapshots) find(ctx context.Context, vm string) (*volume.Volume, volume.Definition, error) {
	v, err := s.Disks.cfg.Volume.Volume()
	if err != nil {
		return nil, volume.Definition{}, err
	}
	def, err := v.Definition(ctx, vm)
	return v, def, storage.Refusal(err)
}

// List implements ops.ListSnapshots.
func (s *Snapshots) List(ctx context.Context, vm string) (list []api.Snapshot, err error) {
	v, def, err := s.find(ctx, vm)
	if err != nil {
		return nil, err
	}
	all, err := v.Snapshots(ctx, def)
	for _, x := range all {
		one := api.Snapshot{
			VM: vm, Name: x.Name, Time: x.Time, Consistency: x.Consistency, Note: x.Note, DiskBytes: diskBytes(x.Definition),
		}
		if len(x.Gaps) > 0 {
			one.Gaps = &x.Gaps
		}
		list = append(list, one)
	}
	return list, storage.Refusal(err)
}

func diskBytes(def volume.Definition) (n int64) {
	for _, k := range def.Disks {
		n += int64(k.SizeBytes)
	}
	return n
}

// Take implements ops.TakeSnapshot.
func (s *Snapshots) Take(ctx context.Context, vm string, r api.SnapshotRequest) (api.Job, error) {
	c, err := s.ofVM(ctx, api.JobSnapshot, vm)
	if err != nil {
		return api.Job{}, err
	}
	name := cmp.Or(tidy(r.Name), time.Now().UTC().Format("20060102-150405"))
	c.goal.Snapshot, c.read.SkipUnreadable = &volume.Snapshot{Name: name}, r.SkipUnreadable
	return s.start(ctx, c, vm, name)
}

// Delete implements ops.DeleteSnapshot.
func (s *Snapshots) Delete(ctx context.Context, vm, snapshot string) error {
	v, def, err := s.find(ctx, vm)
	if err != nil {
		return err
	}
	d, name := s.Disks.newDraft("", vm), tidy(snapshot)
	w := s.Disks.enterDraft(d.ID)
	if w == nil {
		return errEnding
	}
	defer s.Disks.leaveDraft(d.ID)
	if d, err = v.DeleteSnapshot(ctx, def, name, d); err != nil {
		return storage.Refusal(err)
	}
	s.Disks.cfg.Report.Emit(api.EventDisk, api.ReasonSnapshotDeleted, vm, "snapshot", name)
	s.Disks.dropOwn(ctx, v, w, d)
	return nil
}

// RollBack implements ops.RollBack.
func (s *Snapshots) RollBack(ctx context.Context, vm, snapshot string) (api.Job, error) {
	c, err := s.ofRollback(ctx, vm, snapshot)
	if err != nil {
		return api.Job{}, err
	}
	return s.start(ctx, c, vm, tidy(snapshot))
}

func (s *Snapshots) ofRollback(ctx context.Context, vm, snapshot string) (*copyJob, error) {
	c, err := s.ofSnapshot(ctx, api.JobRollback, vm, snapshot, 0) // no limit, as the VM is down
	if err == nil {
		c.goal.Replaces = c.goal.Definition.UUID
	}
	return c, err
}

// Clone implements ops.CloneVM.
func (s *Snapshots) Clone(ctx context.Context, vm string, r api.CloneRequest) (api.Job, error) {
	c, err := s.ofClone(ctx, vm, r)
	if err != nil {
		return api.Job{}, err
	}
	return s.start(ctx, c, vm, c.goal.Definition.Name)
}

func (s *Snapshots) ofClone(ctx context.Context, vm string, r api.CloneRequest) (c *copyJob, err error) {
	if tidy(r.Snapshot) == "" {
		c, err = s.ofVM(ctx, api.JobClone, vm)
	} else {
		c, err = s.ofSnapshot(ctx, api.JobClone, vm, r.Snapshot, api.DefaultRate)
	}
	if err != nil {
		return nil, err
	}
	c.read.SkipUnreadable = r.SkipUnreadable
	c.goal.Clone, c.goal.Definition.Name = true, strings.TrimSpace(r.Name)
	c.memory, c.goal.Definition.MemoryMiB = r.MemoryMiB, cmp.Or(r.MemoryMiB, c.goal.Definition.MemoryMiB)
	if c.disconnect = r.Disconnected; c.disconnect {
		c.goal.Definition = c.goal.Definition.WithLinks(false)
	}
	return c, nil
}

// Receive implements ops.WriteVM.
func (s *Snapshots) Receive(ctx context.Context, name string, replace bool, from stream.Source) (api.Job, error) {
	c, err := s.ofStream(ctx, name, replace, from)
	if err != nil {
		return api.Job{}, err
	}
	return s.Disks.cfg.Jobs.Run(ctx, api.JobRestore, name, "", c.run)
}

// Restore is Receive as a part of the caller's job. It doesn't close the source.
func (s *Snapshots) Restore(ctx context.Context, name string, replace bool, from stream.Source, progress func(done, total int64)) (text string, err error) {
	c, err := s.ofStream(ctx, name, replace, from)
	if err != nil {
		return "", err
	}
	return c.run(ctx, progress)
}

// CanRestore fails if a VM of that name is in the way of a restore.
func (s *Snapshots) CanRestore(ctx context.Context, name string, replace bool) error {
	_, err := s.replaced(ctx, name, replace)
	return err
}

// replaced returns the VM that a restore replaces, or the zero value if there is none.
func (s *Snapshots) replaced(ctx context.Context, name string, replace bool) (volume.Definition, error) {
	v, def, err := s.find(ctx, name)
	switch {
	case hasReason(err, api.ReasonNotFound):
		return volume.Definition{}, nil
	case err != nil:
		return def, err
	case !replace:
		return def, api.Refusef(http.StatusConflict, api.ReasonExists, "there is a VM %s already: restore under another name, or replace it", name)
	}
	return def, cmp.Or(storage.Refusal(def.MayLose("")), stopped(ctx, v, def))
}

func (s *Snapshots) start(ctx context.Context, c *copyJob, vm, target string) (api.Job, error) {
	if err := c.check(ctx); err != nil {
		return api.Job{}, err
	}
	return s.Disks.cfg.Jobs.Start(c.kind, vm, target, c.run)
}

// ofVM returns a job that copies a VM as it is once the space is ready.
func (s *Snapshots) ofVM(ctx context.Context, kind, vm string) (*copyJob, error) {
	_, def, err := s.find(ctx, vm)
	if err == nil {
		err = storage.Refusal(def.Ready())
	}
	open := func(ctx context.Context, r api.StreamRequest) (stream.Source, error) { return s.Read(ctx, vm, r) }
	read := api.StreamRequest{Rate: api.DefaultRate, AllDisks: true}
	return &copyJob{Snapshots: s, kind: kind, vm: vm, goal: volume.Copy{Definition: def}, open: open, read: read}, err
}

func (s *Snapshots) ofSnapshot(ctx context.Context, kind, vm, name string, rate int) (*copyJob, error) {
	v, def, err := s.find(ctx, vm)
	if err != nil {
		return nil, err
	}
	x, err := v.Snapshot(ctx, def, tidy(name))
	open := func(ctx context.Context, r api.StreamRequest) (stream.Source, error) {
		disks, extras, err := x.Open(v.Blocks())
		if err != nil {
			return nil, err
		}
		head := stream.Header{Time: x.Time, Consistency: x.Consistency, Note: x.Note, Gaps: x.Gaps}
		return viewOf(ctx, head, x.Definition, disks, extras, r, nil)
	}
	goal, read := volume.Copy{Definition: x.Definition, From: x.ID}, api.StreamRequest{Rate: rate, AllDisks: true}
	return &copyJob{Snapshots: s, kind: kind, vm: vm, goal: goal, open: open, read: read}, storage.Refusal(err)
}

func (s *Snapshots) ofStream(ctx context.Context, name string, replace bool, from stream.Source) (*copyJob, error) {
	if from.Header().Since != "" {
		return nil, api.Errorf(http.StatusBadRequest, "the stream has only the changes since an earlier one; a restore needs a whole one")
	}
	goal, err := s.restoreGoal(ctx, name, replace, from.Header())
	if err != nil {
		return nil, err
	}
	open := func(context.Context, api.StreamRequest) (stream.Source, error) { return borrowed{from}, nil }
	c := &copyJob{Snapshots: s, kind: api.JobRestore, vm: name, goal: goal, open: open}
	return c, c.check(ctx)
}

func (s *Snapshots) restoreGoal(ctx context.Context, name string, replace bool, h *stream.Header) (volume.Copy, error) {
	def, lacking, err := definitionOf(h, name)
	if err != nil {
		return volume.Copy{}, storage.Refusal(err)
	}
	old, err := s.replaced(ctx, name, replace)
	return volume.Copy{Definition: def, Lacking: lacking, Replaces: old.UUID}, err
}

// borrowed is a source that its owner closes.
type borrowed struct{ stream.Source }

func (borrowed) Close() error { return nil }

// definitionOf parses the untrusted definition in a stream's header, and gives the VM a name.
// lacking are its disks that the stream leaves out. The header's own list of them won't do, since
// the duet command of 0.3.0 doesn't store that.
func definitionOf(h *stream.Header, name string) (def volume.Definition, lacking []string, err error) {
	def, err = volume.ParseDefinition(h.Definition)
	if err != nil {
		return def, nil, fmt.Errorf("VM %.40q of the stream: %w", h.VM, err)
	}
	defined, byName := def.Disks, map[string]volume.DiskDef{}
	for _, k := range defined {
		byName[k.Name] = k
	}
	def.Name, def.UUID, def.Disks = name, h.UUID, nil
	for _, k := range h.Disks {
		disk := byName[k.Name]
		disk.Name, disk.SizeBytes, disk.State = k.Name, k.Size, ""
		def.Disks = append(def.Disks, disk)
	}
	for i, k := range defined {
		sent := slices.ContainsFunc(h.Disks, func(d stream.Disk) bool { return d.Name == k.Name })
		if !sent && slices.Contains(def.NoBackup, k.Name) {
			def.Disks, lacking = slices.Insert(def.Disks, min(i, len(def.Disks)), k), append(lacking, k.Name)
		}
	}
	return def, lacking, nil
}

func (s *Snapshots) Register(t ops.Table) {
	ops.ListSnapshots.Register(t, s.List)
	ops.TakeSnapshot.Register(t, s.Take)
	ops.DeleteSnapshot.Register(t, s.Delete)
	ops.RollBack.Register(t, s.RollBack)
	ops.CloneVM.Register(t, s.Clone)
	ops.PreviewCopy.Register(t, s.Preview)
	ops.WriteVM.Register(t, s.Receive)
}
