package link

import (
	"cmp"
	"context"
	"time"

	"github.com/duet-ft/duet/ftlink/wire"
)

// fitnessEvery is how often an unchanged report is repeated.
const fitnessEvery = 900 * time.Millisecond

// SetFitness sets the fitness that is reported to the partner. A change is sent at once.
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

// tellFitness sends the fitness until ctx ends. It is sent separately from the host's state,
// because collecting that waits for every VM process.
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

// learnFitness stores the partner's report, truncating the texts that users will see.
func (l *Link) learnFitness(f wire.Fitness) {
	f.Reason, f.Why, f.Gateway = short(f.Reason), short(f.Why), short(f.Gateway)
	l.change(func(s *State) { s.Fitness, s.FitnessAt = f, time.Now() })
}
