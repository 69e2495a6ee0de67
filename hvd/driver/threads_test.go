package driver

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/duet-ft/duet/ftlink/pair"
	"github.com/duet-ft/duet/ftlink/session"
	"github.com/duet-ft/duet/ftlink/wire"
	"github.com/duet-ft/duet/hvd/lockstep"
)

// TestThreads has two drivers run a pair with goroutines as real processes have them, while their stream breaks again and again and
// the copies exchange their roles. hvd/sim does much more, but on one goroutine. It is worth most with -race.
func TestThreads(t *testing.T) {
	for done, pairs := 0, 1; done < switchovers; pairs++ {
		if pairs > switchovers/10 {
			t.Fatalf("%d pairs have ended within %d switchovers", pairs-1, done)
		}
		done += switchOver(t, switchovers-done)
	}
}

// switchOver starts a pair, and returns how many of n switchovers it has made. It makes fewer if a copy loses the VM in the middle of one, which is rare:
// that copy's process would end, and another one start.
func switchOver(t *testing.T, n int) (done int) {
	p := &duo{t: t, block: pair.Block{VM: pair.UUID{1}, Epoch: 1, Kind: pair.Free}}
	for i := range p.hosts {
		p.hosts[i] = p.newProc(i)
	}
	for _, c := range p.hosts {
		go c.loop()
	}
	p.wires.Go(p.connect)
	defer p.stop()
	if err := p.hosts[0].command(pair.Start); err != nil {
		t.Fatal(err)
	}
	for live := p.protected(); live != nil && done < n; live = p.protected() {
		if rand.IntN(2) == 0 {
			time.AfterFunc(rand.N(10*time.Millisecond), p.abort)
		}
		if live.command(pair.Switchover) == nil { // else it was given up
			done++
		}
	}
	return done
}

const switchovers = 100

// duo is two copies of a VM, and what is between them.
type duo struct {
	t     *testing.T
	hosts [2]*proc
	wires sync.WaitGroup

	mu      sync.Mutex
	block   pair.Block
	streams [2]*pipe
	over    bool
}

// proc is one copy; what the test doesn't need of Host, Volume and Network is missing.
type proc struct {
	Host
	duo    *duo
	host   int
	driver *Driver // the loop's
	calls  chan func(*Driver)
	status Published
	link   *Link
	end    chan struct{} // closed when the loop is to end
	ended  chan struct{}

	lostYielding atomic.Bool // the other copy won the VM for itself before this one had seen the end of a switchover
}

func hostID(host int) pair.HostID { return pair.HostID(2*host + 1) }

func (p *duo) newProc(host int) *proc {
	m, err := pair.New(pair.Config{
		Self: hostID(host), Peer: hostID(1 - host), VM: p.block.VM, Reseed: time.Millisecond, ReseedMost: time.Millisecond,
		SuspectAfter: 1000, LinkPatience: 10 * time.Second, PausePatience: time.Minute, // a busy machine is no dead host
	}, uint64(host+1))
	if err != nil {
		p.t.Fatal(err)
	}
	c := &proc{duo: p, host: host, calls: make(chan func(*Driver), 1024), end: make(chan struct{}), ended: make(chan struct{})}
	begun := time.Now()
	c.driver = New(Config{
		Machine: m, MaxStall: time.Hour, Loop: func(f func(*Driver)) { c.calls <- f }, Now: func() time.Duration { return time.Since(begun) },
		Status: &c.status, Host: c, Volume: c, Network: c, Event: c.event, Say: func(string) {},
		Trouble: func(err error) {
			if err != nil {
				p.t.Error(err)
			}
		},
	})
	c.link = c.driver.NewLink()
	return c
}

func (c *proc) event(e pair.Event) {
	if e.From == pair.Yielding && e.Role == pair.Standby {
		c.lostYielding.Store(true)
	}
}

// loop runs the driver until the test ends.
func (c *proc) loop() {
	defer close(c.ended)
	ticker := time.NewTicker(5 * time.Millisecond)
	defer ticker.Stop()
	c.driver.Tick()
	for {
		select {
		case <-ticker.C:
			c.driver.Tick()
		case f := <-c.calls:
			f(c.driver)
		case <-c.end:
			c.driver.halt()
			return
		}
	}
}

func (p *duo) stop() {
	p.mu.Lock()
	p.over = true
	p.mu.Unlock()
	p.abort()
	p.wires.Wait()
	for _, c := range p.hosts {
		close(c.end)
		<-c.ended
	}
}

