package checkpoint

import (
	"encoding/binary"
	"errors"
	"os"
	"slices"
	"testing"
	"time"

	"github.com/duet-ft/duet/hvd/mem"
)

// TestHotPages follows one page that is written at every checkpoint, and then no more.
func TestHotPages(t *testing.T) {
	g := newGuest(1, 4)
	s, logged := newSecondary(g.memory), 0
	for range 50 {
		g.page(2)[g.IntN(mem.PageSize)]++
		c := g.capture(2)
		g.send(t, s, c)
		logged += c.Logged
	}
	if logged != 2 {
		t.Errorf("the page has made %d faults, want 2", logged)
	}
	for range patience {
		if !g.writable[2] {
			t.Fatal("it is protected at once")
		}
		g.send(t, s, g.capture())
	}
	if g.send(t, s, g.capture()); g.writable[2] || g.enc.Compared() != 0 {
		t.Error("it stays hot for ever")
	}
}

// TestBoundsOfHotPages: more pages than have shadows are written again and again, by several CPUs.
func TestBoundsOfHotPages(t *testing.T) {
	if testing.Short() {
		t.Skip("skipped with -short: it copies a gigabyte")
	}
	const busy = MaxHot + 500
	g := newGuest(1, shadowPages+4000)
	s := newSecondary(g.memory)
	for round := range 6 {
		pages := slices.Concat(upTo(0, busy), upTo(busy+round%2*5000, busy+round%2*5000+6500))
		for _, n := range pages {
			g.page(n)[g.IntN(mem.PageSize)]++
		}
		g.send(t, s, g.capture(pages...))
	}
	if len(g.writable) != MaxHot || len(g.enc.all) != shadowPages {
		t.Errorf("%d pages are writable, and %d have shadows", len(g.writable), len(g.enc.all))
	}
	for n := range g.writable {
		copy(g.page(n), g.bytes(mem.PageSize))
	}
	if g.send(t, s, g.capture()); len(g.writable) > 0 {
		t.Errorf("%d pages that were rewritten whole stay writable, where nothing slows the guest", len(g.writable))
	}
}

// TestUnchangedPagesAreSent has a guest of 64 GiB read at random, so that its page tables are logged.
// None is sent again, also by the secondary after a switchover.
func TestUnchangedPagesAreSent(t *testing.T) {
	if testing.Short() {
		t.Skip("skipped with -short: it copies a gigabyte")
	}
	const tables, each = 64 << 30 / (2 << 20), leastFullPages
	g := newGuest(1, tables)
	s := newSecondary(g.memory)
	for i := range tables * 512 { // frames in a row
		binary.LittleEndian.PutUint64(g.memory[8*i:], 1<<63|uint64(i)<<12|0x867)
	}
	for pages := range slices.Chunk(g.Perm(tables), each) { // now the secondary has them all
		if err := s.feed(g.enc.bytes(g.capture(pages...))); err != nil {
			t.Fatal(err)
		}
	}
	for _, when := range []string{"at first", "after a switchover"} {
		sent := 0
		for range tables / each {
			sent += len(g.enc.bytes(g.capture(g.Perm(tables)[:each]...)))
		}
		if sent >= tables {
			t.Errorf("%s: %d bytes of log for %d page tables that are only read", when, sent, tables)
		}
		g.memory, g.enc, g.writable = s.memory, NewEncoder(s.memory, s.hashes, Format, true), map[int]bool{}
	}
}

// TestPageChangesBack: a hash must not stand for what the secondary had before a delta.
func TestPageChangesBack(t *testing.T) {
	g := newGuest(1, 1)
	s := newSecondary(g.memory)
	first := g.bytes(mem.PageSize)
	for _, switchover := range []bool{false, true} {
		copy(g.page(0), first)
		g.send(t, s, g.capture(0))
		g.page(0)[9]++
		g.send(t, s, g.capture(0))
		hashes := g.enc.hashes
		if switchover {
			hashes = s.hashes
		}
		if hashes.Note(0, first) {
			t.Errorf("after a switchover: %v; the old content counts as known", switchover)
		}
		hashes.forget(0)
	}
}

// TestDamagedPageOnTheSecondary is found within a cycle wherever it is, in a guest that keeps writing
// while the window is hashed. Without damage, nothing is found.
func TestDamagedPageOnTheSecondary(t *testing.T) {
	const pages = 24
	for damaged := range pages + 1 {
		g := newGuest(uint64(damaged), pages)
		g.reserved = damaged
		s := newSecondary(g.memory)
		var err error
		for passed := time.Duration(0); passed <= 2*Cycle(pages) && err == nil; passed += 5 * time.Second {
			if passed == Cycle(pages) && damaged < pages {
				pageOf(s.memory, damaged)[3000] ^= 4
			}
			c := g.run(12, 0)
			c.MemorySum = 0
			err = s.feed(g.enc.bytes(c))
			copy(g.page((damaged+1)%pages), g.bytes(50)) // as the window is hashed
			g.pending = append(g.pending, (damaged+1)%pages)
			g.enc.HashAhead(5 * time.Second)
		}
		if err == nil { // the last window
			err = s.feed(g.enc.bytes(g.capture()))
		}
		if errors.Is(err, ErrDiffers) != (damaged < pages) {
			t.Errorf("page %d of %d is damaged: %v", damaged, pages, err)
		}
	}
	if got := Cycle(64 << 30 / mem.PageSize); got != 512*time.Second {
		t.Errorf("64 GiB take %v", got)
	}
}

// TestReadsRelease2 applies a log that release 0.2.0 has written, with a checksum of all memory in
// each checkpoint.
func TestReadsRelease2(t *testing.T) {
	log, err := os.ReadFile("testdata/release2.log")
	s := newSecondary(make([]byte, 4*mem.PageSize))
	if err := errors.Join(err, s.feed(log)); err != nil || len(s.got) != 12 || s.got[11].MemorySum != Sum(s.memory) {
		t.Errorf("%d checkpoints: %v", len(s.got), err)
	}
}

// TestWritesForRelease2 sends only entries that it knows, and within its bound of pages.
func TestWritesForRelease2(t *testing.T) {
	g := newGuest(1, 3*partSize)
	g.enc = NewEncoder(g.memory, g.enc.hashes, 0, true)
	s := newSecondary(g.memory)
	for range 10 {
		for entry := range g.enc.Encode(g.run(6*partSize, 3)) {
			entries := s.entries
			e, _, err := entries.Next(entry)
			if err := errors.Join(err, s.feed(entry)); err != nil || e.Data[0] > partLast {
				t.Fatalf("an entry of the type %d: %v", e.Data[0], err)
			}
		}
		if g.enc.HashAhead(time.Minute); !slices.Equal(s.memory, g.memory) || len(g.writable) > 0 {
			t.Fatal("the memory differs, or pages stay writable")
		}
	}
}
