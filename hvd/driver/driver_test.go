package driver

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/duet-ft/duet/ftlink/pair"
	"github.com/duet-ft/duet/ftlink/session"
	"github.com/duet-ft/duet/ftlink/wire"
	"github.com/duet-ft/duet/hvd/lockstep"
)

// TestStages: a guest replays first, or not at all, and then is live; it follows again after a switchover only.
func TestStages(t *testing.T) {
	for _, c := range []struct {
		legal bool
		path  []stage
	}{
		{true, []stage{booting, standing, live}},
		{true, []stage{following, closed, standing, live, paused, live}},
		{true, []stage{booting, standing, live, paused, following, closed, standing, live}},
		{false, []stage{live}},
		{false, []stage{following, live}},
		{false, []stage{following, standing}},
		{false, []stage{booting, following}},
		{false, []stage{booting, standing, live, following}},
		{false, []stage{booting, standing, live, booting}},
	} {
		var g guest
		var err error
		for i, s := range c.path {
			if err != nil {
				t.Errorf("%v fails at step %d: %v", c.path, i, err)
			}
			err = g.to(s, nil, nil)
		}
		if c.legal != (err == nil) {
			t.Errorf("%v: %v", c.path, err)
		}
	}
}

// follow takes a driver to a copy that follows a log, and returns the link on which that comes.
func follow(t *testing.T) (d *Driver, s *script, w *world, l *Link, stream *wired) {
	t.Helper()
	s = &script{role: pair.Standby}
	d, w = drive(t, s)
	l, stream = d.NewLink(), &wired{peer: 2}
	l.Up(stream)
	begin, err := wire.SeedBegin{Seed: s.CurrentSeed()}.Frame()
	if err != nil {
		t.Fatal(err)
	}
	s.then(pair.Receiving)
	l.Frame(begin)
	l.Frame(wire.Frame{Type: wire.TypeState, Payload: []byte("state")})
	s.then(pair.Secondary)
	l.Frame(wire.Frame{Type: wire.TypeSeedEnd})
	if want := []string{"replay"}; !slices.Equal(w.calls, want) || stream.err != nil {
		t.Fatalf("%q, want %q; the stream: %v", w.calls, want, stream.err)
	}
	w.calls = nil
	return d, s, w, l, stream
}

// TestTakeOver: a copy that takes over finishes its log first, issues again what the guest waits for, and then runs.
func TestTakeOver(t *testing.T) {
	d, s, w, _, stream := follow(t)
	s.then(pair.Claiming, pair.Seal{})
	d.Step(pair.Tick{})
	if !errors.Is(stream.err, session.ErrClosed) {
		t.Error("the stream outlives the seal")
	}
	s.then(pair.Alone, pair.Reissue{}, pair.Gate{Mode: pair.GateOpen}, pair.GoLive{}, pair.Announce{})
	d.Step(pair.Tick{})
	if want := []string{"close", "finish", "reissue", "gate open", "run", "announce"}; !slices.Equal(w.calls, want) {
		t.Errorf("%q, want %q", w.calls, want)
	}
	s.then(pair.Standby, pair.Halt{}, pair.Send{Path: pair.Direct, Msg: pair.Message{Role: pair.Standby}})
	d.Step(pair.Tick{})
	if !d.Over() {
		t.Error("the process of a copy that has written goes on")
	}
	if !w.beat.VolumeLost {
		t.Errorf("its last heartbeat invites a state transfer: %+v", w.beat)
	}
}

// TestSealEndsEachStream seals a copy whose primary's next process is connected already. The protocol takes that stream for gone, so it
// has to end, too: else this copy would never find out that it can seed its peer.
func TestSealEndsEachStream(t *testing.T) {
	d, s, _, l, _ := follow(t)
	l.Down(session.ErrLost)
	next := &wired{peer: 3}
	l.Up(next)
	s.then(pair.Claiming, pair.Seal{})
	if d.Step(pair.Tick{}); !errors.Is(next.err, session.ErrClosed) {
		t.Errorf("the stream to the next process: %v", next.err)
	}
}

