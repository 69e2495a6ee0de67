package jobs

import (
	"context"
	"slices"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/daemon/internal/admit"
)

// copiers are the kinds of job that have buffers for VMs' data. Zeroing and growing have none, and
// a move runs while all VMs are off.
var copiers = []string{
	api.JobBackup, api.JobVerify, api.JobRestore, api.JobSnapshot, api.JobRollback, api.JobClone,
	api.JobImport, api.JobExport, api.JobCopy,
}

// WatchMemory has jobs admitted by the memory that read returns. It must be called before the
// first job, and read must not use the table.
func (t *Table) WatchMemory(read func() admit.Memory) {
	t.gate.Watch(func(_ context.Context, _ string, f admit.Facts) {
		f.Memory(read(), int(t.copying.Load()))
	}, admit.LowMemory, admit.MemoryJobs)
}

// TakeMemory admits work that copies data and isn't a job of this host.
func (t *Table) TakeMemory(ctx context.Context) (release func(), err error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.takeMemory(ctx)
}

// takeMemory needs the lock, so that two jobs aren't granted the same memory.
func (t *Table) takeMemory(ctx context.Context) (release func(), err error) {
	if err := t.gate.Check(ctx, admit.CopyData); err != nil {
		return nil, err
	}
	t.copying.Add(1)
	return func() { t.copying.Add(-1) }, nil
}

// memoryFor is takeMemory for a job. A step of another job has the memory of that one.
func (t *Table) memoryFor(ctx context.Context, s Spec) (release func(), err error) {
	if !slices.Contains(copiers, s.Kind) || ctx.Value(jobKey{}) != nil {
		return func() {}, nil
	}
	return t.takeMemory(ctx)
}
