package vmproc

import (
	"context"
	"errors"
	"fmt"

	"github.com/duet-ft/duet/ftlink/wire"
	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/driver"
	"github.com/duet-ft/duet/hvd/machine"
	"github.com/duet-ft/duet/hvd/vm"
)

// tellDiverged sends the primary what differs, before the protocol drops this copy, and the exits that it made since both were known to be
// equal. Only the primary can say which of them is the first that differs.
func (g *guest) tellDiverged(err error) {
	d, exits := g.Diverged(err)
	if d == nil {
		return
	}
	report := wire.Divergence{Kind: d.Kind, Position: d.Position, Detail: d.Detail}
	for _, x := range exits {
		report.Exits = append(report.Exits, wire.Exit(x))
	}
	f, err := wire.Control{Divergence: &report}.Frame()
	if err != nil {
		g.p.say(fmt.Sprintf("the report of %d exits is too long to be sent", len(exits)))
		return
	}
	_ = g.follower.Stream().Send(f) // a stream that broke shows elsewhere
}

// Diverged implements driver.Host: it notes what the secondary reports, with the first exit that
// differs.
func (p guests) Diverged(from driver.Stream, r wire.Divergence) {
	g := p.guest()
	if g == nil || !g.rim.live.Load() {
		return
	}
	if g.miscounted(from.Peer().Host, r) {
		return
	}
	// Not here: the engine may wait for the loop, which may wait for this
	// stream.
	go func() {
		d := api.Divergence{Kind: plain(r.Kind), Position: r.Position, Detail: plain(r.Detail)}
		ctx, cancel := context.WithTimeout(g.ctx, arbiterTimeout)
		defer cancel()
		err := g.Do(ctx, func(m *machine.Machine) error {
			var exits []machine.Crumb
			for _, x := range r.Exits {
				exits = append(exits, machine.Crumb(x))
			}
			if here, there, ok := m.FirstDifference(exits); ok {
				d.Exit, d.Here, d.There = there.Position, here.String(), there.String()
				if here == (machine.Crumb{}) {
					d.Here = "none"
				}
			}
			return nil
		})
		if !errors.Is(err, vm.ErrNotLockstep) { // checkpoints have no exits to compare
			p.complain(err)
		}
		p.noteDivergence(from.Peer().Host, d)
	}()
}

func (p *Process) noteDivergence(host string, d api.Divergence) {
	exit := "" // the first that differs, if that is known
	if d.Exit != 0 {
		exit = fmt.Sprint(d.Exit)
	}
	p.news.mu.Lock()
	p.news.diverged++
	p.news.mu.Unlock()
	s := p.copy.Get()
	p.emit(api.Event{Kind: api.EventDivergence, Reason: api.ReasonCopyDiffers, Cause: plain(d.Kind), Epoch: s.Block.Epoch, Role: s.Role.String(), Divergence: &d},
		"peer", plain(host), "position", d.Position, "kind", d.Kind, "detail", d.Detail, "exit", exit, "primary", d.Here, "secondary", d.There)
}
