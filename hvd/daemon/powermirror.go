package daemon

import (
	"context"
	"errors"
	"time"

	"github.com/duet-ft/duet/hvd/api"
)

// leaveLimit bounds the handover of the mirror before the host powers off.
const leaveLimit = 15 * time.Second

// leaveMirror is the last step of a shutdown, and reports whether the host may power off. If both
// hosts go, the mirror is parked: both disks stay paired, and need no resync.
func (p *power) leaveMirror(ctx context.Context) bool {
	if p.d.config().Mirror == nil {
		return true
	}
	session := p.d.link.State()
	p.mu.Lock()
	own, partner := p.machine.State, p.recent(session)
	p.mu.Unlock()
	if p.parked.Load() || own.Parked && partner != nil && partner.Going() && partner.Parked && len(partner.Guests) == 0 {
		p.parkMirror(ctx, true)
		return true
	}
	ctx, cancel := context.WithTimeout(ctx, leaveLimit)
	defer cancel()
	err := p.d.LeaveMirror(ctx)
	if err == nil {
		return true
	}
	p.d.report.LogChange("leave", api.OneLine(err.Error()))
	if refusal, ok := errors.AsType[*api.Error](err); ok && refusal.Reason == api.ReasonOnlyCopy {
		return own.TakesVolume // else the next step calls the shutdown off, or has the VMs stopped
	}
	return own.Pair || own.Force || own.Battery
}

// parkMirror keeps the mirror from taking the partner's end for a failure, or ends that.
func (p *power) parkMirror(ctx context.Context, on bool) {
	if p.d.config().Mirror == nil || p.parked.Load() == on {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, mirrorLimit)
	defer cancel()
	if p.d.mirror().Park(ctx, on) == nil { // a mirror that isn't parked needs a resync, no more
		p.parked.Store(on)
	}
}
