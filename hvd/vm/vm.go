// Package vm drives one machine: alone, as the primary of a pair or as its
// secondary. It is the loop around the pure parts, and where their inputs come
// from and their effects go to.
//
// # Place
//
// hvd/vmproc, the process of a VM, tells an Engine what to do. This package knows neither the link nor the volume: those are behind Rim,
// Source, and the functions that take the log.
//
// An Engine is a shared part (inbox, gate, feed and state transfer) and one of two methods behind
// the interface of method.go: lockstep (replaying.go) or checkpoints (checkpoints.go). What follows
// is about lockstep.
//
// # Threads
//
// One goroutine, locked to its thread, owns the machine: it calls Live or
// Replay. Other goroutines reach it only through
//
//	Input   an input that arrived (bounded; see inbox)
//	Vsock   a vsock packet, which waits for room
//	Inside  a function to be run at a position, between two runs
//	Ack     what the secondary acknowledged
//	Feed    log bytes from the primary
//	Give    what the primary was asked for
//
// A kicker goroutine watches that inputs don't wait longer than the guest may
// run without an exit: it asks for a stop at a counted trap first, and kicks
// the CPU later. The kick ends at a point of hvd/locate where both hosts find
// such, else in a resync.
//
// # The loop of a live machine
//
//	deliver   inputs that are due are written into the log and applied
//	flush     the log goes out when somebody waits for one of its effects,
//	          when it is big, or when it is FlushAfter old; effects that may leave do
//	run       to the next exit; its effects go to the gate
//	          a guest that has halted waits for an input instead
//
// # When an input finds no exit
//
// An input waits for the guest's next exit. A guest that makes none is stopped,
// by the first of these that the host has:
//
//	point    after 1 ms, where the processor counts conditional branches
//	         exactly: some 20 bytes of log
//	trap     the next counted trap after 1 ms
//	resync   after 5 ms (50 ms on an emulated host): registers and changed
//	         pages go into the log. For a late tick of its timer alone, a guest is
//	         stopped only when resyncs take less than a fiftieth of the time, or
//	         after 100 ms
//
// # How an effect leaves
//
// Nothing on a packet's way waits for a timer, and three threads are woken:
//
//	primary      the guest's thread: exit, mark, TLS, write
//	secondary    a reading thread wakes the guest's thread, which runs to the mark,
//	             compares the fingerprints and writes the acknowledgement
//	primary      a reading thread: gate, tap
//
// While a client waits, the primary promises each run before it makes it (promise.go), so the
// secondary reaches the mark at about the same time.
//
// At the level "received" the secondary's reading thread acknowledges, so two
// threads are woken.
//
// A rim that is a Disks then keeps what the guest says until the volume has what the guest
// flushed before. Stats.Way has the time that each step takes.
//
// # The manual's figures
//
// The times of state transfers in plan.md are modelled: "go test -v -run TestSeedAtWireSpeed"
// prints those of large guests, and "go test -v -run TestSeed" also those of busy ones.
package vm

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/duet-ft/duet/hvd/board"
	"github.com/duet-ft/duet/hvd/event"
	"github.com/duet-ft/duet/hvd/internal/smp"
	"github.com/duet-ft/duet/hvd/locate"
	"github.com/duet-ft/duet/hvd/lockstep"
	"github.com/duet-ft/duet/hvd/mem"
	"github.com/duet-ft/duet/hvd/trapset"
)

// Rim is where effects go. Effect must not block for long and may be called by
// several goroutines, but effects come in order.
type Rim interface {
	Effect(board.Effect)
}

// Config are an engine's settings; zero values mean the defaults.
type Config struct {
	Level      lockstep.Level
	Window     time.Duration // how long a clock anchor stays fresh; default 200 us
	StopAfter  time.Duration // an overdue input asks for a trap; default 1 ms
	KickAfter  time.Duration // then for a resync; default 5 ms
	FlushAfter time.Duration // the log of a guest that isn't idle waits no longer; default 2 ms
	MaxLag     time.Duration // see lockstep.Pace; default 100 ms
	// Promises lets a primary promise runs to its secondary, which must know them. PromiseFor is
	// after how long it recalls one; default twice StopAfter.
	Promises   bool
	PromiseFor time.Duration
	// TickGap is the time between two ticks of a guest whose host has proved too slow for all of them (see catchup). By default it gets all.
	TickGap time.Duration
	// SharedDisks says that whoever reads the log reaches the guest's disks: what
	// the guest reads goes into the log by reference.
	SharedDisks bool
	// Leased says whether effects may leave at this moment; see lockstep.Gate. nil: always.
	Leased func() bool
	// ReadPatience is how long a secondary waits for the volume to have what its
	// log refers to, until it asks its primary; default 50 ms.
	ReadPatience time.Duration
	Costs        trapset.Costs // what traps and resyncs take of this host; default a server's

	// Locator is how this host finds points between two exits; by default it
	// doesn't. A log has points only if its reader finds them, too.
	Locator locate.Locator

	// CompareMemory has each checkpoint carry a checksum of all memory, for tests: it takes long.
	CompareMemory bool

	// Choose says what a primary counts; default the choice of hvd/trapset.
	Choose func(trapset.Load) (trapset.Choice, bool)
}

// Emulated slows the clockwork down for an emulated host: every exit costs some twenty times more there.
func (c *Config) Emulated() {
	c.Window, c.StopAfter, c.KickAfter = 2*time.Millisecond, 24*time.Millisecond, 50*time.Millisecond
	c.MaxLag, c.ReadPatience, c.TickGap = time.Second, 2*time.Second, 32*time.Millisecond
	c.FlushAfter = 40 * time.Millisecond // if a send takes longer than this, each exit makes one
	c.Costs = trapset.Costs{Trap: 20 * time.Microsecond, Resync: 5 * time.Millisecond, KB: 50 * time.Microsecond}
}

