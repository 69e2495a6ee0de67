package checkpoint

import (
	"bytes"
	"maps"
	"math/rand/v2"
	"reflect"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/duet-ft/duet/hvd/board"
	"github.com/duet-ft/duet/hvd/mem"
	"github.com/duet-ft/duet/hvd/virtio/blk"
)

var testDisks = []board.Disk{{Sectors: 1 << 20}, {Sectors: 1 << 40}, {Sectors: 64, ReadOnly: true}, {Sectors: 64, CD: true}}

// guest is a primary's machine that changes at random.
type guest struct {
	*rand.Rand
	noise   *rand.ChaCha8
	memory  []byte
	state   []byte
	written uint64
	enc     *Encoder

	writable map[int]bool // as under KVM, a write to these isn't logged
	pending  []int        // written for the next checkpoint
	reserved int          // a page that run doesn't write
}

func newGuest(seed uint64, pages int) *guest {
	g := &guest{
		Rand: rand.New(rand.NewPCG(seed, 0)), noise: rand.NewChaCha8([32]byte{byte(seed)}),
		memory: make([]byte, pages*mem.PageSize), writable: map[int]bool{}, reserved: -1,
	}
	g.enc = NewEncoder(g.memory, NewHashes(pages, seed), Format, seed%4 != 0) // else a stock kernel
	return g
}

func (g *guest) page(n int) []byte { return g.memory[n*mem.PageSize:][:mem.PageSize] }

func (g *guest) bytes(n int) []byte {
	b := make([]byte, n)
	_, _ = g.noise.Read(b) // it never fails
	return b
}

// capture is a checkpoint after writes to these pages, taken by three threads.
func (g *guest) capture(pages ...int) *Checkpoint {
	var logged []int
	for _, n := range append(g.pending, pages...) {
		if !g.writable[n] {
			logged, g.writable[n] = append(logged, n), true
		}
	}
	g.pending = nil
	var threads sync.WaitGroup
	for i := range g.enc.Plan(logged, 3) {
		threads.Go(func() { g.enc.Compare(i) })
	}
	threads.Wait()
	for _, n := range g.enc.Finish() {
		delete(g.writable, n)
	}
	return &Checkpoint{State: slices.Clone(g.state), Logged: len(logged), Written: g.written}
}

// run makes up to so many writes to memory, and has up to so many effects.
func (g *guest) run(writes, effects int) *Checkpoint {
	dirty := map[int]bool{}
	for range g.IntN(writes + 1) {
		n := g.IntN(len(g.memory) / mem.PageSize)
		if n == g.reserved {
			continue
		}
		dirty[n] = true
		switch g.IntN(5) {
		case 0: // written with what it had
		case 1:
			clear(g.page(n))
		case 2:
			copy(g.page(n), g.bytes(mem.PageSize))
		default:
			copy(g.page(n)[g.IntN(mem.PageSize):], g.bytes(g.IntN(64)))
		}
	}
	g.state = append(g.state[:g.IntN(len(g.state)+1)], g.bytes(g.IntN(200))...)
	g.written += g.Uint64N(300)
	c := g.capture(slices.Sorted(maps.Keys(dirty))...)
	for range g.IntN(effects + 1) {
		c.Effects = append(c.Effects, g.effect())
	}
	if g.IntN(4) == 0 {
		c.MemorySum = Sum(g.memory)
	}
	return c
}

func write(disk int, sector uint64, data []byte) board.Effect {
	return request(disk, blk.Request{Op: blk.OpWrite, Sector: sector, Len: len(data), Data: data})
}

func request(disk int, r blk.Request) board.Effect {
	r.Told = true
	return board.Effect{Kind: board.DiskRequest, Disk: disk, Request: r}
}

func (g *guest) effect() board.Effect {
	switch g.IntN(6) {
	case 0:
		return board.Effect{Kind: board.Console, Data: g.bytes(1 + g.IntN(80))}
	case 1:
		return board.Effect{Kind: []board.EffectKind{board.Frame, Received}[g.IntN(2)], Data: g.bytes(frameHeader)}
	case 2:
		return request(g.IntN(3), blk.Request{Op: blk.OpFlush})
	case 3:
		return request(1, blk.Request{Op: blk.OpDiscard, Sector: g.Uint64N(1 << 39), Len: blk.MaxDiscard >> g.IntN(20)})
	}
	return write(g.IntN(2), g.Uint64N(1<<19), g.bytes(blk.SectorSize*(1+g.IntN(2))))
}

