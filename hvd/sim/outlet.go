package sim

import (
	"github.com/duet-ft/duet/ftlink/pair"
	"github.com/duet-ft/duet/hvd/event"
	"github.com/duet-ft/duet/hvd/vdisk"
	"github.com/duet-ft/duet/hvd/virtio/blk"
	"github.com/duet-ft/duet/hvd/writecache"
)

// keySectors is how far the keys' blocks lie apart: each is on a page of its own.
const keySectors = writecache.PageSize / writecache.SectorSize

// commandOf is what the volume is asked for in the end.
func (w *World) commandOf(r *request) writecache.Command {
	if r.flush {
		return writecache.Command{Op: writecache.Sync}
	}
	data := &w.encoded[r.key]
	if *data == nil || decodeRecord(*data) != r.record {
		*data = block{r.record, r.record}.sectors()
	}
	return writecache.Command{Sector: uint64(r.key) * keySectors, Len: blockSectors, Data: *data}
}

// following is a guest that executes a log: what it was told is written is kept, in case that this copy goes live.
type following struct {
	*guest
	e *engine
}

// TakeEffects implements lockstep.Machine.
func (f following) TakeEffects() []effect {
	effects := f.guest.TakeEffects()
	for i := range effects {
		f.e.made(&effects[i])
	}
	return effects
}

// Apply implements lockstep.Machine.
func (f following) Apply(in event.Entry) error {
	if in.Kind == event.Point {
		return f.seek(in)
	}
	if in.Kind == event.Written {
		f.e.outlet.Trim(in.ID)
	}
	return f.guest.Apply(in)
}

// made takes what the guest was told is written.
func (e *engine) made(x *effect) {
	if x.kind != write {
		return
	}
	if !x.request.told {
		if !x.request.flush && !x.request.read {
			e.outlet.Bypassed()
		}
		return
	}
	e.outlet.Made(e.p.w.commandOf(&x.request))
	if !x.request.flush {
		e.wrote[x.request.key] = x.request.record
	}
}

// write begins to write what the guest was told is written, once.
func (e *engine) write() {
	if e.writes {
		return
	}
	e.writes = true
	if places := e.outlet.GoLive(e.p.losses(), e.led); len(places) > 0 {
		e.look(places, map[writecache.Place]*writecache.Found{})
	}
	e.disk()
}

// disk has the volume do what it may, and lets out what waited for it.
func (e *engine) disk() {
	if e.over || !e.writes {
		return
	}
	e.outlet.Leave()
	for _, c := range e.outlet.Next() {
		e.carryOut(c)
	}
}

// look reads what the volume has at places, one after the other.
func (e *engine) look(places []writecache.Place, found map[writecache.Place]*writecache.Found) {
	if len(places) == 0 {
		e.outlet.Resume(func(at writecache.Place) *writecache.Found { return found[at] })
		e.disk()
		e.answer()
		return
	}
	e.p.w.volume.read(e.p, int(places[0].Page), func(b block, err error) {
		if e.over {
			return
		}
		if err != nil {
			e.p.after(vdisk.Retry, func() { e.look(places, found) })
			return
		}
		page := &writecache.Found{}
		if copy(page.Data[:], b.sectors()); e.p.w.bugs.resumesBlindly {
			page.Data[0]++
		}
		found[places[0]] = page
		e.look(places[1:], found)
	})
}

// carryOut has the volume carry out a command, however often that takes.
func (e *engine) carryOut(c writecache.Command) {
	done := func() {
		session := e.p.losses()
		if e.p.w.bugs.trustsServer {
			session = e.p.failedFlushes
		}
		e.outlet.Clock(e.p.w.now)
		e.outlet.Done(c, session)
		e.disk()
		e.answer()
	}
	if c.Op == writecache.Sync && c.FUA && e.p.online != 0 {
		e.p.w.count.SkippedSyncs++
		e.p.after(0, func() { e.again(nil, nil, done) })
		return
	}
	if c.Op == writecache.Sync {
		e.sync(done)
		return
	}
	if e.p.w.bugs.flushOvertakes {
		e.p.after(0, done)
		done = func() {}
	}
	key, content := int(c.Sector/keySectors), onSectors(c.Data)
	if e.p.w.bugs.trustsFound && e.p.failedFlushes == 0 && e.p.w.volume.data[key] == content {
		e.p.after(0, done)
		return
	}
	e.store(key, content.newest(), c.FUA && !e.p.w.bugs.dropsFUA, done)
}

func (e *engine) store(key int, r record, fua bool, done func()) {
	e.p.w.volume.store(e, key, r, fua, func(err error) { e.again(err, func() { e.store(key, r, fua, done) }, done) })
}

func (e *engine) sync(done func()) {
	v := e.p.w.volume
	login := e.p.online
	c := command{p: e.p, port: e.p.host, login: login, kind: flushes, most: soon}
	v.take(c, func(*task) error { return nil }, func(err error) {
		e.again(v.flush(e.p, login, err), func() { e.sync(done) }, done)
	})
}

// again tries once more what has failed: nobody can be told any more.
func (e *engine) again(err error, try, done func()) {
	if e.over {
		return
	}
	if err == nil {
		done()
		return
	}
	if vdisk.Judge(err, 0) == vdisk.Refused {
		e.p.w.count.FencedWrites++
		e.p.step(pair.Faulted{Fault: pair.Refused})
		e.p.Regain()
	}
	e.p.after(vdisk.Retry, func() {
		if !e.over {
			try()
		}
	})
}

// answer has the guest's disk answer as the outlet says. A guest that stands still for a switchover may be waited for.
func (e *engine) answer() {
	if !e.takesInput() {
		return
	}
	e.outlet.Clock(e.p.w.now)
	if want := e.outlet.Answers(e.guest.answers); want != e.guest.answers {
		if want == blk.Nothing && !e.outlet.Past() {
			e.p.w.count.Backlogs++
		}
		e.input(event.Entry{Kind: event.Answers, ID: uint64(want)})
	} else if e.still.done != nil {
		e.standStill()
	}
}

// tellWritten tells the secondary what the volume has. A checkpoint says so itself.
func (e *engine) tellWritten() {
	if n := e.outlet.Written(); e.cp == nil && e.send != nil && e.guest.answers != blk.Done && n != e.told {
		e.told = n
		e.input(event.Entry{Kind: event.Written, ID: n})
	}
}

// Saved implements driver.Saver.
func (e *engine) Saved(f func()) {
	if e.p.w.bugs.savedEarly {
		f()
		return
	}
	e.outlet.Saved(f)
	e.outlet.Leave()
}

// settle readies the guest's disk for a secondary, and says whether it is: one of the release before knows only disks that answer when a request
// is done.
func (e *engine) settle(plain bool) bool {
	e.outlet.Plain(plain)
	e.answer()
	return !plain || e.guest.answers == blk.Done
}