// TestLogOfBefore: log that comes for a replica which was halted, and that it can't take, is no fault of the copy that runs by then.
func TestLogOfBefore(t *testing.T) {
	for _, halted := range []bool{false, true} {
		d, s, w, l, stream := follow(t)
		if halted {
			s.then(pair.Standby, pair.EndSeed{}, pair.Halt{})
			d.Step(pair.Tick{})
		}
		w.feed = lockstep.ErrBehind
		l.Frame(wire.Frame{Type: wire.TypeLog, Payload: wire.AppendLog(nil, 0, []byte("log"))[wire.HeaderSize:]})
		if last := s.inputs[len(s.inputs)-1]; (last == pair.Faulted{Fault: pair.Crashed}) == halted || !errors.Is(stream.err, lockstep.ErrBehind) {
			t.Errorf("halted: %v; the protocol hears %v; the stream: %v", halted, last, stream.err)
		}
	}
}

// TestWhoGoesLive: a copy that diverged goes on from what it has verified. One that
// can't says so to the protocol, which would take it for live.
func TestWhoGoesLive(t *testing.T) {
	stopped := fmt.Errorf("exit 7: %w: triple fault", lockstep.ErrStopped)
	for _, c := range []struct {
		name     string
		replayed error
		fault    pair.Fault // 0: it goes live
	}{
		{"all of the log is executed", nil, 0},
		{"diverged", fmt.Errorf("mark: %w", &lockstep.Divergence{Kind: "exit"}), 0},
		{"may be damaged", &lockstep.Divergence{Kind: "memory", Cause: lockstep.ErrDamaged}, pair.Crashed},
		{"came to an end of its own", &lockstep.Divergence{Kind: "exit", Cause: stopped}, pair.Crashed},
		{"came to the guest's end, as its primary did", stopped, 0},
		{"broken", errors.New("KVM can't run the guest"), pair.Crashed},
	} {
		d, s, w, _, _ := follow(t)
		w.end = c.replayed
		s.then(pair.Claiming, pair.Seal{}).then(pair.Alone, pair.Reissue{}, pair.GoLive{})
		d.Step(pair.Tick{})
		d.Step(pair.Tick{})
		last := s.inputs[len(s.inputs)-1]
		if runs := slices.Contains(w.calls, "run"); runs != (c.fault == 0) || !runs && last != (pair.Faulted{Fault: c.fault}) {
			t.Errorf("%s: runs %v, the protocol hears %v", c.name, runs, last)
		}
	}
}

// TestLostSession: a copy whose session with the volume has ended for good ends as well, also one that has written nothing. Else it would
// stand by without a volume for ever, and its VM stay unprotected.
func TestLostSession(t *testing.T) {
	d, _, _, _, _ := follow(t)
	if d.Lost(pair.Block{Kind: pair.Solo, Epoch: 6}); !d.Over() {
		t.Error("a copy without a session goes on")
	}
}

// TestLostWithoutLog: a copy that was given the VM and can't lead a log must not run.
func TestLostWithoutLog(t *testing.T) {
	d, s, w, _, _ := follow(t)
	w.lead = errors.New("no memory")
	s.then(pair.Primary, pair.TakeOver{}, pair.Reissue{}, pair.GoLive{})
	d.Step(pair.Tick{})
	if slices.Contains(w.calls, "run") || s.inputs[len(s.inputs)-1] != (pair.Faulted{Fault: pair.Crashed}) {
		t.Errorf("%q, and the protocol hears %v", w.calls, s.inputs[len(s.inputs)-1])
	}
}

// TestFaultOf: after a reset the VM starts anew, on whichever host is there.
func TestFaultOf(t *testing.T) {
	for err, want := range map[error]pair.Fault{
		lockstep.ErrReset: pair.Reset, lockstep.ErrPowerOff: pair.Shutdown, lockstep.ErrStopped: pair.Shutdown,
		lockstep.ErrDiverged: pair.Diverge, errors.New("KVM can't run the guest"): pair.Crashed,
	} {
		if got := faultOf(fmt.Errorf("ended: %w", err)); got != want {
			t.Errorf("%v: %v, want %v", err, got, want)
		}
	}
	if got := faultOf(ofLive(&lockstep.Divergence{})); got != pair.Crashed {
		t.Errorf("a live guest that refuses an input: %v", got)
	}
}

