package vm

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/duet-ft/duet/hvd/board"
	"github.com/duet-ft/duet/hvd/lockstep"
	"github.com/duet-ft/duet/hvd/machine"
	"github.com/duet-ft/duet/hvd/trapset"
)

// replaying is the method of a guest in lockstep. Its loops are in live.go and replay.go.
type replaying struct {
	*engine
	m *machine.Machine

	clock   clock
	late    catchup // the loop's
	kick    kicker
	unheard unheard // queues for the kicker

	replayedEnd error // the guest's own end, if Replay has come to it

	// Of a primary; owned by the loop.
	primary  *lockstep.Primary[board.Effect]
	send     func(lsn uint64, batch []byte)
	flushed  time.Time
	halted   time.Duration // since then
	stirred  bool          // since then, the guest has got another input than the time
	marked   time.Time
	tell     bool      // the guest is to be told the time, as it may want to know
	polled   bool      // its last exit read a clock
	polls    int       // such exits while an interrupt has been waiting
	at       place     // how the present position was found
	chosen   uint64    // guest time when the traps were last thought about, ns
	received time.Time // when the last unicast frame came
	promises promises
	tape     *tape // a recording, or nil
	reads    reads
	told     uint64    // changes of which the secondary heard that the volume has them
	toldAt   time.Time // when it was looked at

	// Of a secondary.
	prefetch *prefetch   // what the log refers to; nil: it refers to nothing
	since    uint64      // position of the last fingerprint found equal
	stuck    atomic.Bool // the replay is to be given up
}

// New returns an engine for a machine in lockstep that is booted or restored.
func New(m *machine.Machine, rim Rim, cfg Config) *Engine {
	e := newEngine(m, m.Board, m.Memory, rim, cfg)
	if cfg.Choose == nil {
		e.cfg.Choose = trapset.New(m.Countable(), e.cfg.Costs).Next
	}
	r := &replaying{engine: &e.engine, m: m}
	r.kick.m, r.late.gap, r.promises.answers = m, cfg.TickGap, make(chan Recalled, 4)
	r.clock.start(m.Clock())
	e.use(r)
	return e
}

// Do is Inside for a function that needs a machine in lockstep.
func (e *replaying) Do(ctx context.Context, f func(*machine.Machine) error) error {
	return e.Inside(ctx, func() error { return f(e.m) })
}

// commands runs what Inside has queued, and takes the snapshot that a recording waits for.
func (e *replaying) commands() {
	e.kick.asked.Store(0)
	e.engine.commands()
	e.lookTape()
}

func (e *replaying) interrupt() { e.kick.ask() }

func (e *replaying) issued(x board.Effect, unwritten bool) { e.reads.issued(x, unwritten) }

func (e *replaying) hasSecondary() bool { return e.primary != nil && e.send != nil }

func (e *replaying) mark() uint64 {
	if e.primary == nil {
		return 0
	}
	return e.primary.Mark()
}

func (e *replaying) markLSN() uint64 {
	e.urgent = e.urgent || e.primary != nil
	return e.mark()
}

func (e *replaying) acked(received, executed uint64) (_, _ uint64, wake bool) {
	e.reads.acked(received)
	return received, executed, false
}

func (e *replaying) fed(lsn uint64, batch []byte) error {
	p := e.prefetch
	if p == nil {
		return nil
	}
	if err := p.scan(lsn, batch); err != nil {
		return err
	}
	p.begin()
	return nil
}

func (e *replaying) trail() []machine.Crumb { return e.m.Trail(e.since, maxSuspects) }

func (e *replaying) logPages() error {
	e.startTraps() // before the snapshot, which has them
	return e.m.LogDirty(true)
}

func (e *replaying) takeDirtyEarly(ctx context.Context, set []uint64) error {
	return e.m.TakeDirtyEarly(ctx, set)
}

func (e *replaying) sending() (sent func(int, []byte), done func(*last)) { return nil, func(*last) {} }
