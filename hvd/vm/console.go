package vm

import (
	"context"

	"github.com/duet-ft/duet/hvd/board"
	"github.com/duet-ft/duet/hvd/event"
	"github.com/duet-ft/duet/hvd/lockstep"
	"github.com/duet-ft/duet/hvd/machine"
)

// Screen is a Rim that keeps what the guest writes to its console while this copy only follows: users look for it when the copy has gone
// live.
type Screen interface {
	// Follow gets the output in order; the rim keeps the slice.
	Follow(output []byte)
}

// Wire is a Rim that is shown the frames that the guest sends while this copy only follows. They don't leave.
type Wire interface {
	Sent(frame []byte)
}

// ScreenSink is a Sink that sends the guest's console along.
type ScreenSink interface {
	// Screen is called where the state is taken, before any effect that is made later reaches the rim. waiting is output that hasn't
	// reached it yet.
	Screen(waiting []byte)
}

// tellScreen tells a sink what hasn't reached the rim's console yet. Inside Do.
func (e *engine) tellScreen(s Sink) {
	to, ok := s.(ScreenSink)
	if !ok {
		return
	}
	e.gateMu.Lock()
	defer e.gateMu.Unlock()
	var waiting []byte
	e.gate.Waiting(func(x timed) {
		if x.Kind == board.Console {
			waiting = append(waiting, x.Data...)
		}
	})
	to.Screen(waiting)
}

// watched is a machine that follows, whose console output is kept, and what the volume doesn't have yet.
type watched struct {
	*machine.Machine
	screen  Screen // or nil
	disks   Disks  // or nil
	wire    Wire   // or nil
	display *display
}

// TakeEffects implements lockstep.Machine.
func (w watched) TakeEffects() []board.Effect {
	effects := w.Machine.TakeEffects()
	for _, x := range effects {
		w.took(x)
	}
	return effects
}

// took shows the rim an effect that the primary's guest has made.
func (w watched) took(x board.Effect) {
	switch {
	case x.Kind == board.Console && w.screen != nil:
		w.screen.Follow(x.Data)
	case x.Kind == board.Frame && w.wire != nil:
		w.wire.Sent(x.Data)
	case x.Kind == board.DiskRequest && w.disks != nil:
		w.disks.Made(x)
	}
}

// watched shows the rim what the guest does. Only lockstep has a machine to pass.
func (e *engine) watched(m *machine.Machine) watched {
	screen, _ := e.rim.(Screen)
	disks, _ := e.rim.(Disks)
	wire, _ := e.rim.(Wire)
	return watched{m, screen, disks, wire, &e.display}
}

// follower is the machine as a log's secondary.
func (e *replaying) follower() lockstep.Machine[board.Effect] {
	if w := e.watched(e.m); w.screen != nil || w.disks != nil || w.wire != nil {
		return w
	}
	return e.m
}

// Type types at the serial console of a machine that is live: as much of p as
// the UART has room for, which may be nothing. It returns how much, and how much
// was ever typed after that (board.ConsoleRoom). It fails when ctx ends first.
func (e *engine) Type(ctx context.Context, p []byte) (n int, typed uint64, err error) {
	type result struct {
		n     int
		typed uint64
	}
	done := make(chan result, 1) // a call that was given up may still happen
	err = e.Inside(ctx, func() error {
		room, typed := e.board.ConsoleRoom()
		// What was queued before is applied already: the loop delivers right
		// after its commands.
		n := min(len(p), room)
		if n > 0 && !e.inbox.put(event.Entry{Kind: event.Console, Data: append([]byte(nil), p[:n]...)}) {
			n = 0
		}
		done <- result{n, typed + uint64(n)}
		return nil
	})
	if err != nil {
		return 0, 0, err
	}
	r := <-done
	return r.n, r.typed, nil
}
