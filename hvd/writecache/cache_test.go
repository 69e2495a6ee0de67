package writecache

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/duet-ft/duet/hvd/virtio/blk"
)

// place is a sector that the test's guest uses.
type place struct {
	disk   int
	sector uint64
}

// few are sectors of two pages and two disks.
var few = []place{{0, 0}, {0, 1}, {0, 2}, {0, 7}, {0, 8}, {0, 9}, {1, 0}, {1, 1}}

// disk is what each place holds: the byte that fills it.
type disk [3 * pageSectors]byte

// bad is a sector that the volume can't read until it is written again.
const bad = 0xff

// segment is what a guest did between two flushes: what each place held at its end, and at any moment of it.
type segment struct {
	end  disk
	held [len(disk{})][]byte
}

// world is a guest, the outlets of its two copies, and a volume that loses what isn't synced.
type world struct {
	*rand.Rand
	places    []place
	longer    int // a write goes on to the next place in all but one of so many cases
	history   []segment
	live      *Outlet
	gate      []func() // holds back what the live copy does until the secondary has executed it
	standby   *Outlet  // nil: the VM runs alone
	saved     bool     // the standby's copy may take over
	found     disk     // what the host that takes over has read of the volume
	under     []Command
	now, safe disk // what the volume holds, and would hold without power
	told      int  // segments that clients know of
	logins    uint64
	skipped   int // syncs that FUA has made needless
}

func newWorld(seed uint64, limits Limits) *world {
	w := &world{Rand: rand.New(rand.NewPCG(seed, 7)), live: &Outlet{}, standby: &Outlet{}, saved: true, history: []segment{{}}}
	w.places, w.longer, w.live.Limits, w.standby.Limits = few, 2, limits, limits
	if limits.LongWrite > 0 { // whole pages, so that writes can be long
		w.places, w.longer = nil, 16
		for sector := range uint64(len(disk{})) {
			w.places = append(w.places, place{0, sector})
		}
	}
	w.live.GoLive(0, false)
	return w
}

// both has the guest ask its disk for something on both hosts.
func (w *world) both(x Command) {
	if w.standby != nil {
		w.standby.Made(x)
	}
	w.live.Made(x)
	w.gate = append(w.gate, w.live.Left)
}

func (w *world) write() {
	s, from := &w.history[len(w.history)-1], w.IntN(len(w.places))
	to, value := from+1, byte(w.IntN(3))
	for to < len(w.places) && w.places[to].disk == w.places[from].disk && w.places[to].sector == w.places[to-1].sector+1 && w.IntN(w.longer) > 0 {
		to++
	}
	data := bytes.Repeat([]byte{value}, (to-from)*SectorSize)
	w.both(Command{Disk: w.places[from].disk, Sector: w.places[from].sector, Len: uint64(to - from), Data: data})
	for i := from; i < to; i++ {
		s.end[i] = value
		s.held[i] = append(s.held[i], value)
	}
}

// flush has the guest flush, and then tell a client.
func (w *world) flush() {
	w.both(Command{Op: Sync})
	live, n := w.live, len(w.history)
	w.gate = append(w.gate, func() { live.Say(func() { w.told = n }) })
	w.history = append(w.history, segment{end: w.history[len(w.history)-1].end})
}

// seed makes a copy of the guest on the other host.
func (w *world) seed() {
	w.standby, w.saved = &Outlet{}, false
	w.standby.Limits = w.live.Limits
	w.live.Began()
	standby := w.standby
	w.live.Saved(func() { w.saved = w.standby == standby })
}

// land has the volume carry out one of the commands under way, in part if it fails.
func (w *world) land(x Command, fails bool) {
	if x.Op == Sync {
		if !fails && !x.FUA {
			w.safe = w.now
		}
		return
	}
	for i, p := range w.places {
		if p.disk == x.Disk && p.sector >= x.Sector && p.sector < x.Sector+x.Len && (!fails || w.IntN(2) == 0) {
			w.now[i] = x.Data[(p.sector-x.Sector)*SectorSize]
			if x.FUA && !fails {
				w.safe[i] = w.now[i]
			}
		}
	}
}

// restart ends the volume's server: what isn't synced may be lost, each sector for itself.
func (w *world) restart(power bool) {
	for _, x := range w.under {
		w.land(x, true)
	}
	for i := range w.now {
		if power && w.IntN(2) == 0 {
			w.now[i] = w.safe[i]
		}
	}
	w.safe = w.now
}

// takeOver has the standby's host go on alone.
func (w *world) takeOver() {
	w.restart(w.IntN(2) == 0)
	w.under, w.gate, w.live, w.standby = nil, nil, w.standby, nil
	if w.IntN(10) == 0 { // the first page of each disk
		for i, p := range w.places {
			if p.sector < pageSectors {
				w.now[i] = bad
			}
		}
	}
	w.safe = w.now
	w.live.GoLive(w.logins, false)
	w.found = w.now
}

