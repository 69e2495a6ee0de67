package driver

import (
	"time"

	"github.com/duet-ft/duet/ftlink/pair"
)

// Counter is the block on the volume in which a host that runs the VM alone shows that it lives; see arbiter.Counter. Each method begins
// something, and done is told how it ended; any goroutine may call that.
type Counter interface {
	Renew(op pair.Renew, done func(pair.Renewed))
	ReadCounter(op pair.ReadCounter, done func(pair.Counted))
}

// Leased says that effects may leave at this moment, by the clock of Config.Now. The guest's engine asks before it lets anything through its gate, and
// its network before each packet: the loop closes the gate, too, but it may hang, or be the last to run in a process that stood still.
func (p *Published) Leased(now func() time.Duration) bool {
	until := time.Duration(p.lease.Load())
	return until == 0 || now() < until
}

// lease publishes until when effects may leave. If the last lease has run out meanwhile, the gate may hold effects that wait for nothing else.
func (d *Driver) lease(until time.Duration) {
	if until == pair.Forever {
		until = 0
	}
	last := time.Duration(d.cfg.Status.lease.Swap(int64(until)))
	if last != 0 && d.cfg.Now() >= last && d.guest.stage == live && !d.shut {
		d.gate(d.mode)
	}
}

// fence shuts the other host out. The protocol has to know how late it is when that is done, as pair.FenceDone says.
func (d *Driver) fence() {
	loop := d.cfg.Loop
	d.cfg.Volume.Fence(func(err error) {
		loop(func(d *Driver) {
			if d.cfg.Counter != nil {
				d.Tick()
			}
			d.Step(pair.FenceDone{Err: err})
		})
	})
}
