package ring

import (
	"errors"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/image/tier"
)

var errBroken = errors.New("input/output error")

// memory is a disk in memory.
type memory struct {
	mu     sync.Mutex
	room   int // how many segments there may be
	all    [Segments]*segment
	broken bool
	syncs  atomic.Int64
	bytes  atomic.Int64 // written
}

type segment struct {
	d    *memory
	bad  int  // the place of a block that can't be written; 0: there is none
	dead bool // nothing can be read
	b    []byte
	last [2]int // the last write: from, to
	old  []byte // what was there
}

func (d *memory) Open(i int) (Segment, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.all[i] == nil {
		return nil, fs.ErrNotExist
	}
	return d.all[i], nil
}

func (d *memory) Make(i int) (Segment, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.broken || d.room == 0 {
		return nil, ErrNoRoom
	}
	d.room--
	d.all[i] = &segment{d: d, b: make([]byte, SegmentSize)}
	return d.all[i], nil
}

func (s *segment) ReadAt(b []byte, at int64) (int, error) {
	s.d.mu.Lock()
	defer s.d.mu.Unlock()
	if s.dead {
		return 0, errBroken
	}
	return copy(b, s.b[at:]), nil
}

func (s *segment) WriteAt(b []byte, at int64) (int, error) {
	s.d.mu.Lock()
	defer s.d.mu.Unlock()
	if s.d.broken {
		return 0, errBroken
	}
	if n := s.bad - int(at); s.bad > 0 && n >= 0 && n < len(b) {
		return copy(s.b[at:], b[:n]), errBroken
	}
	s.last = [2]int{int(at), int(at) + len(b)}
	s.old = append([]byte{}, s.b[at:int(at)+len(b)]...)
	s.d.bytes.Add(int64(len(b)))
	return copy(s.b[at:], b), nil
}

func (s *segment) Sync() error {
	s.d.syncs.Add(1)
	return nil
}

func (s *segment) Close() error { return nil }

// tear undoes parts of the last write, as a power cut may: it goes by sectors.
func (s *segment) tear(r *rand.Rand) {
	for at := s.last[0]; at < s.last[1]; {
		end := min(at|511+1, s.last[1])
		if r.IntN(2) == 0 {
			copy(s.b[at:end], s.old[at-s.last[0]:])
		}
		at = end
	}
}

func texts(r *Ring, after uint64) string {
	var all []string
	r.Each(after, func(l api.LogLine) bool {
		all = append(all, l.Text)
		return true
	})
	return strings.Join(all, " ")
}

func say(r *Ring, text string) {
	r.Add(api.LogLine{At: time.Now(), Program: "p", Level: 6, Text: text})
}

func failing(t *testing.T) func(error) { return func(err error) { t.Errorf("told: %v", err) } }

// TestRounds fills the ring several times, and opens it anew in between: it has the newest lines, all that fit, in order.
func TestRounds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for _, room := range []int{Segments, 3, 1} {
			d := &memory{room: room}
			r := Open(d, failing(t))
			long := strings.Repeat("x", 3000)
			lines := (room + 2) * SegmentSize / len(long)
			for i := 1; i <= lines; i++ {
				r.Add(api.LogLine{At: time.Now(), Program: "p", Level: 6, Text: long})
				if i%50 == 0 {
					synctest.Wait()
					time.Sleep(2 * time.Minute) // slowly enough to be no flood
				}
				if i%3000 == 0 {
					r.Close()
					r = Open(d, failing(t))
				}
			}
			r.Close()
			r = Open(d, failing(t))
			first, last, n := uint64(0), uint64(0), 0
			r.Each(0, func(l api.LogLine) bool {
				if first == 0 {
					first = l.N
				} else if l.N != last+1 && l.N != last+1+skipped {
					t.Fatalf("line %d follows on %d", l.N, last)
				}
				last = l.N
				n++
				return l.Text == long
			})
			held := n * 3060
			if last != uint64(lines+(1+lines/3000)*skipped) || held < (room-1)*SegmentSize*9/10 || held > room*SegmentSize {
				t.Errorf("%d segments: %d lines up to %d of %d, %d MiB", room, n, last, lines, held>>20)
			}
			r.Close()
		}
	})
}