// TestBoots halts a guest that boots, has another one boot while the first attempt comes to its end, and stops that before it
// is there.
func TestBoots(t *testing.T) {
	s := &script{role: pair.Standby}
	d, w := drive(t, s)
	s.then(pair.Alone, pair.Boot{}).then(pair.Standby, pair.Halt{}).then(pair.Alone, pair.Gate{Mode: pair.GateOpen}, pair.Boot{})
	for range 3 {
		d.Step(pair.Tick{})
	}
	w.ready[0](running{w: w}, nil)
	if want := []string{"cancel", "halt"}; !slices.Equal(w.calls, want) || !d.Booting() {
		t.Errorf("%q, want %q; booting: %v", w.calls, want, d.Booting())
	}
	w.calls = nil
	s.then(pair.Stopping, pair.Gate{Mode: pair.GateClosed})
	d.Step(pair.Tick{})
	w.ready[1](running{w: w}, nil)
	if want := []string{"cancel", "gate closed", "run"}; !slices.Equal(w.calls, want) {
		t.Errorf("%q, want %q: the VM may run at the other host by now", w.calls, want)
	}
}

// TestUnbooted: the protocol learns whether another try could do better.
func TestUnbooted(t *testing.T) {
	for _, c := range []struct {
		err   error
		fault pair.Fault
		over  bool
	}{
		{errors.New("the volume doesn't answer"), pair.Crashed, false},
		{fmt.Errorf("%w: no kernel", ErrUnbootable), pair.Unbootable, false},
		{ErrOutdated, pair.Crashed, true},
	} {
		s := &script{role: pair.Standby}
		d, w := drive(t, s)
		s.then(pair.Alone, pair.Boot{})
		d.Step(pair.Tick{})
		w.ready[0](nil, c.err)
		if last := s.inputs[len(s.inputs)-1]; last != (pair.Faulted{Fault: c.fault}) || d.Over() != c.over || (w.trouble == nil) != c.over {
			t.Errorf("%v: the protocol hears %v; over: %v; trouble: %v", c.err, last, d.Over(), w.trouble)
		}
	}
}

// TestEarlyLog: log of the copy that takes over is kept from the moment on at which it can come, up to a bound, and at no
// other time.
func TestEarlyLog(t *testing.T) {
	c := &channel{}
	piece := bytes.Repeat([]byte{7}, 1<<20)
	if err := c.log(0, piece); err != nil || len(c.early) != 0 {
		t.Fatalf("log that nobody expects: %v, %d kept", err, len(c.early))
	}
	c.expectLog(true)
	for n := range maxEarly >> 20 {
		if err := c.log(uint64(n)<<20, piece); err != nil {
			t.Fatal(err)
		}
	}
	if err := c.log(maxEarly, piece); !errors.Is(err, lockstep.ErrBehind) {
		t.Errorf("more than %d bytes: %v", maxEarly, err)
	}
	w := &world{}
	f := &Follower{replica: replica{w: w}, reports: &reports{}, stream: &wired{}}
	if err := c.follow(f); err != nil || len(w.calls) != maxEarly>>20 || len(c.early) != 0 {
		t.Errorf("%v; %d pieces reach the copy", err, len(w.calls))
	}
}

// TestUnfit: a process that can't follow this copy, or be followed, is no peer any more, and only that one: the protocol learns of
// no stream to it, so that the VM runs alone.
func TestUnfit(t *testing.T) {
	s := &script{role: pair.Standby}
	d, w := drive(t, s)
	l := d.NewLink()
	ups := func() (n int) {
		for _, in := range s.inputs {
			if _, ok := in.(pair.LinkUp); ok {
				n++
			}
		}
		return n
	}
	l.Up(&wired{peer: 7})
	s.then(pair.Alone, pair.Boot{})
	d.Step(pair.Tick{})
	w.ready[0](running{w: w}, nil)
	s.then(pair.Seeding, pair.StartSeed{})
	d.Step(pair.Tick{})
	l.Down(fmt.Errorf("%w: another processor", session.ErrBye))
	if w.trouble == nil || !strings.Contains(w.trouble.Error(), "another processor") {
		t.Errorf("people are told %v", w.trouble)
	}
	for peer, want := range map[uint64]int{7: 0, 8: 1} {
		before := ups()
		useful := l.Up(&wired{peer: peer})
		if got := ups() - before; got != want || useful != (want > 0) {
			t.Errorf("a stream to process %d: the protocol is told %d times, want %d; of use: %v", peer, got, want, useful)
		}
		l.Down(session.ErrClosed)
	}
}

