package vmproc

import (
	"context"
	"time"

	"github.com/duet-ft/duet/ftlink/pair"
	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/vmproc/upkeep"
)

// lookEvery is how often a boot that waits, and a guest that runs, are looked at.
const lookEvery = time.Second

// turn is a boot that waits. The lock of care guards it.
type turn struct {
	upkeep.Turn
	waits *api.Wait
	bell  chan struct{} // there is something new to look at
}

func (t *turn) ring() {
	select {
	case t.bell <- struct{}{}:
	default:
	}
}

// awaitTurn holds a boot back until its turn has come, or ctx ends. This copy has the VM meanwhile, so the other host leaves it alone.
func (p *Process) awaitTurn(ctx context.Context) error {
	c, t := &p.care, &turn{bell: make(chan struct{}, 1)}
	defer func() {
		c.mu.Lock()
		defer c.mu.Unlock()
		if c.turn == t { // else this boot was given up, and the next one waits
			c.turn = nil
		}
	}()
	tick := time.NewTicker(lookEvery)
	defer tick.Stop()
	told := map[string]bool{} // whom people know that it waits for
	for ctx.Err() == nil {
		v, due := p.lookAtTurn(t)
		if v.Wait == nil {
			p.tellTurn(v, due, len(told) > 0)
			return nil
		}
		if v.Sure && !told[v.Wait.For] {
			told[v.Wait.For] = true
			p.tell(api.ReasonStartWaits, v.Wait.Reason, "other", v.Wait.For, "detail", v.Wait.Why())
		}
		select {
		case <-ctx.Done():
		case <-tick.C:
		case <-t.bell:
		}
	}
	return ctx.Err()
}

// lookAtTurn says whether a boot waits. due says that it doesn't because a user starts the VM, or because the guest ran a moment ago.
func (p *Process) lookAtTurn(t *turn) (v upkeep.Verdict, due bool) {
	c := &p.care
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.record.Due {
		return v, true
	}
	v = t.Look(time.Since(p.begun), c.rules)
	c.turn, t.waits = t, v.Wait
	return v, false
}

// tellTurn tells people that a boot goes on. waited says that they were told that it waits.
func (p *Process) tellTurn(v upkeep.Verdict, due, waited bool) {
	for _, w := range v.Without {
		p.tell(api.ReasonStartsWithout, w.Reason, "other", w.For, "detail", w.Why())
	}
	switch {
	case waited && due:
		p.tell(api.ReasonTurnCame, pair.ReasonUserAsks)
	case waited:
		p.tell(api.ReasonTurnCame, "")
	}
	if len(v.Without) > 0 { // a boot that has to be tried again doesn't wait once more
		p.remember(func(r *api.GuestRecord) { r.Due = true })
	}
}

// hurry ends the wait of a VM that is being started here, as a user starts it. It says whether there is such a start.
func (p *Process) hurry() bool {
	if !p.status().Booting || p.copy.Get().Role == pair.Stopping {
		return false
	}
	p.remember(upkeep.Asked)
	p.care.mu.Lock()
	defer p.care.mu.Unlock()
	if t := p.care.turn; t != nil {
		t.ring()
	}
	return true
}
