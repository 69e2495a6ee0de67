package sim

import (
	"encoding/binary"
	"slices"
	"time"

	"github.com/duet-ft/duet/hvd/board"
	"github.com/duet-ft/duet/hvd/event"
	"github.com/duet-ft/duet/hvd/internal/checkpoint"
	"github.com/duet-ft/duet/hvd/lockstep"
	"github.com/duet-ft/duet/hvd/mem"
	"github.com/duet-ft/duet/hvd/virtio/blk"
	"github.com/duet-ft/duet/hvd/writecache"
)

// The engine of a guest that can't be replayed; it mirrors hvd/vm/checkpoint*.go.
//
// Pages are costly, so the guest has two: one that its processors write, one that its devices do.
// Its exits also count pages that don't exist, so that it fills a checkpoint when the secondary is
// late. The rest of its state stays in the world, and a checkpoint carries its number.
const (
	cpuPage = iota
	devicePage
	pageCount

	mostPagesPerExit = 600
)

// checkpoints is what an engine has for such a guest.
type checkpoints struct {
	zero time.Duration // when the guest's time began, by the process' clock

	log     *checkpointLog // of a primary, else nil
	inputs  []event.Entry  // that wait for the next turn, or for room in a checkpoint
	wakes   time.Duration  // when the next turn is; 0: none is arranged
	turns   func()
	stalled bool

	decoder *checkpoint.Decoder // of a secondary
	sum     uint64              // of the memory at the last whole checkpoint
}

// checkpointLog is one log of a primary.
type checkpointLog struct {
	*checkpoint.Primary
	encoder *checkpoint.Encoder
	lsn     uint64
	wrote   [keyCount]record // since it began
	dirty   [pageCount]bool
	open    bool // the processors' page is writable, so that a write to it isn't logged
	pages   int  // that count as written since the last checkpoint
	damage  bool // a fault changes a bit of the next one
}

// captured is what the world keeps of a checkpoint.
type captured struct {
	guest *guest           // without its pages
	wrote [keyCount]record // that it was told is written; for the checks only
}

// beginCheckpoints begins a log where the guest stands.
func (e *engine) beginCheckpoints() {
	e.cp.log = &checkpointLog{
		Primary: checkpoint.NewPrimary(e.p.w.wall(), maxLag),
		encoder: checkpoint.NewEncoder(e.guest.ram, checkpoint.NewHashes(pageCount, 0), checkpoint.Format, true),
	}
}

// wake arranges for a turn of the loop after d, unless one comes sooner.
func (e *engine) wake(d time.Duration) {
	m, w := e.cp, e.p.w
	if at := w.now + d; m.wakes == 0 || at < m.wakes {
		m.wakes = at
		w.atIn(at, e.p, m.turns)
	}
}

// turn does what is due, and lets the guest run if it may.
func (e *engine) turn() {
	m, w := e.cp, e.p.w
	if m.wakes == 0 || m.wakes > w.now {
		return // an earlier turn has replaced this one
	}
	if m.wakes = 0; !e.takesInput() {
		return
	}
	if e.still.done != nil {
		e.stayPaused()
		return
	}
	e.deliverInputs()
	for e.checkpointIfDue(); !e.checkpointFull() && e.guest.busy(); e.checkpointIfDue() {
		e.runToExit()
	}
	switch full := e.checkpointFull(); {
	case full && !m.stalled:
		w.count.Stalls++
	case !full && len(m.inputs) > 0:
		e.wake(0)
	}
	m.stalled = e.checkpointFull()
	e.release()
}

// runToExit runs the guest. Its processors race, so no second execution would be the same.
func (e *engine) runToExit() {
	g, w := e.guest, e.p.w
	g.acc ^= w.rng.Uint64()
	if _, err := g.Run(lockstep.Free); err != nil {
		w.fail("%v: %v", e.p, err)
	}
	e.writePage(cpuPage, binary.LittleEndian.AppendUint64(nil, g.acc))
	if l := e.cp.log; l != nil {
		l.pages += w.rng.IntN(mostPagesPerExit)
	}
	e.gateEffects()
	e.answer()
}

// writePage writes to the guest's memory, somewhere in a page.
func (e *engine) writePage(page int, data []byte) {
	g := e.guest
	copy(g.page(page)[g.acc%mem.PageSize:], data)
	switch l := e.cp.log; {
	case l == nil:
	case page == devicePage:
		l.dirty[page] = !e.p.w.bugs.missesDevicePage
	case !l.open:
		l.dirty[page], l.open = true, true
	case !l.dirty[page]:
		e.p.w.count.HotWrites++
	}
}

func (g *guest) page(n int) []byte { return g.ram[n*mem.PageSize:][:mem.PageSize] }