// protected waits until the VM is, and returns the copy that is live; nil if a copy has ended because the other one runs the VM alone.
func (p *duo) protected() *proc {
	p.t.Helper()
	for deadline := time.Now().Add(time.Minute); time.Now().Before(deadline) && !p.t.Failed(); time.Sleep(time.Millisecond) {
		for _, c := range p.hosts {
			switch s := c.status.Get(); {
			case s.Role == pair.Primary && s.Protected:
				return c
			case s.Over && s.Block.Kind == pair.Solo && s.Block.Owner != hostID(c.host) && c.lostYielding.Load() && p.hosts[1-c.host].status.Get().Role.Live():
				p.t.Logf("host %d has lost the VM: %v", c.host, s.Block)
				return nil
			}
		}
	}
	p.t.Fatalf("the VM isn't protected: %v, %v", p.hosts[0].status.Get().Role, p.hosts[1].status.Get().Role)
	return nil
}

func (c *proc) command(v pair.Verb) error {
	done := make(chan error, 1)
	c.calls <- func(d *Driver) { d.Command(v, func(err error) { done <- err }) }
	return <-done
}

// pipe is one end of a stream.
type pipe struct {
	host    int
	in, out chan wire.Frame
	once    *sync.Once
	broken  chan struct{}
}

func (s *pipe) Peer() wire.Hello { return wire.Hello{Incarnation: uint64(2 - s.host)} }
func (s *pipe) Send(f wire.Frame) error {
	select { // as on a real stream, no frame follows one that was lost
	case <-s.broken:
		return session.ErrLost
	default:
	}
	select {
	case s.out <- f:
		return nil
	case <-s.broken:
		return session.ErrLost
	}
}

func (s *pipe) SendLog(lsn uint64, log []byte) error {
	return s.Send(wire.Frame{Type: wire.TypeLog, Payload: wire.AppendLog(nil, lsn, log)[wire.HeaderSize:]})
}

func (s *pipe) SendAck(received, verified uint64) error {
	return s.Send(wire.Frame{Type: wire.TypeAck, Payload: wire.AppendAck(nil, received, verified)[wire.HeaderSize:]})
}
func (s *pipe) Close(string) { s.Abort(nil) }
func (s *pipe) Abort(error)  { s.once.Do(func() { close(s.broken) }) }

func (p *duo) abort() {
	p.mu.Lock()
	defer p.mu.Unlock()
	if s := p.streams[0]; s != nil {
		s.Abort(nil)
	}
}

// connect makes one stream after the other.
func (p *duo) connect() {
	for {
		a, b := make(chan wire.Frame, 64), make(chan wire.Frame, 64)
		once, broken := new(sync.Once), make(chan struct{})
		p.mu.Lock()
		if p.over {
			p.mu.Unlock()
			return
		}
		p.streams = [2]*pipe{{0, a, b, once, broken}, {1, b, a, once, broken}}
		streams := p.streams
		p.mu.Unlock()
		var both sync.WaitGroup
		for i, s := range streams {
			both.Go(func() {
				l := p.hosts[i].link
				l.Up(s)
				for up := true; up; {
					select {
					case f := <-s.in:
						l.Frame(f)
					case <-broken:
						up = false
					}
				}
				l.Down(session.ErrLost)
			})
		}
		both.Wait()
	}
}

func (c *proc) Beat(m pair.Message) {
	select {
	case c.duo.hosts[1-c.host].calls <- func(d *Driver) { d.Hear(pair.Direct, m) }:
	default:
	}
}
func (c *proc) Announce() {}

func (c *proc) Arbitrate(o pair.Arbiter, done func(pair.ArbiterDone)) {
	go func() {
		c.duo.mu.Lock()
		answer := pair.ArbiterDone{Op: o.Op, Answer: pair.Current}
		if o.Kind == pair.Swap && c.duo.block == o.Old {
			c.duo.block, answer.Answer = o.New, pair.Swapped
		}
		answer.Block = c.duo.block
		c.duo.mu.Unlock()
		time.AfterFunc(rand.N(5*time.Millisecond), func() { done(answer) }) // the other copy may know the block first
	}()
}
func (c *proc) Fence(done func(error))    { go done(nil) }
func (c *proc) Register(done func(error)) { go done(nil) }
func (c *proc) Regain()                   {}

func (c *proc) Boot(_ uint64, ready func(Live, error)) func() {
	go ready(newWorker(c.duo.t), nil)
	return func() {}
}

func (c *proc) Receive(_ wire.SeedBegin, from Stream) (Arrival, error) {
	go func() { _ = from.Send(wire.Frame{Type: wire.TypeHave}) }()
	return coming{c.duo.t}, nil
}

type coming struct{ t *testing.T }

