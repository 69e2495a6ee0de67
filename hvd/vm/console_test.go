package vm

import (
	"testing"

	"github.com/duet-ft/duet/hvd/board"
	"github.com/duet-ft/duet/hvd/event"
	"github.com/duet-ft/duet/hvd/lockstep"
	"github.com/duet-ft/duet/hvd/machine"
	"github.com/duet-ft/duet/hvd/mem"
)

// screenSink notes what a state transfer says of the console.
type screenSink struct{ waiting string }

func (s *screenSink) Pages([]int, func(int) []byte) error          { return nil }
func (s *screenSink) Snapshot(*machine.Snapshot, event.Base) error { return nil }
func (s *screenSink) Screen(waiting []byte)                        { s.waiting = string(waiting) }

// TestScreenOfHeldOutput has a state transfer take along what the guest has written and nobody has seen: the other copy won't write it again.
func TestScreenOfHeldOutput(t *testing.T) {
	e := bare(&engine{})
	e.gate.Set(lockstep.Closed)
	for _, x := range []board.Effect{
		{Kind: board.Console, Data: []byte("log")}, {Kind: board.Frame, Data: []byte("a frame")}, {Kind: board.Console, Data: []byte("in: ")},
	} {
		e.gate.Push(1, timed{Effect: x})
	}
	s := &screenSink{}
	e.tellScreen(s)
	if s.waiting != "login: " || e.gate.Held() != 3 {
		t.Errorf("%q, and %d effects wait", s.waiting, e.gate.Held())
	}
}

// followed is the rim of a copy that follows.
type followed struct {
	discard
	text string
}

func (f *followed) Follow(output []byte) { f.text += string(output) }

// TestFollowerKeepsConsole has a copy that follows hand on what its guest writes to the serial port, in order, and nothing else: its other effects
// are the primary's to let out.
func TestFollowerKeepsConsole(t *testing.T) {
	memory, err := mem.New(1 << 20)
	if err != nil {
		t.Fatal(err)
	}
	defer memory.Close()
	b, err := board.New(board.Config{CID: 3, MAC: guestMAC}, memory)
	if err != nil {
		t.Fatal(err)
	}
	rim := &followed{}
	e := bare(&engine{rim: rim})
	e.m = &machine.Machine{Board: b}
	log := lockstep.NewRecorder(event.Base{})
	s := &lockstep.Secondary[board.Effect]{Machine: e.follower(), Log: lockstep.NewReplayer(event.Base{})}
	for _, word := range []string{"login", ": "} {
		for _, c := range []byte(word) {
			b.PortOut(0x3f8, 1, uint32(c))
		}
		log.Input(event.Entry{Kind: event.Console, Data: []byte("x")})
		lsn, batch := log.Take()
		if err := s.Log.Feed(lsn, batch); err != nil {
			t.Fatal(err)
		}
		if do, err := s.Step(); do != lockstep.Apply || err != nil {
			t.Fatal(do, err)
		}
	}
	if rim.text != "login: " {
		t.Errorf("it keeps %q", rim.text)
	}
	if _, wrapped := bare(&engine{rim: discard{}}).follower().(watched); wrapped {
		t.Error("a rim that keeps no console is told of it")
	}
}