// deliverInputs gives the guest the time, and the inputs that wait if the next checkpoint has room.
func (e *engine) deliverInputs() {
	m := e.cp
	now := e.p.time() - m.zero
	if before := time.Duration(e.guest.now); now < before {
		e.p.w.fail("%v: the guest's time goes back from %v to %v", e.p, before, now)
	}
	e.apply(event.Entry{Kind: event.Time, Now: uint64(now)})
	if !e.checkpointFull() {
		for _, in := range m.inputs {
			e.apply(in)
		}
		m.inputs = m.inputs[:0]
	}
}

// apply gives a device an input.
func (e *engine) apply(in event.Entry) {
	if in.Kind == event.DiskDone {
		e.tracker.Done(in.Disk, in.ID)
	}
	if err := e.guest.Apply(in); err != nil {
		e.p.w.fail("%v: %v", e.p, err)
	}
	if len(in.Data) > 0 {
		e.writePage(devicePage, in.Data)
	}
	e.gateEffects()
}

// gateEffects sends what the guest did to the gate, behind the next checkpoint.
func (e *engine) gateEffects() {
	effects, l, w := e.guest.TakeEffects(), e.cp.log, e.p.w
	if l == nil {
		e.take(effects, 0)
		return
	}
	for i := range effects {
		r := &effects[i].request
		if !r.told || r.flush { // somebody waits for it
			l.Want()
		}
		if r.told && !r.flush {
			l.wrote[r.key] = r.record
		}
		if effects[i].kind == write && (r.flush || !w.bugs.dropsToldWrite) {
			c := w.commandOf(r)
			x := blk.Request{Op: blk.OpWrite, Sector: c.Sector, Len: len(c.Data), Data: c.Data, Told: r.told}
			if r.flush {
				x.Op = blk.OpFlush
			}
			l.Note(board.Effect{Kind: board.DiskRequest, Request: x})
		}
	}
	next := l.Next()
	if w.bugs.leavesEarly {
		next--
	}
	e.take(effects, next)
}

// checkpointFull says that the guest has to wait for the next checkpoint to be taken.
func (e *engine) checkpointFull() bool { return e.cp.log != nil && e.cp.log.Full(e.cp.log.pages) }

func (e *engine) checkpointIfDue() {
	l := e.cp.log
	if l == nil || l.UnderWay() {
		return
	}
	if e.guest.answers != blk.All && e.gate.Held() > 0 { // the cache drains only behind a checkpoint
		l.Want()
	}
	if wait := l.Due(l.pages, !e.guest.busy()).Sub(e.p.w.wall()); wait > 0 {
		e.wake(wait)
		return
	}
	e.takeCheckpoint()
}

// takeCheckpoint takes one, and sends it in two pieces, between which anything may happen.
func (e *engine) takeCheckpoint() {
	p, w, l := e.p, e.p.w, e.cp.log
	w.count.Checkpoints++
	rest := *e.guest
	rest.ram = nil
	c := checkpoint.Checkpoint{
		State:   binary.LittleEndian.AppendUint64(nil, uint64(len(w.captured))),
		Written: e.outlet.Written(), MemorySum: checkpoint.Sum(e.guest.ram),
	}
	w.captured = append(w.captured, captured{rest.clone(), l.wrote})
	c.Logged = e.comparePages()
	l.pages = 0
	stood := w.between(0, 500*time.Microsecond)
	l.Take(&c, checkpoint.Pause{From: w.wall().Add(-stood), Until: w.wall(), Idle: !e.guest.busy()})

	var log []byte
	for entry := range l.encoder.Encode(&c) {
		log = append(log, entry...)
	}
	l.encoder.HashAhead(checkpoint.Cycle(pageCount) / pageCount)
	if l.damage {
		log[len(log)-1] ^= 1
	}
	from, cut := l.lsn, 1+int(w.rng.Uint64()%uint64(len(log)-1))
	l.lsn += uint64(len(log))
	e.send(from, log[:cut])
	packing := 2 * time.Millisecond
	if w.chance(10) { // a large one
		packing = maxLag
	}
	p.after(w.between(0, packing), func() {
		if e.over || e.cp.log != l {
			return
		}
		p.load.pace.Sent(w.wall(), l.lsn)
		l.Packed(l.lsn)
		e.send(from+uint64(cut), log[cut:])
		e.freeze()
	})
}

// comparePages is the encoder's part of a pause, and returns how many pages were logged.
func (e *engine) comparePages() int {
	l := e.cp.log
	var written []int
	for page, dirty := range l.dirty {
		if dirty {
			written = append(written, page)
		}
	}
	clear(l.dirty[:])
	l.encoder.Plan(written, 1)
	l.encoder.Compare(0)
	if slices.Contains(l.encoder.Finish(), cpuPage) && !e.p.w.bugs.staysWritable {
		l.open = false
	}
	return len(written)
}

