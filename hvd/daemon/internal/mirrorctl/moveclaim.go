package mirrorctl

import (
	"context"

	"github.com/duet-ft/duet/ftlink/pair"
	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/daemon/define"
	"github.com/duet-ft/duet/hvd/daemon/internal/admit"
	"github.com/duet-ft/duet/hvd/daemon/internal/partner/link"
	"github.com/duet-ft/duet/hvd/daemon/internal/storage"
	"github.com/duet-ft/duet/hvd/hostcfg"
	"github.com/duet-ft/duet/hvd/volume"
)

// callJoinMove has the partner take its claim for a move to a volume, or release it for nil.
const callJoinMove = "bar for a move"

// thisSession returns a function that reports whether the hosts' present session still lasts.
func (m *mover) thisSession() func() bool {
	since := m.cfg.Link.State().Since
	return func() bool {
		now := m.cfg.Link.State()
		return m.cfg.Link.Partner() == "" || now.Up() && now.Since == since
	}
}

// claim keeps VMs, jobs and changes off the volume, and ends the VMs' processes on this host. The
// claim lapses with the hosts' session, so that a dead host leaves none behind.
func (m *mover) claim(ctx context.Context, a admit.Action, lasts func() bool) (release func(), err error) {
	// The policy must know whether the volume is outdated now.
	if err := m.cfg.Volume.Changed(ctx); err != nil {
		return nil, err
	}
	answer, unclaim := m.cfg.Gate.Claim(ctx, admit.Request{Action: a}, admit.Claim{Condition: admit.Move, Lasts: lasts})
	release = func() {
		// This waits for a reading from before the commit, which would start VMs on the old volume.
		_ = m.cfg.Volume.Changed(context.Background())
		unclaim()
		m.cfg.Volume.Wake()
	}
	if err = answer.Err(); err == nil {
		err = m.cfg.Volume.Changed(ctx)
	}
	if err != nil {
		release()
		return nil, err
	}
	return release, nil
}

// join serves callJoinMove. It fails if this host can't reach the destination.
func (m *mover) join(ctx context.Context, to *hostcfg.Volume) (none struct{}, err error) {
	lasts := m.thisSession() // The caller's session may end during the login.
	m.joining.Lock()
	defer m.joining.Unlock()
	m.leave()
	if to == nil {
		return none, nil
	}
	ctx, cancel := context.WithTimeout(ctx, storage.ProbeLimit)
	defer cancel()
	if err := m.cfg.Storage.Visit(ctx, to, m.cfg.Name, func(volume.Blocks) error { return nil }); err != nil {
		return none, conflictf(api.ReasonInvalid, "host %s can't log in to %s: %v", m.cfg.Name, shown(to), err)
	}
	release, err := m.claim(ctx, admit.JoinMove, lasts)
	if err == nil {
		m.leave = release
	}
	return none, err
}

// claimBoth takes the claim on both hosts, if all VMs are off. idle is volume.Move.Idle.
func (m *mover) claimBoth(ctx context.Context, from *volume.Volume, to *hostcfg.Volume) (idle func(context.Context, *volume.Volume) error, release func(), err error) {
	if err := allStopped(ctx, from); err != nil { // The claim would end the VMs that run.
		return nil, nil, err
	}
	lasts := m.thisSession()
	releaseHere, err := m.claim(ctx, admit.MoveVolume, lasts)
	if err != nil {
		return nil, nil, err
	}
	release = func() {
		ctx, cancel := context.WithTimeout(context.Background(), link.SlowCall)
		defer cancel()
		// If the call fails, the session has ended, and the partner's claim with it.
		_, _ = link.Call[struct{}](ctx, m.cfg.Link, callJoinMove, (*hostcfg.Volume)(nil))
		releaseHere()
	}
	idle = func(ctx context.Context, v *volume.Volume) error {
		if !lasts() {
			return conflictf(api.ReasonPartnerDown, "the hosts have lost contact, so the volume stays where it is: repeat the move")
		}
		return allStopped(ctx, v)
	}
	if m.cfg.Link.Partner() != "" {
		_, err = link.Call[struct{}](ctx, m.cfg.Link, callJoinMove, to)
	}
	if err == nil {
		err = idle(ctx, from)
	}
	if err != nil {
		release()
		return nil, nil, err
	}
	return idle, release, nil
}

// allStopped fails unless all VMs are off. It reads the arbiter blocks, which cover both hosts.
func allStopped(ctx context.Context, v *volume.Volume) error {
	vms, err := v.Definitions(ctx)
	for _, def := range vms {
		switch block, err := define.Block(ctx, v, def); {
		case err != nil:
			return err
		case define.Held(block):
			return conflictf(api.ReasonDisksBusy, "a job is changing the disks of VM %s: wait for its end", def.Name)
		case block.Kind != pair.Free:
			return conflictf(api.ReasonNotStopped, "VM %s isn't off: shut all VMs down first", def.Name)
		}
	}
	return err
}