// TestCommands: a user learns how a command ended, once.
func TestCommands(t *testing.T) {
	event := func(r pair.Reason, what, cause string) pair.Output {
		return pair.Event{Reason: r, What: what, Cause: cause}
	}
	givenUp := event(pair.ReasonSwitchoverGivenUp, "the switchover is given up", "")
	claiming := func(end pair.Role) []turn {
		return []turn{{nil, pair.Pausing}, {nil, pair.Yielding}, {nil, pair.Secondary}, {nil, pair.Consuming}, {nil, pair.Claiming}, {nil, end}}
	}
	for _, c := range []struct {
		name  string
		verb  pair.Verb
		from  pair.Role
		turns []turn
		want  string
		begun bool
	}{
		{"taken back", pair.Switchover, pair.Primary, claiming(pair.Fencing), "the other host didn't take over, so it continues here", true},
		{"kept by a silent peer", pair.Switchover, pair.Primary, claiming(pair.Standby), "", false},
		{"given up", pair.Switchover, pair.Primary, []turn{{nil, pair.Pausing}, {[]pair.Output{givenUp}, pair.Primary}}, "the switchover is given up", true},
		{"lost to a failover", pair.Switchover, pair.Primary, []turn{{nil, pair.Pausing}, {[]pair.Output{givenUp}, pair.Standby}}, "the switchover is given up", true},
		{"tested", pair.TestFailover, pair.Primary, []turn{{nil, pair.Standby}}, "", false},
		{"started", pair.Start, pair.Standby, []turn{{nil, pair.Starting}}, "", false},
		{"not started", pair.Start, pair.Standby, []turn{{[]pair.Output{event(pair.ReasonStartRefused, "refused to start: it is drained", "it is drained")}, pair.Standby}}, "it is drained", false},
	} {
		s := &script{role: c.from, next: c.turns}
		d, _ := drive(t, s)
		var told []error
		d.Command(c.verb, func(err error) { told = append(told, err) })
		for len(s.next) > 0 {
			if len(told) > 0 {
				t.Errorf("%s: decided too early", c.name)
			}
			d.Step(pair.Tick{})
		}
		d.Step(pair.Tick{})
		var no *Refusal
		if len(told) != 1 || errors.As(told[0], &no) != (c.want != "") || no != nil && (no.Why != c.want || no.Begun != c.begun) {
			t.Errorf("%s: told %+v, want %q", c.name, told, c.want)
		}
	}
}

// TestTwoCommands: a start that comes while a switchover is under way is answered by itself, and doesn't take the other answer's place.
func TestTwoCommands(t *testing.T) {
	s := &script{role: pair.Primary}
	d, _ := drive(t, s)
	var told []string
	tell := func(what string) func(error) {
		return func(err error) { told = append(told, fmt.Sprint(what, err)) }
	}
	s.then(pair.Pausing)
	d.Command(pair.Switchover, tell("switchover "))
	d.Command(pair.Start, tell("start "))
	s.then(pair.Secondary)
	d.Step(pair.Tick{})
	d.Step(pair.Received{Msg: pair.Message{Role: pair.Secondary, Seed: pair.Seed{Incarnation: 1, N: 1}}})
	if len(told) != 1 {
		t.Errorf("before the peer has taken over, users are told %q", told)
	}
	d.Step(pair.Received{Msg: pair.Message{Role: pair.Primary, Seed: s.CurrentSeed()}})
	if want := []string{"start <nil>", "switchover <nil>"}; !slices.Equal(told, want) {
		t.Errorf("users are told %q, want %q", told, want)
	}
}

// halting is a guest that looks at what the other goroutines know while it is halted.
type halting struct {
	running
	look func()
}

func (h *halting) Halt() { h.look() }

// TestOverIsKnown: to halt a guest may take long, and nobody shall wait meanwhile for a process that does nothing more.
func TestOverIsKnown(t *testing.T) {
	s := &script{role: pair.Standby}
	d, w := drive(t, s)
	s.then(pair.Alone, pair.Boot{}).then(pair.Standby, pair.Halt{})
	d.Step(pair.Tick{})
	known := false
	w.ready[0](&halting{running{w: w}, func() { known = d.cfg.Status.Get().Over }}, nil)
	if d.cfg.Status.Get().Over {
		t.Error("the process of a live guest is said to end")
	}
	d.Step(pair.Tick{})
	if !known {
		t.Error("while the guest is halted, nobody knows that the process ends")
	}
	d, _ = drive(t, &script{role: pair.Standby})
	if d.End(); !d.cfg.Status.Get().Over {
		t.Error("nobody knows that the process was ended")
	}
}

// saver is a guest of which the volume hasn't everything yet.
type saver struct {
	running
	saved []func()
}

