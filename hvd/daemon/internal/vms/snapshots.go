package vms

import (
	"context"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/daemon/internal/partner/link"
	"github.com/duet-ft/duet/hvd/daemon/internal/vms/disks"
	"github.com/duet-ft/duet/hvd/daemon/ops"
	"github.com/duet-ft/duet/hvd/volume"
)

// callStopReading has the partner release a stopped VM that it backs up, because a user starts it.
const callStopReading = "stop reading"

// RegisterSnapshots adds the operations on snapshots and clones.
func (s *Actions) RegisterSnapshots(t ops.Table) *disks.Snapshots {
	link.Serve(s.cfg.Link, callStopReading, func(_ context.Context, vm string) (struct{}, error) {
		s.cfg.Disks.StopReading(vm)
		return struct{}{}, nil
	})
	snapshots := &disks.Snapshots{Disks: s.cfg.Disks, Read: s.ReadVMToVolume, Admit: s.Admit}
	snapshots.KeepsGaps = func() bool { return s.cfg.Partner().Definitions >= volume.NewestVersion }
	snapshots.Register(t)
	return snapshots
}

// StopPartnerReading implements that field of disks.Config. It needs no answer, as the VM's arbiter
// block shows whether the VM is free.
func (s *Definitions) StopPartnerReading(ctx context.Context, vm string) {
	_, _ = link.Call[struct{}](ctx, s.cfg.Link, callStopReading, vm)
}

// PublishDisks has both hosts follow a change of a VM's disks now. A host that misses it does so
// when it next reads the volume.
func (s *Definitions) PublishDisks(ctx context.Context, vm string) {
	s.cfg.Link.Reread(ctx, vm) // A secondary should learn of a growth before the guest does.
	_ = s.Reread(ctx, vm)
}

// Halted reports whether both hosts are known to have halted their replicas of a VM.
func (s *Definitions) Halted(ctx context.Context, vm string) bool {
	return s.cfg.Fleet.State(ctx, vm).Here() == api.HereNothing && s.cfg.Link.Halted(vm)
}