func (coming) Page(int, []byte) error { return nil }
func (coming) Drop()                  {}
func (a coming) Restore(_ []byte, f *Follower) (Replica, error) {
	w := newWorker(a.t)
	w.follower = f
	return w, nil
}

// worker is a guest whose log grows all the time. Its secondary checks that none of it is missing.
type worker struct {
	t        *testing.T
	follower *Follower
	halt     chan struct{}
	ended    chan struct{} // nil: it doesn't run

	mu     sync.Mutex
	intake lockstep.Intake
	steps  uint64 // the LSN that is executed, or the log's length
	log    func(uint64, []byte)

	still  func(uint64)
	stands bool
}

func newWorker(t *testing.T) *worker { return &worker{t: t, halt: make(chan struct{})} }

// work runs a round again and again, until that says that it was the last.
func (w *worker) work(round func() bool) {
	ended := make(chan struct{})
	w.ended = ended
	go func() {
		defer close(ended)
		for round() {
			select {
			case <-w.halt:
				return
			case <-time.After(100 * time.Microsecond):
			}
		}
	}()
}

func (w *worker) Halt() {
	close(w.halt)
	if w.ended != nil {
		<-w.ended
	}
}

func (w *worker) locked(f func()) { w.mu.Lock(); defer w.mu.Unlock(); f() }

func (w *worker) Feed(lsn uint64, log []byte) (err error) {
	w.locked(func() { _, err = w.intake.Add(lsn, log) })
	return err
}
func (w *worker) Give(int, uint64, []byte) error { return errors.New("nobody asked for it") }
func (w *worker) Held(received uint64) uint64    { return received }
func (w *worker) Limit() (lsn uint64)            { w.locked(func() { lsn = w.intake.Limit() }); return lsn }
func (w *worker) Consumed(f func(uint64))        { w.locked(func() { w.intake.AskConsumed(f) }) }
func (w *worker) GoOn()                          { w.locked(func() { w.intake.GoOn() }) }
func (w *worker) Steps() (n uint64)              { w.locked(func() { n = w.steps }); return n }
func (w *worker) GiveUp()                        { w.t.Error("a secondary is stuck") }
func (w *worker) Close()                         { w.locked(func() { w.intake.Close() }) }
func (w *worker) Finish() (Live, error)          { <-w.ended; return w, nil }

func (w *worker) Replay(ended func(error)) {
	w.work(func() bool {
		w.mu.Lock()
		pieces, closed := w.intake.Take()
		for _, p := range pieces {
			if p.LSN != w.steps {
				w.mu.Unlock()
				ended(fmt.Errorf("log from %d, want %d", p.LSN, w.steps))
				return false
			}
			w.steps += uint64(len(p.Bytes))
		}
		steps, consumed := w.steps, w.intake.Consumed()
		w.mu.Unlock()
		if len(pieces) > 0 {
			w.follower.Executed(steps, steps)
		}
		if consumed != nil {
			consumed(steps)
		}
		return !closed || len(pieces) > 0
	})
}

func (w *worker) Ack(uint64, uint64) error            { return nil }
func (w *worker) Referred(int, uint64) ([]byte, bool) { return nil, false }
func (w *worker) Reissue()                            {}
func (w *worker) Lead(log func(uint64, []byte)) error { w.record(log); return nil }
func (w *worker) record(log func(uint64, []byte))     { w.locked(func() { w.log, w.steps = log, 0 }) }
func (w *worker) Begin() wire.SeedBegin               { return wire.SeedBegin{} }
func (w *worker) EndLog() error                       { w.record(nil); return nil }
func (w *worker) Lag() time.Duration                  { return 0 }
func (w *worker) Resume() error                       { w.locked(func() { w.still, w.stands = nil, false }); return nil }
func (w *worker) Gate(pair.GateMode) (uint64, error)  { return w.Steps(), nil }

func (w *worker) Run(func(error)) {
	w.work(func() bool {
		w.mu.Lock()
		defer w.mu.Unlock()
		switch {
		case w.still != nil && !w.stands:
			w.stands = true
			w.still(w.steps)
		case w.log != nil && !w.stands:
			w.log(w.steps, []byte("12345678"))
			w.steps += 8
		}
		return true
	})
}

func (w *worker) Seed(t *Transfer, done func(error)) {
	w.record(t.Log) // at once, so that EndLog ends it
	go func() { done(t.State([]byte("state"))) }()
}

func (w *worker) Pause(still func(uint64)) error { w.locked(func() { w.still = still }); return nil }

func (w *worker) Yield(f *Follower) Replica {
	w.Halt()
	next := newWorker(w.t)
	next.follower = f
	return next
}
