package driver

import (
	"errors"
	"testing"
	"time"

	"github.com/duet-ft/duet/ftlink/pair"
	"github.com/duet-ft/duet/ftlink/session"
	"github.com/duet-ft/duet/ftlink/wire"
)

// script is a protocol that says what a test wants: for each input the next outputs, and then the role.
type script struct {
	Machine
	role     pair.Role
	block    pair.Block
	stopping bool
	next     []turn
	inputs   []pair.Input
}

type turn struct {
	out  []pair.Output
	role pair.Role
}

func (s *script) Role() pair.Role           { return s.role }
func (s *script) Block() pair.Block         { return s.block }
func (s *script) Protected() bool           { return false }
func (s *script) Stopping() bool            { return s.stopping }
func (s *script) CurrentSeed() pair.Seed    { return pair.Seed{Incarnation: 2, N: 1} }
func (s *script) Unmovable() string         { return "" }
func (s *script) WhyUnmovable() pair.Reason { return "" }
func (s *script) Step(in pair.Input) []pair.Output {
	s.inputs = append(s.inputs, in)
	if len(s.next) == 0 {
		return nil
	}
	t := s.next[0]
	s.next = s.next[1:]
	s.role = t.role
	return t.out
}

// then has the next input lead to a role, by outputs.
func (s *script) then(role pair.Role, out ...pair.Output) *script {
	s.next = append(s.next, turn{out, role})
	return s
}

// world is what a driver has around it here: it notes what it is asked for.
type world struct {
	beat pair.Message // the last one
	Live
	Replica
	Arrival
	calls   []string
	ready   []func(Live, error) // of the boots under way
	trouble error
	lead    error // of Lead
	end     error // of the replay
	feed    error // of Feed
}

func (w *world) did(what string) { w.calls = append(w.calls, what) }

func (w *world) Boot(_ uint64, ready func(Live, error)) func() {
	w.ready = append(w.ready, ready)
	return func() { w.did("cancel") }
}

func (w *world) Receive(wire.SeedBegin, Stream) (Arrival, error) { return arrives{w}, nil }
func (w *world) Packet([]byte)                                   {}
func (w *world) Diverged(Stream, wire.Divergence)                {}
func (w *world) Beat(m pair.Message)                             { w.beat = m }
func (w *world) Announce()                                       { w.did("announce") }

// arrives is a machine whose state arrives.
type arrives struct{ w *world }

func (a arrives) Page(int, []byte) error                     { return nil }
func (a arrives) Restore([]byte, *Follower) (Replica, error) { return replica{w: a.w}, nil }
func (a arrives) Drop()                                      { a.w.did("drop") }

// replica follows a log.
type replica struct {
	Replica
	w *world
}

func (r replica) Replay(func(error))        { r.w.did("replay") }
func (r replica) Feed(uint64, []byte) error { r.w.did("feed"); return r.w.feed }
func (r replica) Held(upTo uint64) uint64   { return upTo }
func (r replica) Limit() uint64             { return 1 << 60 }
func (r replica) Close()                    { r.w.did("close") }
func (r replica) Finish() (Live, error)     { r.w.did("finish"); return running{w: r.w}, r.w.end }
func (r replica) GoOn()                     { r.w.did("go on") }
func (r replica) Halt()                     { r.w.did("halt replica") }

// running is a guest that runs by itself.
type running struct {
	Live
	w *world
}

func (l running) Reissue()                             { l.w.did("reissue") }
func (l running) Lead(func(uint64, []byte)) error      { l.w.did("lead"); return l.w.lead }
func (l running) Run(func(error))                      { l.w.did("run") }
func (l running) Gate(m pair.GateMode) (uint64, error) { l.w.did("gate " + m.String()); return 7, nil }
func (l running) Halt()                                { l.w.did("halt") }
func (l running) Begin() wire.SeedBegin                { return wire.SeedBegin{} }
func (l running) EndLog() error                        { l.w.did("end log"); return nil }
func (l running) Lag() time.Duration                   { return 0 }

// wired is a stream that keeps what is sent.
type wired struct {
	peer   uint64
	sent   []wire.Frame
	closed string
	err    error
}

func (s *wired) Peer() wire.Hello             { return wire.Hello{Host: "b", Incarnation: s.peer} }
func (s *wired) Send(f wire.Frame) error      { s.sent = append(s.sent, f); return s.err }
func (s *wired) SendLog(uint64, []byte) error { return s.Send(wire.Frame{Type: wire.TypeLog}) }
func (s *wired) SendAck(uint64, uint64) error { return s.Send(wire.Frame{Type: wire.TypeAck}) }
func (s *wired) Close(why string)             { s.closed, s.err = why, session.ErrClosed }
func (s *wired) Abort(err error)              { s.err = errors.Join(s.err, err) }

// drive makes a driver of a script. What is handed to its loop runs at once, or when the loop is done with the present function.
func drive(t *testing.T, s *script) (*Driver, *world) {
	t.Helper()
	w := &world{}
	var d *Driver
	var calls []func(*Driver)
	d = New(Config{
		Machine: s, Status: &Published{}, Host: w, Network: w, Now: func() time.Duration { return time.Second },
		Loop: func(f func(*Driver)) {
			if calls = append(calls, f); len(calls) > 1 {
				return
			}
			for ; len(calls) > 0; calls = calls[1:] {
				calls[0](d)
			}
		},
		Event: func(pair.Event) {}, Say: func(string) {}, Trouble: func(err error) { w.trouble = err },
	})
	return d, w
}
