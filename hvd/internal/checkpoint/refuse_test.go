package checkpoint

import (
	"bytes"
	"errors"
	"os"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/duet-ft/duet/hvd/board"
	"github.com/duet-ft/duet/hvd/event"
	"github.com/duet-ft/duet/hvd/mem"
	"github.com/duet-ft/duet/hvd/virtio/blk"
)

// refuses fails unless the log ends the decoder for that reason, with nothing changed.
func (s *secondary) refuses(t *testing.T, log []byte, why string) {
	t.Helper()
	sum, applied, got := Sum(s.memory), s.Applied(), len(s.got)
	err := s.feed(log)
	if !errors.Is(err, ErrCorrupt) || !strings.Contains(err.Error(), why) {
		t.Errorf("got %v, want %q", err, why)
	}
	if s.feed(nil) == nil || Sum(s.memory) != sum || s.Applied() != applied || len(s.got) != got {
		t.Error("the secondary has changed, or takes more")
	}
}

// smallLog is two checkpoints, of which the second has all types of entries and both kinds of pages.
func smallLog() (first, second []byte, c *Checkpoint, before, after []byte) {
	g := newGuest(1, 4)
	copy(g.page(1), g.bytes(40))
	g.state = g.bytes(30)
	first, before = g.enc.bytes(g.capture(1)), slices.Clone(g.memory)
	g.enc.HashAhead(time.Minute)
	g.page(1)[7]++
	copy(g.page(3)[50:], g.bytes(20))
	g.state, g.written = append(g.state, "more"...), 300
	c = g.capture(1, 3)
	c.MemorySum = Sum(g.memory)
	c.Effects = []board.Effect{
		write(1, 77, g.bytes(blk.SectorSize)), request(0, blk.Request{Op: blk.OpFlush}),
		{Kind: board.Console, Data: []byte("login:")},
		{Kind: Received, Data: g.bytes(frameHeader)},
	}
	return first, g.enc.bytes(c), c, before, g.memory
}

// TestAnyBitFlipped also cuts the checkpoint off at each byte. A few flips are in bits that don't
// count, such as the offset of a copy within zeros; then the outcome has to be exact.
func TestAnyBitFlipped(t *testing.T) {
	first, second, c, before, after := smallLog()
	harmless := 0
	try := func(log []byte) (applied bool) {
		s := newSecondary(make([]byte, len(before)))
		err := s.feed(slices.Concat(first, log))
		switch {
		case err != nil && !errors.Is(err, ErrCorrupt):
			t.Fatal(err)
		case len(s.got) == 1 && s.Applied() == uint64(len(first)) && bytes.Equal(s.memory, before):
			return false
		case len(s.got) != 2 || !reflect.DeepEqual(s.got[1], withoutPages(c)) || !bytes.Equal(s.memory, after):
			t.Fatalf("the secondary has a state that the primary never had, after % x", log)
		}
		return true
	}
	for at := range second {
		if try(second[:at]) {
			t.Fatalf("%d of %d bytes counted", at, len(second))
		}
		for bit := range 8 {
			log := slices.Clone(second)
			if log[at] ^= 1 << bit; try(log) {
				harmless++
			}
		}
	}
	if !try(second) || harmless > len(second)/10 {
		t.Errorf("the intact checkpoint is refused, or too many flips pass: %d", harmless)
	}
}

func TestCheckpointsCountOnlyInOrder(t *testing.T) {
	g := newGuest(1, 1)
	first, second := g.enc.bytes(g.capture()), g.enc.bytes(g.capture())
	newSecondary(g.memory).refuses(t, second, "checksum")
	s := newSecondary(g.memory)
	if err := s.feed(first); err != nil {
		t.Fatal(err)
	}
	s.refuses(t, first, "checksum")
	if err := newSecondary(g.memory).Feed(1, first, nil); !errors.Is(err, ErrCorrupt) {
		t.Errorf("a gap in the log: %v", err)
	}
}

