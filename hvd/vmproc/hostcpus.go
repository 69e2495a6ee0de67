package vmproc

import (
	"context"
	"fmt"

	"github.com/duet-ft/duet/ftlink/pair"
	"github.com/duet-ft/duet/hvd/internal/smp"
)

// newPlacedMachine is newMachine on one NUMA node, if the guest fits one. The node goes with the
// memory, so it outlasts changes of role and a state transfer into memory that was kept.
func (p *Process) newPlacedMachine(g *guest, processors *smp.Processors) error {
	if g.made.Memory != nil {
		return p.newMachine(g, processors)
	}
	freed, err := p.warden.Place()
	if err != nil {
		p.complain(fmt.Errorf("the VM isn't kept on one NUMA node: %w", err))
	}
	if err := p.newMachine(g, processors); err != nil {
		freed()
		return err
	}
	g.memory().OnClose(freed)
	return nil
}

// stayAwake holds deep idle states off in the roles in which clients wait for both hosts, or for a
// takeover. The loop calls it, and doesn't wait for the warden.
func (p *Process) stayAwake(role pair.Role) {
	switch role {
	case pair.Standby, pair.Starting, pair.Receiving, pair.Diverged, pair.Alone, pair.Seeding, pair.Stopping:
		if p.allowIdle != nil {
			p.allowIdle()
			p.allowIdle = nil
		}
	default:
		if p.allowIdle != nil {
			return
		}
		ctx, cancel := context.WithCancel(p.life)
		p.allowIdle = cancel
		go func() {
			if err := p.warden.StayAwake(ctx); err != nil && ctx.Err() == nil {
				p.complain(fmt.Errorf("deep idle states aren't held off: %w", err))
			}
		}()
	}
}