func (c *Config) defaults() {
	def := func(d *time.Duration, v time.Duration) {
		if *d == 0 {
			*d = v
		}
	}
	def(&c.Window, 200*time.Microsecond)
	def(&c.StopAfter, time.Millisecond)
	def(&c.KickAfter, 5*time.Millisecond)
	def(&c.PromiseFor, 2*c.StopAfter)
	def(&c.FlushAfter, 2*time.Millisecond)
	def(&c.MaxLag, 100*time.Millisecond)
	def(&c.ReadPatience, 50*time.Millisecond)
	def(&c.Costs.Trap, 2*time.Microsecond)
	def(&c.Costs.Resync, 500*time.Microsecond)
	def(&c.Costs.KB, 10*time.Microsecond)
}

// ErrPowerOff says that the guest switched itself off, ErrReset that it asked
// to be started anew.
var (
	ErrPowerOff = lockstep.ErrPowerOff
	ErrReset    = lockstep.ErrReset
)

// ErrEnded says that the machine's loop has ended, so that nothing can be done
// inside any more.
var ErrEnded = errors.New("the guest runs here no more")

// Engine drives one machine.
type Engine struct {
	engine
	method
}

// engine is the part of an Engine that both methods share.
type engine struct {
	own     method // the Engine's
	machine seedable
	board   *board.Board
	memory  *mem.Memory
	rim     Rim
	cfg     Config

	bell   doorbell // of the loop: inputs, functions, log
	inbox  inbox
	inputs []event.Entry // taken from the inbox, and not yet applied; the loop's
	frames []frameQueue  // one for each card

	display display
	do      chan func()
	over    chan struct{} // closed when Live has returned: nobody does any more

	// Of a primary; owned by the loop but for what gateMu guards.
	unsent    bool // an effect waits for the log
	urgent    bool // and somebody waits for the effect
	gateMu    sync.Mutex
	gate      lockstep.Gate[timed]
	heldBytes atomic.Int64 // of the effects in it
	sent      passings     // the log; guarded by gateMu
	asked     time.Time    // when a packet came that the guest hasn't answered; the loop's
	lag       lagMeter
	wanting   atomic.Bool // the loop waits for an acknowledgement
	seeding   bool
	blind     bool // the log's reader can't find points
	reader    atomic.Pointer[smp.Reader]
	paused    *paused    // for a switchover, or nil
	stopped   bool       // the guest has ended, and its last effects are leaving
	ended     chan error // the guest's own end, once it was let out

	feed feed // of a secondary

	Stats Stats
}

func newEngine(m seedable, b *board.Board, memory *mem.Memory, rim Rim, cfg Config) *Engine {
	cfg.defaults()
	e := &Engine{engine: engine{
		machine: m, board: b, memory: memory, rim: rim, cfg: cfg,
		do: make(chan func(), 16), over: make(chan struct{}), ended: make(chan error, 1),
	}}
	e.lag.bell = make(chan struct{}, 1)
	e.lag.pace.MaxLag = e.cfg.MaxLag
	e.lag.reset()
	e.gate.Level, e.gate.Leased = cfg.Level, cfg.Leased
	e.inbox.init(&e.bell, b.VsockRoom())
	e.frames = make([]frameQueue, b.Cards())
	e.feed.bell = &e.bell
	e.display.publish(b)
	return e
}

func (e *Engine) use(m method) { e.method, e.own = m, m }

// Live runs the machine as the one that does I/O, until ctx ends, the guest
// ends (ErrPowerOff, ErrReset or machine.ErrStopped) or something breaks. It
// starts alone, with the gate as it is; Record makes it a primary.
func (e *engine) Live(ctx context.Context) error {
	defer close(e.over) // behind all else
	return e.own.live(ctx)
}

// Input hands in an input of any kind but Time, Deadline, Stop, Mark, Live and
// Resync. It reports false when too many wait already; the input is lost then,
// as a frame on a busy wire is. Disk completions are never refused.
func (e *engine) Input(in event.Entry) bool {
	taken := e.inbox.put(in)
	if !taken && in.Kind.IsFrame() {
		e.Stats.FramesLost.Add(1)
	}
	return taken
}

// Vsock hands in a vsock packet, which it owns. It waits while the guest's device
// has no room: a stream must not get a hole. It reports false when ctx ends
// first. One caller at a time.
func (e *engine) Vsock(ctx context.Context, pkt []byte) bool {
	return e.inbox.offer(ctx, event.Entry{Kind: event.Vsock, Data: pkt})
}

// Inside runs f on the machine's goroutine, between two runs of the guest, and
// waits for it. It fails when ctx ends first, and f isn't begun then. ErrEnded: Live
// has returned, and f wasn't run.
func (e *engine) Inside(ctx context.Context, f func() error) error {
	done := make(chan error, 1)
	run := func() {
		if err := ctx.Err(); err != nil { // whoever ended it has queued what comes after
			done <- err
			return
		}
		done <- f()
	}
	select {
	case e.do <- run:
	case <-ctx.Done():
		return ctx.Err()
	case <-e.over:
		return ErrEnded
	}
	e.wake()
	select {
	case err := <-done:
		return err
	case <-ctx.Done():
		return ctx.Err()
	case <-e.over:
	}
	select {
	case err := <-done: // it was the last thing that was done
		return err
	default:
		return ErrEnded
	}
}

// wake makes the loop look at what came, whatever it waits for.
func (e *engine) wake() {
	e.bell.ring()
	e.lag.ring()
	e.own.interrupt()
}

// commands runs what Inside has queued.
func (e *engine) commands() {
	for {
		select {
		case f := <-e.do:
			f()
		default:
			return
		}
	}
}
