package sim

import (
	"fmt"
	"time"

	"github.com/duet-ft/duet/hvd/event"
	"github.com/duet-ft/duet/hvd/lockstep"
)

// What real processors add to a world with Options.Silicon:
//
//	points        a primary is also stopped between two exits, after so many micro-operations, and its secondary seeks that point
//	late counts   a secondary runs past a point, maybe through the next exit with its effects
//	unseen bits   a secondary's memory differs where no comparison looks, as in what XSAVE stores. That shows when the guest reads it, or never

// missedPoint is hvd/machine's kind of divergence for it.
const missedPoint = "point"

// silicon counts what came of these in a history.
type silicon struct{ points, missed, unseen int }

// choosePoint has the next run of a primary end at a point, now and then, unless an exit comes first.
func (e *engine) choosePoint() {
	if w := e.p.w; w.Silicon && w.chance(30) {
		e.guest.pointAt = 1 + w.rng.Uint64N(8)
	}
}

// point ends a run after so many micro-operations.
func (g *guest) point(count uint64) lockstep.Exit {
	at := &event.Entry{Kind: event.Point, Pos: g.pos, Count: count, Regs: g.acc}
	g.pos++
	return lockstep.Exit{Kind: lockstep.Pointed, Point: at}
}

// seek takes a secondary to a point, or past it if its counter is late.
func (f following) seek(want event.Entry) error {
	g, w := f.guest, f.e.p.w
	late := f.e.replay.late
	g.pointAt = want.Count + late
	exit, err := g.Run(lockstep.Free)
	switch {
	case err != nil:
		return err
	case exit.Kind == lockstep.Pointed && exit.Point.Count == want.Count && exit.Point.Regs == want.Regs:
		w.silicon.points++
		return nil
	case late > 0:
		w.silicon.missed++
		g.flipped |= late
	}
	if w.bugs.missedCounts {
		f.e.follower.Executed(f.e.replay.refs.Held(), f.e.replay.refs.Held())
	}
	return &lockstep.Divergence{Kind: missedPoint, Position: want.Pos, Detail: fmt.Sprintf("it isn't after %d micro-operations", want.Count)}
}

// misexecute has a secondary's processor count late, or store a bit as it likes. It is false if neither is drawn.
func (w *World) misexecute(host int, e *engine) bool {
	switch w.rng.IntN(3) {
	case 0:
		w.did(faultFlip, host, "%v: its counter is late", e.p)
		e.replay.late = 1 + w.rng.Uint64N(20)
	case 1:
		w.did(faultFlip, host, "%v: a bit of its memory differs unseen", e.p)
		bit := uint64(1) << w.rng.IntN(3)
		e.guest.memory[w.rng.IntN(len(e.guest.memory))] ^= bit
		e.guest.flipped |= bit
		w.silicon.unseen++
	default:
		return false
	}
	w.lasts(time.Second) // until it is noticed
	return true
}
