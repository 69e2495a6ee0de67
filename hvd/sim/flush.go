package sim

import (
	"time"

	"github.com/duet-ft/duet/ftlink/pair"
	"github.com/duet-ft/duet/hvd/iscsi"
)

// pageCache is the state of the pages of a target that serves a Linux file. A page whose writeback
// fails is marked clean: it can be read until it is evicted, and no later flush writes it.
//
// Here the error always reaches the session that wrote the page. Linux may report it to another
// one, which no initiator can make up for: the volume check warns of such targets.
type pageCache struct {
	pages [keyCount + 3]cachedPage // the keys, the arbiter block and the two stamps

	fullUntil  time.Duration // flushes may fail until then
	flushTakes time.Duration
	slowFlush  time.Duration            // flushes take that long until then
	blocked    [portCount]time.Duration // Linux's target reads no command during a flush
}

type cachedPage struct {
	writer  *process // nil: the page is clean
	dropped bool     // it is clean, and not on the disk
}

const arbiterPage, stampPage = keyCount, keyCount + 1

// copyPage copies one page of the volume.
func copyPage(to, from *contents, page int) {
	switch {
	case page >= stampPage:
		to.stamps[page-stampPage] = from.stamps[page-stampPage]
	case page == arbiterPage:
		to.block = from.block
	default:
		to.data[page] = from.data[page]
	}
}

// sync is SYNCHRONIZE CACHE.
func (v *volume) sync(p *process, port int) (err error) {
	if !v.mayWrite(port) {
		return iscsi.ErrReservationConflict
	}
	if v.w.bugs.neverSyncs {
		return nil
	}
	v.medium.counter = v.counter
	for n, page := range v.pages {
		switch {
		case page.writer == nil:
		case page.writer == p && v.w.now < v.fullUntil && v.w.chance(70):
			v.pages[n], err = cachedPage{dropped: true}, iscsi.ErrStorage
			v.w.count.DroppedPages++
			v.blockUndone = v.blockUndone || n == arbiterPage
			v.w.after(v.w.between(0, 1500*time.Millisecond), func() { v.evict(n) })
		default:
			v.pages[n] = cachedPage{}
			copyPage(&v.medium, &v.contents, n)
		}
	}
	if err != nil {
		p.failedFlushes++
	}
	return err
}

// evict brings back what the disk has for a page whose writeback has failed.
func (v *volume) evict(n int) {
	if !v.pages[n].dropped {
		return
	}
	w := v.w
	v.pages[n] = cachedPage{}
	copyPage(&v.contents, &v.medium, n)
	w.count.EvictedPages++
	w.log("volume    evicts page %d", n)
	if n >= stampPage {
		return
	}
	if n != arbiterPage {
		if r := v.data[n].newest(); r.behind(record{writes: w.truth.acked[n]}) && !w.rollback.happened {
			w.fail("a failed flush leaves %v of key %d, but clients were told that %v are done", r, n, w.truth.acked[n])
		}
		return
	}
	w.idleSince, w.fit = [2]time.Duration{w.now, w.now}, [2]time.Duration{w.now, w.now}
}

// losses is iscsi.Session.Losses.
func (p *process) losses() uint64 {
	if p.w.bugs.trustsFlush {
		return p.online
	}
	return p.online + p.failedFlushes<<32
}

// Losses implements persist.Losses.
func (s *session) Losses() uint64 { return s.t.p.losses() }

// delayed returns when a command that would take effect at a time does so behind slow flushes.
func (v *volume) delayed(c command, at time.Duration) time.Duration {
	if wait := v.blocked[c.port] - v.w.now; wait > 0 {
		at += wait // on top of a stall, this may outlast both faults
		v.stuckUntil[c.p.host] = max(v.stuckUntil[c.p.host], at)
	}
	if c.kind == flushes && at < v.slowFlush {
		if at = min(at+v.flushTakes, v.slowFlush); v.lio() {
			v.blocked[c.port] = at
		}
	}
	return at
}

// served tells a process that its command is done, while slow flushes make that matter.
func (v *volume) served(t *task) {
	if t.err == nil && t.kind >= reads && t.port < daemon && v.w.now <= v.slowFlush {
		t.p.step(pair.VolumeBusy{})
	}
}

// fillPool has flushes fail for a while, often with a host's death in that time.
func (w *World) fillPool() {
	d := w.lasts(w.between(100*time.Millisecond, 2*time.Second))
	w.did(faultFull, both, "volume    fails flushes for %v", d)
	w.volume.fullUntil = max(w.volume.fullUntil, min(w.now+d, w.faultTime))
	w.killWithin(d)
}

// slowFlushes has each flush take up to twice as long as a lease lasts, or longer than a minute.
func (w *World) slowFlushes() {
	v, most := w.volume, 2*w.timing().Lease
	if w.Long {
		most = 80 * time.Second
	}
	v.flushTakes = w.between(most/8, most)
	d := w.lasts(w.between(v.flushTakes, 4*v.flushTakes))
	v.slowFlush = max(v.slowFlush, min(w.now+d, w.faultTime))
	w.did(faultSlowFlush, both, "volume    takes %v for each flush, for %v", v.flushTakes, d)
	w.killWithin(v.flushTakes)
}

// killWithin may kill a host during a fault that has just begun.
func (w *World) killWithin(d time.Duration) {
	if at, host := w.now+w.between(0, d), w.rng.IntN(2); !w.OneAtATime && at < w.faultTime && w.chance(50) {
		w.at(at, func() { w.kill(host) })
	}
}
