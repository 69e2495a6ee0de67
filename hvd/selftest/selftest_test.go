package selftest

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/board"
	"github.com/duet-ft/duet/hvd/mem"
)

// TestSweep harms memory between its writing and its reading, in the first pass and in a later one.
func TestSweep(t *testing.T) {
	for name, c := range map[string]struct {
		behind int // so many pieces
		harm   func(b []byte)
	}{
		"sound":        {},
		"a bit":        {2, func(b []byte) { b[12345] ^= 4 }},
		"a later bit":  {4, func(b []byte) { b[len(b)-1] ^= 0x80 }},
		"address line": {2, func(b []byte) { copy(b[:8], b[piece:]) }},
	} {
		b, pieces := make([]byte, 2*piece), 0
		s := sweep(b, func() bool {
			if pieces++; pieces == c.behind {
				c.harm(b)
			}
			return pieces < 5
		})
		if (s.err != nil) != (c.harm != nil) || c.harm == nil && (s.reached != 2*piece || s.checked != 5*piece) {
			t.Errorf("%s: %+v", name, s)
		}
	}
	if pattern(4, 64) != ^pattern(5, 64) || pattern(4, 64) == pattern(6, 64) {
		t.Error("an odd pass doesn't turn each bit over, or two passes are alike")
	}
}

func TestMemoryWithoutTime(t *testing.T) {
	if f := testMemory(t.Context(), 0, time.Time{}); f.Grade != api.Fine || strings.HasPrefix(f.Line, "0 MiB") {
		t.Errorf("%+v", f)
	}
}

// TestConsole counts rounds that come in pieces, and none of a guest that went back or skipped one.
func TestConsole(t *testing.T) {
	var c console
	say := func(text string) { c.Effect(board.Effect{Kind: board.Console, Data: []byte(text)}) }
	for n := 1; n <= 1000; n++ {
		say("rou")
		say(fmt.Sprintf("nd %d 0123456789abcdef\r\n[ 1.5] the kernel's\n", n))
	}
	say("round 1000 0\nround 1002 0\n")
	if c.rounds() != 1000 || len(c.text) > 2*maxTail || !strings.HasSuffix(c.tail(), "round 1002 0\n") {
		t.Errorf("%d rounds, %d bytes kept", c.rounds(), len(c.text))
	}
}

func TestSameMemory(t *testing.T) {
	var m [2]*mem.Memory
	for i := range m {
		var err error
		if m[i], err = mem.New(4 * mem.PageSize); err != nil {
			t.Fatal(err)
		}
		defer m[i].Close()
	}
	if err := sameMemory(m[0], m[1], true); err != nil {
		t.Error(err)
	}
	m[1].Page(3)[mem.PageSize-1] = 2
	if err := sameMemory(m[0], m[1], true); err == nil || !strings.Contains(err.Error(), "at 0x3ff0") {
		t.Errorf("a changed byte: %v", err)
	}
	if _, err := identical(m[0], m[1]); err == nil || !strings.Contains(err.Error(), "at 0x3ff0") {
		t.Errorf("a changed byte, with checkpoints: %v", err)
	}
}

func TestNth(t *testing.T) {
	var set unix.CPUSet
	set.Set(2)
	set.Set(70)
	if nth(&set, 0) != 2 || nth(&set, 1) != 70 {
		t.Errorf("CPUs %d and %d", nth(&set, 0), nth(&set, 1))
	}
}
