package chipset

import (
	"fmt"
	"math"
	"testing"
)

const wheelOn = wheelKnock + "mf4 afa "

func TestMousePackets(t *testing.T) {
	type moves [][4]int // dx, dy, wheel, buttons
	for _, c := range []struct {
		name, before string
		moves        moves
		want         string
	}{
		{"not enabled", "", moves{{1, 1, 1, 1}}, ""},
		{"right and down", "mf4 afa", moves{{3, 4, 0, 0}}, "28 03 fc"},
		{"no wheel without the knock", "mf4 afa", moves{{0, 0, 1, 0}}, ""},
		{"nor after a reset", wheelOn + "mff afa aaa a00 mf4 afa", moves{{1, 0, 1, 0}}, "08 01 00"},
		{"left, up and away", wheelOn, moves{{-3, -4, 1, 0}}, "18 fd 04 ff"},
		{"nothing", wheelOn, moves{{}}, ""},
		{"each button", "mf4 afa", moves{{3: 1}, {3: 2}, {3: 4}, {3: 0xf8}}, "09 00 00 0c 00 00 0a 00 00 08 00 00"},
		{"movements add up", wheelOn, moves{{1, 0, -1, 0}, {2, -1, -1, 0}}, "08 03 01 02"},
		{"a click is where the pointer arrives", "mf4 afa", moves{{200, 0, 0, 1}}, "08 7f 00 09 49 00"},
		{"a drag starts at its click", "mf4 afa", moves{{1, 0, 0, 1}, {2, 0, 0, 1}, {3, 0, 0, 0}}, "09 01 00 08 05 00"},
		{"many notches", wheelOn, moves{{0, 0, -9, 0}}, "08 00 00 07 08 00 00 02"},
	} {
		m := newWired8042(t)
		m.play(c.before)
		for _, v := range c.moves {
			m.Move(v[0], v[1], v[2], uint8(v[3]))
		}
		if _, got := m.serve(); fmt.Sprintf("% x", got) != c.want {
			t.Errorf("%s: % x, want %s", c.name, got, c.want)
		}
	}
}

func TestMouseCommands(t *testing.T) {
	play8042(t, [][2]string{
		{"status", "mf0 afa mf4 afa me7 afa me8 afa m01 afa mf3 afa m28 afa me9 afa a70 a01 a28 mf6 afa me9 afa a00 a02 a64"},
		{"wrap", "mee afa m12 a12 mf4 af4 mec afa mf2 afa a00"},
		{"a reset ends wrap", "mee afa mff afa aaa a00 mf2 afa a00"},
		{"the wheel outlasts defaults", wheelKnock + "mf6 afa mf2 afa a03"},
		{"Linux polls to find a packet's start", wheelOn + "mf5 afa meb afa a08 a00 a00 a00"},
	})
}

func TestMouseIsPolled(t *testing.T) {
	m := newWired8042(t)
	m.play("mf0 afa")
	m.Move(2, 0, 0, 1)
	m.play(". me9 afa a44 a02 a64 meb afa a09 a02 a00 meb afa a09 a00 a00 .")
}

func TestMouseLosesNoClickToACommand(t *testing.T) {
	m := newWired8042(t)
	m.play("mf4 afa")
	m.Move(1, 0, 0, 1)
	m.play("a09 me8 afa . m03 afa a09 a01 a00 . mf5 afa")
	m.Move(5, 0, 0, 0)
	m.play(". mf4 afa a08 a00 a00 .")
}

func TestMouseBacklogIsBounded(t *testing.T) {
	m := newWired8042(t)
	m.play("mf4 afa ca7")
	for i := range 10*MouseBacklog + 1 {
		m.Move(0, 0, 0, uint8(1-i%2))
	}
	m.play(". ca8")
	if _, got := m.serve(); len(got) != 3*MouseBacklog || got[len(got)-3] != 9 {
		t.Errorf("got % x, want a full backlog that ends with the button down", got)
	}
	for range 3 {
		m.Move(math.MaxInt, math.MinInt, 0, 1)
	}
	m.play("a09 a7f a7f")
}