func (s *saver) Saved(f func()) { s.saved = append(s.saved, f) }

// TestSaved: a secondary counts once the volume has what it doesn't know of, and the gate hasn't changed since.
func TestSaved(t *testing.T) {
	s := &script{role: pair.Standby}
	d, w := drive(t, s)
	guest := &saver{running: running{w: w}}
	s.then(pair.Alone, pair.Boot{})
	d.Step(pair.Tick{})
	w.ready[0](guest, nil)
	acked := pair.Gate{Mode: pair.GateAcked}
	s.then(pair.Seeding, acked).then(pair.Alone, pair.Gate{Mode: pair.GateOpen}).then(pair.Seeding, acked)
	for range 3 {
		d.Step(pair.Tick{})
	}
	count := func() (n int) {
		for _, in := range s.inputs {
			if _, ok := in.(pair.Gated); ok {
				n++
			}
		}
		return n
	}
	if len(guest.saved) != 2 || count() != 0 {
		t.Fatalf("the guest is asked %d times, and the protocol told %d times", len(guest.saved), count())
	}
	if guest.saved[0](); count() != 0 {
		t.Error("the protocol is told of a gate that was opened since")
	}
	if guest.saved[1](); count() != 1 {
		t.Error("the protocol isn't told that the volume has everything")
	}
}

// TestGivenUpSeed: what the peer says to a state transfer that was given up here is no mistake of the peer's.
func TestGivenUpSeed(t *testing.T) {
	s := &script{role: pair.Standby}
	d, w := drive(t, s)
	l, stream := d.NewLink(), &wired{peer: 7}
	l.Up(stream)
	s.then(pair.Alone, pair.Boot{})
	d.Step(pair.Tick{})
	w.ready[0](running{w: w}, nil)
	s.then(pair.Seeding, pair.StartSeed{}).then(pair.Alone, pair.EndSeed{})
	d.Step(pair.Tick{})
	d.Step(pair.Tick{})
	l.Frame(wire.Frame{Type: wire.TypeHave})
	if errors.Is(stream.err, wire.ErrFrame) {
		t.Error(stream.err)
	}
}

// TestStop: whoever stops a VM waits until the block says that it is off.
func TestStop(t *testing.T) {
	for _, c := range []struct {
		block pair.Block
		off   bool
	}{
		{pair.Block{Epoch: 3, Kind: pair.Free}, true},
		{pair.Block{Epoch: 3, Kind: pair.Solo, Owner: 4}, true}, // somebody changes its disks, because it is off
		{pair.Block{Epoch: 3, Kind: pair.Solo, Owner: 5}, false},
		{pair.Block{}, false},
	} {
		s := &script{role: pair.Alone, stopping: true}
		d, _ := drive(t, s)
		var told []error
		d.Command(pair.Stop, func(err error) { told = append(told, err) })
		d.Step(pair.Tick{})
		if len(told) != 0 {
			t.Errorf("%v: decided too early", c.block)
		}
		s.block, s.stopping = c.block, false
		d.Step(pair.Tick{})
		if len(told) != 1 || (told[0] == nil) != c.off {
			t.Errorf("%v: told %v", c.block, told)
		}
	}
}

// TestStoodStill: how long the guest stood still is counted from the first that is heard of it.
func TestStoodStill(t *testing.T) {
	d, _ := drive(t, &script{role: pair.Secondary})
	hear := func(r pair.Role) bool {
		d.Hear(pair.Direct, pair.Message{Role: r})
		return d.stood != 0
	}
	if hear(pair.Primary) || hear(pair.Yielding) {
		t.Error("it stands still although nobody said so")
	}
	if !hear(pair.Pausing) || !hear(pair.Yielding) || !hear(pair.Secondary) {
		t.Error("it doesn't stand still")
	}
	if hear(pair.Primary) {
		t.Error("a switchover that was given up counts on")
	}
}

// TestProgress: a copy is stuck while neither an exit nor an input comes.
func TestProgress(t *testing.T) {
	var g progress
	start := time.Unix(1000, 0)
	for _, c := range []struct {
		at    int
		steps uint64
		lag   int
	}{{0, 5, 0}, {3, 5, 3}, {4, 6, 0}, {10, 6, 6}} {
		if lag := g.lag(start.Add(time.Duration(c.at)*time.Second), c.steps); lag != time.Duration(c.lag)*time.Second {
			t.Errorf("after %d s: %v, want %d s", c.at, lag, c.lag)
		}
	}
}
