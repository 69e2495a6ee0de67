package mirror

import (
	"testing"
	"time"
)

type abortable struct{ frameConn }

func (abortable) Abort(error) {}

// On a busy host the next stream may take longer than the next look at the disk.
func TestOwnHangUpIsNoReasonToTryTheDisk(t *testing.T) {
	for why, atOnce := range map[error]bool{errHungUp: false, errBroken: true} {
		p := &process{changed: make(chan struct{})}
		p.stream.Store(&stream{conn: abortable{}, serving: true})
		before := time.Now()
		p.hangUp(why)
		soon, later := p.nobodyServes(before.Add(searchEvery)), p.nobodyServes(time.Now().Add(rejoinWithin+searchEvery))
		if soon != atOnce || !later {
			t.Errorf("%v: the disk is tried soon: %v; later: %v", why, soon, later)
		}
	}
}