// TestPowerCuts tears the last write, again and again: what was synced before stays, and nothing else comes of it.
func TestPowerCuts(t *testing.T) {
	tier.OneGoroutine(t)
	synctest.Test(t, func(t *testing.T) {
		d, random := &memory{room: 2}, rand.New(rand.NewPCG(1, 2))
		said := []string{}
		for cut := range 300 {
			r := Open(d, failing(t))
			var kept []string
			r.Each(0, func(l api.LogLine) bool {
				kept = append(kept, l.Text)
				return true
			})
			// All but those of the last write are there, in order; of these any may be.
			at := 0
			for _, k := range kept {
				for at < len(said) && said[at] != k {
					at++
				}
				if at == len(said) {
					t.Fatalf("cut %d: %.20q was never said, or not then", cut, k)
				}
			}
			said = kept
			for batch := range 1 + random.IntN(3) {
				for i := range 1 + random.IntN(9) {
					text := fmt.Sprintf("%d/%d/%d/%s", cut, batch, i, strings.Repeat("y", random.IntN(900)))
					said = append(said, text)
					say(r, text)
				}
				time.Sleep(FlushEvery)
				synctest.Wait()
			}
			before := len(kept)
			r.Close()
			w := writer{disk: d}
			if err := w.find(); err != nil || int(w.last) < before {
				t.Fatalf("cut %d: the last line is %d, %v", cut, w.last, err)
			}
			d.all[w.i].tear(random)
		}
		if len(said) < 300 {
			t.Errorf("%d lines are left", len(said))
		}
	})
}

// TestBrokenDisk has a disk fail: the newest lines can be read all the while, and are written when it is back.
func TestBrokenDisk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d, told := &memory{room: 2, broken: true}, []error{}
		r := Open(d, func(err error) { told = append(told, err) })
		say(r, "one")
		time.Sleep(2 * RetryEvery)
		say(r, "two")
		time.Sleep(2 * RetryEvery)
		if got := texts(r, 0); got != "one two" || len(told) != 1 || !errors.Is(told[0], ErrNoRoom) {
			t.Errorf("while it is broken: %q, told %v", got, told)
		}
		d.mu.Lock()
		d.broken = false
		d.mu.Unlock()
		time.Sleep(RetryEvery)
		synctest.Wait()
		if len(told) != 2 || told[1] != nil {
			t.Errorf("told %v", told)
		}
		r.Close()
		r = Open(d, failing(t))
		defer r.Close()
		if got := texts(r, 0); got != "one two" {
			t.Errorf("on the disk: %q", got)
		}
	})
}

// TestBadBlocks has a disk with blocks that can't be written: each line is kept, once, in the segments' order, and people are told once.
func TestBadBlocks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d, told := &memory{room: 4}, []error{}
		for i := range d.all[:4] {
			if _, err := d.Make(i); err != nil {
				t.Fatal(err)
			}
		}
		d.all[1].bad, d.all[2].bad, d.all[3].bad = SegmentSize/2, 7, 500 // one can't even have a head, and one has nothing else
		r := Open(d, func(err error) { told = append(told, err) })
		text := strings.Repeat("x", 3000)
		for range 3 * 4 * SegmentSize / len(text) { // three rounds
			say(r, text)
			time.Sleep(4 * time.Second)
		}
		r.Close()
		if len(told) != 1 || !errors.Is(told[0], ErrPassed) || !errors.Is(told[0], errBroken) {
			t.Errorf("told %v", told)
		}
		r = Open(d, failing(t))
		defer r.Close()
		first, last := uint64(0), uint64(0)
		r.Each(0, func(l api.LogLine) bool {
			if first == 0 {
				first = l.N
			} else if l.N != last+1 {
				t.Fatalf("line %d follows on %d", l.N, last)
			}
			last = l.N
			return true
		})
		if held := (last - first) * uint64(len(text)); last < 3*4*SegmentSize/uint64(len(text)) || held < SegmentSize/2*9/10 { // the good half of segment 1, less a batch
			t.Errorf("the last line is %d, and %d KiB are held", last, held>>10)
		}
	})
}

// TestUnreadable opens a ring whose newest segment can't be read: it goes on in another one.
func TestUnreadable(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d, told := &memory{room: 3}, []error{}
		r := Open(d, failing(t))
		for range 3 * SegmentSize / 2 / 1000 {
			say(r, strings.Repeat("x", 1000))
			time.Sleep(time.Second)
		}
		r.Close()
		d.all[1].dead = true
		r = Open(d, func(err error) { told = append(told, err) })
		say(r, "new")
		r.Close()
		if len(told) != 1 || !errors.Is(told[0], ErrPassed) {
			t.Errorf("told %v", told)
		}
		r = Open(d, func(error) {})
		defer r.Close()
		if got := texts(r, 0); !strings.HasPrefix(got, "xxx") || !strings.HasSuffix(got, "x new") {
			t.Errorf("%d bytes, the last are %q", len(got), got[max(0, len(got)-20):])
		}
	})
}

// TestWear says what a year of lines costs a disk: README.md has the figures.
func TestWear(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := &memory{room: 4}
		r := Open(d, failing(t))
		for range 24 * 60 { // a line a minute
			say(r, strings.Repeat("z", 80))
			time.Sleep(time.Minute)
		}
		if d.syncs.Load() > 24*60+1 { // the head
			t.Errorf("%d writes a day for a line a minute", d.syncs.Load())
		}
		before := d.syncs.Load()
		for range 24 * 60 * 60 { // a line a second
			say(r, strings.Repeat("z", 80))
			time.Sleep(time.Second)
		}
		if n := d.syncs.Load() - before; n > 24*60*60/int64(FlushEvery/time.Second)+1 {
			t.Errorf("%d writes a day for a line a second", n)
		}
		before = d.syncs.Load()
		start := time.Now()
		r.Add(api.LogLine{At: start, Level: 3, Text: "trouble"})
		for d.syncs.Load() == before {
			time.Sleep(time.Millisecond)
			synctest.Wait()
		}
		if took := time.Since(start); took > urgentAfter+time.Millisecond {
			t.Errorf("trouble is on the disk after %v", took)
		}
		r.Close()
	})
}