func (e *Encoder) bytes(c *Checkpoint) (log []byte) {
	for entry := range e.Encode(c) {
		log = append(log, entry...)
	}
	return log
}

// secondary keeps what its decoder has applied.
type secondary struct {
	*Decoder
	got []Checkpoint
}

func newSecondary(memory []byte) *secondary {
	s := &secondary{Decoder: NewDecoder(slices.Clone(memory), NewHashes(len(memory)/mem.PageSize, 99))}
	s.SetDisks(testDisks)
	return s
}

func (s *secondary) feed(piece []byte) error {
	return s.Feed(s.Received(), piece, func(c *Checkpoint) { s.got = append(s.got, withoutPages(c)) })
}

func withoutPages(c *Checkpoint) Checkpoint {
	return Checkpoint{State: append([]byte(nil), c.State...), Effects: c.Effects, Written: c.Written, MemorySum: c.MemorySum}
}

// send returns the size of the checkpoint in the log.
func (g *guest) send(t *testing.T, s *secondary, c *Checkpoint) int {
	t.Helper()
	log := g.enc.bytes(c)
	if err := s.feed(log); err != nil || s.Applied() != s.Received() || !bytes.Equal(s.memory, g.memory) {
		t.Fatalf("the secondary has applied %d of %d bytes, or its memory differs: %v", s.Applied(), s.Received(), err)
	}
	return len(log)
}

// TestAnySeriesCutAnywhere: after each piece the secondary is at the last checkpoint that has come
// whole.
func TestAnySeriesCutAnywhere(t *testing.T) {
	for seed := range uint64(60) {
		pages, writes := 16, 12
		if seed%15 == 0 { // several entries of each type
			pages, writes = 3*partSize, 6*partSize
		}
		g := newGuest(seed, pages)
		copy(g.memory, g.bytes(len(g.memory)/2))
		s := newSecondary(g.memory)
		var log []byte
		var want []Checkpoint
		ends, sums := []uint64{0}, []uint64{Sum(g.memory)}
		for range 8 {
			c := g.run(writes, 6)
			if pages > partSize {
				c.Effects = append(c.Effects, write(0, 0, g.bytes(g.IntN(3)<<19+blk.SectorSize)), g.effect())
			}
			log, want = append(log, g.enc.bytes(c)...), append(want, withoutPages(c))
			g.enc.HashAhead(time.Duration(g.IntN(20)) * time.Second)
			ends, sums = append(ends, uint64(len(log))), append(sums, Sum(g.memory))
		}
		for len(log) > 0 {
			n := min(len(log), g.IntN(1+len(g.memory)>>g.IntN(16)))
			if err := s.feed(log[:n]); err != nil {
				t.Fatalf("seed %d: %v", seed, err)
			}
			log = log[n:]
			whole, _ := slices.BinarySearch(ends[1:], s.Received()+1)
			if len(s.got) != whole || s.Applied() != ends[whole] || Sum(s.memory) != sums[whole] {
				t.Fatalf("seed %d: at LSN %d the secondary isn't at checkpoint %d", seed, s.Received(), whole)
			}
		}
		if !reflect.DeepEqual(s.got, want) || !bytes.Equal(s.memory, g.memory) {
			t.Fatalf("seed %d: states, effects or memory differ", seed)
		}
	}
}

func upTo(from, to int) (pages []int) {
	for n := from; n < to; n++ {
		pages = append(pages, n)
	}
	return pages
}