// resume ends what takeOver began. The guest may have written more by now.
func (w *world) resume() {
	w.live.Resume(func(at Place) *Found {
		var page Found
		for i, p := range w.places {
			if p.disk == at.Disk && p.sector/pageSectors == at.Page {
				if w.found[i] == bad {
					page.Unread |= 1 << (p.sector % pageSectors)
				}
				copy(page.Data[p.sector%pageSectors*SectorSize:], bytes.Repeat([]byte{w.found[i]}, SectorSize))
			}
		}
		return &page
	})
}

func (w *world) step(t *testing.T) {
	switch n := w.IntN(100); {
	case n < 24:
		w.write()
	case n < 34:
		w.flush()
	case n < 48 && len(w.gate) > 0:
		for range 1 + w.IntN(len(w.gate)) {
			w.gate[0]()
			w.gate = w.gate[1:]
		}
	case n < 62 && w.live.doubtful:
		w.resume()
	case n < 62:
		w.under = append(w.under, w.live.Next()...)
	case n < 84 && len(w.under) > 0:
		i, fails := w.IntN(len(w.under)), w.IntN(10) == 0
		x := w.under[i]
		w.under = slices.Delete(w.under, i, i+1)
		w.land(x, fails)
		if !fails {
			epochs := w.live.Epochs()
			w.live.Done(x, w.logins)
			w.checkDurable(t, x, w.live.Epochs() < epochs)
		} else {
			w.live.Cache.Done(x, false)
		}
	case n == 93 && w.standby != nil:
		w.standby.Trim(w.live.Written())
	case n == 94 && w.standby == nil && !w.live.doubtful:
		w.seed()
	case n == 95 && !w.live.doubtful:
		w.restart(true) // what is under way is issued again, and comes to its end later
		w.logins++
	case n == 96 && w.standby != nil && w.saved:
		w.takeOver()
	}
	w.live.Leave()
	if w.live.Limits.Depth > 0 {
		w.live.Clock(time.Duration(len(w.history)) * tick)
		w.live.Answers(blk.All)
	}
	w.checkRead(t)
	w.checkSamples(t)
}

// checkDurable wants nothing in the volume's cache when an epoch has ended, with a sync or without.
func (w *world) checkDurable(t *testing.T, x Command, ended bool) {
	if ended && w.now != w.safe {
		t.Fatalf("an epoch counts as durable; the volume holds %v, and %v without power", w.now, w.safe)
	}
	if ended && x.FUA {
		w.skipped++
	}
}

// checkRead compares what a guest reads with what it wrote.
func (w *world) checkRead(t *testing.T) {
	i := w.IntN(len(w.places))
	data := bytes.Repeat([]byte{w.now[i]}, SectorSize)
	Apply(data, w.live.Read(w.places[i].disk, w.places[i].sector, 1))
	if want := w.history[len(w.history)-1].end[i]; data[0] != want && data[0] != bad {
		t.Fatalf("sector %v reads %d, want %d", w.places[i], data[0], want)
	}
}

// fits says that the volume holds all of the first n segments, and of the next one a part.
func (w *world) fits(n int) bool {
	for i, now := range w.safe {
		var before byte
		if n > 0 {
			before = w.history[n-1].end[i]
		}
		if now != bad && now != before && (n == len(w.history) || !slices.Contains(w.history[n].held[i], now)) {
			return false
		}
	}
	return true
}

// play has a guest write until all power fails, and looks at what is left.
func play(t *testing.T, seed uint64, limits Limits) *world {
	w := newWorld(seed, limits)
	for range 5 + w.IntN(150) {
		w.step(t)
	}
	w.restart(true)
	for n := w.told; n <= len(w.history); n++ {
		if w.fits(n) {
			return w
		}
	}
	t.Fatalf("seed %d: the volume holds %v; clients know of %d of %d segments: %s", seed, w.safe, w.told, len(w.history)-1, fmt.Sprint(w.history))
	return nil
}

// TestPowerCuts has all power fail at any moment, also behind a takeover: the volume holds what a guest wrote up to some moment, no earlier
// than the last flush that clients know of.
func TestPowerCuts(t *testing.T) {
	for seed := range uint64(20000) {
		play(t, seed, Limits{})
	}
}

// TestPowerCutsAtLimits is the same with long writes, epochs that end by their size, and a window
// of a few commands.
func TestPowerCutsAtLimits(t *testing.T) {
	for seed := range uint64(10000) {
		play(t, seed, Limits{Epoch: PageSize, LongWrite: PageSize, Depth: 1 + int(seed%3)})
	}
}