// TestFlood has a program talk without end: the disk gets a bounded part of it, and the newest lines can be read.
func TestFlood(t *testing.T) {
	tier.OneGoroutine(t)
	synctest.Test(t, func(t *testing.T) {
		d := &memory{room: Segments}
		r := Open(d, failing(t))
		const hours = 5
		for i := range hours * 3600 {
			for range 20 {
				say(r, strings.Repeat("f", 1000))
			}
			say(r, fmt.Sprint(i))
			time.Sleep(time.Second)
		}
		if most := int64(hours * (hourly + 8*memorySize)); d.bytes.Load() > most || d.bytes.Load() < hours*hourly {
			t.Errorf("%d MiB in %d hours, at most %d", d.bytes.Load()>>20, hours, most>>20)
		}
		time.Sleep(2 * time.Hour)
		before := d.bytes.Load()
		r.Add(api.LogLine{Text: "panic", Level: urgent})
		time.Sleep(2 * urgentAfter)
		if d.bytes.Load() == before {
			t.Error("trouble hours after the flood waits as if it were part of it")
		}
		r.Close()
		r = Open(d, failing(t))
		defer r.Close()
		if got := texts(r, 0); !strings.HasSuffix(got, fmt.Sprintf(" %d panic", hours*3600-1)) {
			t.Errorf("the last line is %q", got[len(got)-20:])
		}
	})
}

// TestFollow waits for lines.
func TestFollow(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := Open(&memory{room: 1}, failing(t))
		defer r.Close()
		say(r, "old")
		last := uint64(0)
		changed := r.Each(0, func(l api.LogLine) bool { last = l.N; return true })
		go func() {
			time.Sleep(time.Hour)
			say(r, "new")
		}()
		<-changed
		if got := texts(r, last); got != "new" {
			t.Errorf("%q after a while", got)
		}
	})
}

func TestClean(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := &memory{room: 1}
		r := Open(d, failing(t))
		r.Add(api.LogLine{At: time.Date(-5, 1, 1, 0, 0, 0, 0, time.UTC), Program: "a b\n", Level: 99, Text: "\x1b[31mred\n\xff\tx" + strings.Repeat("ä", api.MaxLogText)})
		r.Close()
		r = Open(d, failing(t))
		defer r.Close()
		r.Each(0, func(l api.LogLine) bool {
			if l.Program != "a-b-" || l.Level != 7 || !strings.HasPrefix(l.Text, " [31mred ?\txä") || len(l.Text) > api.MaxLogText || !l.At.IsZero() {
				t.Errorf("%.99v", l)
			}
			return true
		})
	})
}

// TestDir keeps lines in a directory.
func TestDir(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "logs")
	r := Open(Dir(dir), failing(t))
	say(r, "one")
	r.Close()
	if info, err := os.Stat(filepath.Join(dir, "00")); err != nil || info.Size() != SegmentSize || info.Mode() != 0o600 {
		t.Fatalf("%v, %v", info, err)
	}
	// One that wasn't finished is made anew.
	if err := os.WriteFile(filepath.Join(dir, "01"), []byte("x"), 0o600); err != nil {
		t.Fatal(err)
	}
	if _, err := Dir(dir).Open(1); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("half a segment: %v", err)
	}
	r = Open(Dir(dir), failing(t))
	defer r.Close()
	say(r, "two")
	if got := texts(r, 0); got != "one two" {
		t.Errorf("%q", got)
	}
}

// TestMoved gives the ring's place to a copy of it, as the host's installation on another disk does: lines go there.
func TestMoved(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "logs")
	w := writer{disk: Dir(dir)}
	add := func(n uint64, text string) {
		t.Helper()
		if err := w.add(encode(api.LogLine{N: n, At: time.Now(), Program: "p", Text: text}), n); err != nil {
			t.Fatal(err)
		}
	}
	if err := w.find(); err != nil {
		t.Fatal(err)
	}
	add(1, "one")
	if err := os.Rename(dir, dir+".old"); err != nil {
		t.Fatal(err)
	}
	if err := os.CopyFS(dir, os.DirFS(dir+".old")); err != nil {
		t.Fatal(err)
	}
	add(2, "two")
	r := Open(Dir(dir), failing(t))
	defer r.Close()
	if got := texts(r, 0); got != "one two" {
		t.Errorf("at the new place: %q", got)
	}
}