// TestCache: a page that is written again and again costs a few bytes while a stream passes through
// the shadows, and one that was evicted is sent whole.
func TestCache(t *testing.T) {
	const hot, cold, stream = 0, 1, shadowPages / 4
	g := newGuest(1, 2+6*stream)
	s := newSecondary(g.memory)
	copy(g.memory, g.bytes(2*mem.PageSize))
	g.state = g.bytes(20 << 10)
	g.send(t, s, g.capture(hot, cold))
	touch := func(page int) int {
		g.page(page)[100]++
		g.state[100]++
		return g.send(t, s, g.capture(page))
	}
	for i := range 6 {
		pages := upTo(2+i*stream, 2+(i+1)*stream)
		for _, n := range pages {
			g.page(n)[n%mem.PageSize] = 1
		}
		g.send(t, s, g.capture(pages...))
		if size := touch(hot); size > 128+len(padding) {
			t.Fatalf("two changed bytes take %d in the log", size)
		}
	}
	if size := touch(cold); size < mem.PageSize {
		t.Errorf("a page that should have been evicted takes %d bytes", size)
	}
	if len(g.enc.all) != shadowPages {
		t.Errorf("there are %d shadows", len(g.enc.all))
	}
	if size := g.send(t, s, g.capture(hot, cold)); size > 64 {
		t.Errorf("pages that haven't changed take %d bytes", size)
	}
}

// TestMaxEntries encodes the largest checkpoint, with writes of the size that makes most entries.
func TestMaxEntries(t *testing.T) {
	if testing.Short() {
		t.Skip("skipped with -short: it copies a gigabyte")
	}
	g := newGuest(1, maxListed)
	copy(g.memory, bytes.Repeat([]byte{1}, len(g.memory)))
	g.enc.HashAhead(time.Second)
	c := g.capture(upTo(0, maxListed)...)
	data := make([]byte, partSize*mem.PageSize)
	for left := MaxEffectBytes - effectSize; left > 0; left -= effectSize + len(data) {
		c.Effects = append(c.Effects, write(0, 0, data[:min(left, len(data))]))
	}
	entries, lasts := 0, 0
	for _, last := range g.enc.Encode(c) {
		if entries++; last {
			lasts += entries
		}
	}
	if entries > MaxEntries || entries < MaxEntries-4-board.MaxCPUs || lasts != entries {
		t.Errorf("%d entries, the last one at %d; MaxEntries is %d", entries, lasts, MaxEntries)
	}
}

// TestLargestEntry: the decoder's bound has room for the longest write behind a full part.
func TestLargestEntry(t *testing.T) {
	g := newGuest(1, 1)
	c, data := g.capture(), make([]byte, blk.MaxBytes)
	c.Effects = []board.Effect{write(1, 0, data[:partSize*mem.PageSize-blk.SectorSize]), write(1, 1<<39, data)}
	g.send(t, newSecondary(g.memory), c)
}

// TestLargestDeltas: no page takes more than its size, also one that only seems sparse.
func TestLargestDeltas(t *testing.T) {
	g := newGuest(1, partSize)
	s := newSecondary(g.memory)
	g.send(t, s, g.capture(upTo(0, partSize)...))
	for n := range partSize {
		copy(g.page(n), bytes.Repeat([]byte{0xff}, mem.PageSize))
		for sampled := range 9 {
			clear(g.page(n)[252*sampled:][:wordSize])
		}
	}
	if size := g.send(t, s, g.capture(upTo(0, partSize)...)); size < len(g.memory) || size > len(g.memory)*101/100 {
		t.Errorf("the changes of %d bytes take %d", len(g.memory), size)
	}
}

func TestWritesBehindTheOldEndNeedAResize(t *testing.T) {
	end := testDisks[0].Sectors
	behind, resize := write(0, end, make([]byte, blk.SectorSize)), ResizedTo(0, end+1)
	for i, effects := range [][]board.Effect{{resize, behind}, {behind, resize}, {ResizedTo(len(testDisks), 1)}} {
		g := newGuest(1, 16)
		c, primary := g.capture(), NewPrimary(time.Time{}, time.Second)
		for _, x := range effects {
			primary.Note(x)
		}
		primary.Take(c, Pause{})
		if err := newSecondary(g.memory).feed(g.enc.bytes(c)); (err == nil) != (i == 0) {
			t.Errorf("case %d: %v", i, err)
		}
	}
}