func TestTooLarge(t *testing.T) {
	blank := make([]byte, 2*mem.PageSize)
	encode := func(change func(*Checkpoint)) []byte {
		g := newGuest(1, 2)
		g.page(1)[0] = 1
		c := g.capture(1)
		change(c)
		return g.enc.bytes(c)
	}
	newSecondary(blank).refuses(t, encode(func(c *Checkpoint) { c.State = make([]byte, MaxState+1) }), "state")
	newSecondary(blank[:mem.PageSize]).refuses(t, encode(func(*Checkpoint) {}), "beyond the memory")

	s := newSecondary(blank)
	s.effectBytes = MaxEffectBytes - effectSize // as if these had come
	s.refuses(t, encode(func(c *Checkpoint) { c.Effects = []board.Effect{{Kind: board.Console, Data: []byte{1}}} }), "effects")

	s = newSecondary(blank)
	s.next.Sent = maxListed
	s.refuses(t, encode(func(*Checkpoint) {}), "more than")

	for _, kind := range []event.Kind{event.Checkpoint, event.Resync} {
		header := new(event.Encoder).AppendHeader(nil, event.Entry{Kind: kind}, event.MaxData)
		newSecondary(blank).refuses(t, append(header, make([]byte, maxEntry)...), "entry is too large")
	}
}

// TestImpossibleEffects come with a right checksum, as from a primary with a bug.
func TestImpossibleEffects(t *testing.T) {
	sector := make([]byte, blk.SectorSize)
	for name, x := range map[string]board.Effect{
		"no such disk":        request(len(testDisks), blk.Request{Op: blk.OpFlush}),
		"beyond the end":      write(0, testDisks[0].Sectors, sector),
		"across the end":      request(0, blk.Request{Op: blk.OpDiscard, Sector: testDisks[0].Sectors - 1, Len: 1024}),
		"read-only":           write(2, 0, sector),
		"CD":                  request(3, blk.Request{Op: blk.OpFlush}),
		"part of a sector":    write(0, 0, sector[1:]),
		"empty write":         write(0, 0, nil),
		"empty discard":       request(0, blk.Request{Op: blk.OpDiscard}),
		"discard with data":   request(0, blk.Request{Op: blk.OpDiscard, Len: len(sector), Data: sector}),
		"lengths differ":      request(0, blk.Request{Op: blk.OpWrite, Len: 1024, Data: sector}),
		"flush with a length": request(0, blk.Request{Op: blk.OpFlush, Len: len(sector)}),
		"read":                request(0, blk.Request{Op: blk.OpRead}),
		"short frame":         {Kind: Received, Data: sector[:5]},
		"power off":           {Kind: board.PowerOff},
	} {
		t.Run(name, func(t *testing.T) {
			g := newGuest(1, 1)
			s := newSecondary(g.memory)
			g.page(0)[0] = 1
			c := g.capture(0)
			c.Effects = []board.Effect{x}
			s.refuses(t, g.enc.bytes(c), "impossible")
		})
	}
	g := newGuest(1, 1)
	c := g.capture()
	c.Effects = []board.Effect{write(0, testDisks[0].Sectors-1, sector)}
	g.send(t, newSecondary(g.memory), c)
}

// FuzzDecoder: memory changes only with a checkpoint, and where the log is cut makes no difference.
func FuzzDecoder(f *testing.F) {
	first, second, _, before, _ := smallLog()
	release2, _ := os.ReadFile("testdata/release2.log") // TestReadsRelease2 tells of an error
	f.Add(release2, uint16(9))
	f.Add(first, uint16(3))
	f.Add(slices.Concat(first, second), uint16(100))
	f.Fuzz(func(t *testing.T, log []byte, cut uint16) {
		blank := make([]byte, len(before))
		whole, sum, applied := newSecondary(blank), Sum(blank), 0
		err := whole.Feed(0, log, func(*Checkpoint) { applied++ })
		if applied > 0 { // what those checkpoints make, without what follows them
			intact := newSecondary(blank)
			_ = intact.feed(log[:whole.Applied()]) // its memory may differ from the primary's
			sum = Sum(intact.memory)
		}
		refused := errors.Is(err, ErrCorrupt) || errors.Is(err, ErrDiffers)
		if err != nil && !refused || Sum(whole.memory) != sum || whole.Applied() > whole.Received() {
			t.Fatalf("memory has changed without a checkpoint, or: %v", err)
		}
		pieces, at := newSecondary(blank), min(int(cut), len(log))
		errCut := errors.Join(pieces.feed(log[:at]), pieces.feed(log[at:]))
		if (err == nil) != (errCut == nil) || len(pieces.got) != applied || pieces.Applied() != whole.Applied() || Sum(pieces.memory) != sum {
			t.Fatalf("cut at %d: %v; whole: %v", at, errCut, err)
		}
	})
}