// stayPaused is a turn of a guest that stands still for a switchover. Its log ends with a
// checkpoint that is taken when nothing is under way.
func (e *engine) stayPaused() {
	l := e.cp.log
	if l == nil {
		return
	}
	e.deliverInputs()
	e.release()
	e.outlet.Split()
	e.disk()
	switch {
	case l.UnderWay():
	case e.gate.Held() > 0 || e.checkpointFull():
		e.takeCheckpoint()
	case e.inflight == 0 && len(e.cp.inputs) == 0 && e.outlet.Idle():
		if !e.p.w.bugs.noLastCheckpoint {
			e.takeCheckpoint()
		}
		e.still.cut = true
		e.still.done(l.lsn)
	}
}

// followCheckpoints is execute for such a guest: it applies the checkpoints that have come whole.
func (e *engine) followCheckpoints() {
	m, r, w := e.cp, &e.replay, e.p.w
	for !e.over && e.live == nil && r.failed == nil && !r.over {
		pieces, closed := r.intake.Take()
		for _, piece := range pieces {
			r.failed = m.decoder.Feed(piece.LSN, piece.Bytes, e.applyCheckpoint)
		}
		if len(pieces) > 0 && checkpoint.Sum(e.guest.ram) != m.sum {
			w.fail("%v: its memory isn't that of its last whole checkpoint", e.p)
		}
		switch r.over = closed; {
		case r.failed != nil:
			if w.count.Damaged++; !w.damaged {
				w.fail("%v refuses a checkpoint that no fault has damaged: %v", e.p, r.failed)
			}
			e.ended(r.failed)
		case closed:
			if m.decoder.Received() > m.decoder.Applied() {
				w.count.CutOff++
			}
		case len(pieces) == 0:
			if consumed := r.intake.Consumed(); consumed != nil {
				consumed(m.decoder.Applied())
			}
			return
		}
	}
}

// applyCheckpoint takes all but the pages of a checkpoint.
func (e *engine) applyCheckpoint(c *checkpoint.Checkpoint) {
	state := e.p.w.captured[binary.LittleEndian.Uint64(c.State)]
	state.guest.ram = e.guest.ram
	e.guest, e.wrote, e.cp.sum = state.guest, state.wrote, c.MemorySum
	e.keepTime()
	for _, x := range c.Effects {
		if r := x.Request; r.Op == blk.OpFlush {
			e.outlet.Made(writecache.Command{Op: writecache.Sync})
		} else {
			e.outlet.Made(writecache.Command{Sector: r.Sector, Len: blockSectors, Data: r.Data})
		}
	}
	e.outlet.Trim(c.Written)
	e.p.w.checkCarried(e)
	e.follower.Executed(e.cp.decoder.Applied(), e.cp.decoder.Applied())
}

// keepTime has the guest's time continue from a state that is new on this host.
func (e *engine) keepTime() {
	if !e.p.w.bugs.hostsTime {
		e.cp.zero = e.p.time() - time.Duration(e.guest.now)
	}
}

// checkCarried fails if a write that a secondary's guest was told is done is neither in that host's
// write cache nor on the volume's disk.
func (w *World) checkCarried(e *engine) {
	for key, wrote := range e.wrote {
		b := w.volume.medium.data[key]
		if !b.newest().behind(wrote) || w.rollback.happened {
			continue
		}
		data := b.sectors()
		writecache.Apply(data, e.outlet.Read(0, uint64(key)*keySectors, blockSectors))
		if has := onSectors(data).newest(); has.behind(wrote) {
			w.fail("%v has %v for key %d, but its guest was told that %v is written", e.p, has, key, wrote)
		}
	}
}

// checkCaughtUp fails if PAIR is asked for while the secondary lacks the checkpoint behind what has
// left. Few histories have the primary die in that moment, which checkGoLive would need.
func (w *World) checkCaughtUp(p *process) {
	if w.Kind != Checkpoints || p == nil || p.engine == nil || p.leads() != w.truth.owner {
		return
	}
	if n := w.truth.unexplained(p.engine.guest); n > 0 {
		w.fail("%v counts as caught up and can't explain effect %d, which has left", p, n)
	}
}

// checkHandedOver fails if a switchover gives the other host less than all of the guest.
func (w *World) checkHandedOver(to *engine) {
	if g, was := to.guest, w.truth.guest; g.acc != was.acc || !slices.Equal(g.ram, was.ram) {
		w.fail("%v leads, and its guest isn't the one that stood still", to.p)
	}
}
