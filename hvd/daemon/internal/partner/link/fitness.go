package link

import (
	"cmp"
	"context"
	"time"

	"github.com/duet-ft/duet/ftlink/wire"
)

// fitnessEvery is how often an unchanged report is repeated.
const fitnessEvery = 900 * time.Millisecond

// SetFitness has the partner told how fit this host is; at once, if that has changed.
func (l *Link) SetFitness(f wire.Fitness) {
	if old := l.fitness.Swap(&f); old != nil && *old == f {
		return
	}
	select {
	case l.fitnessChanged <- struct{}{}:
	default:
	}
}

// OwnFitness is what SetFitness was last given.
func (l *Link) OwnFitness() wire.Fitness { return *cmp.Or(l.fitness.Load(), &wire.Fitness{}) }

// tellFitness runs until ctx ends. The report isn't part of the host's state, which waits for an
// answer from each VM's process.
func (l *Link) tellFitness(ctx context.Context, c Conn) {
	for tick := time.Tick(fitnessEvery); say(c, Message{Fitness: l.fitness.Load()}) == nil; {
		select {
		case <-ctx.Done():
			return
		case <-l.fitnessChanged:
		case <-tick:
		}
	}
}

// learnFitness keeps the partner's report. It is bounded, as it is shown to people.
func (l *Link) learnFitness(f wire.Fitness) {
	f.Reason, f.Why, f.Gateway = short(f.Reason), short(f.Why), short(f.Gateway)
	l.change(func(s *State) { s.Fitness, s.FitnessAt = f, time.Now() })
}
