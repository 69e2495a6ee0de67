package sim

import (
	"errors"
	"math"
	"time"

	"github.com/duet-ft/duet/hvd/diskref"
	"github.com/duet-ft/duet/hvd/driver"
	"github.com/duet-ft/duet/hvd/event"
	"github.com/duet-ft/duet/hvd/internal/checkpoint"
	"github.com/duet-ft/duet/hvd/lockstep"
)

// readPatience is how long a secondary waits for the volume until it asks its
// primary.
const readPatience = 50 * time.Millisecond

// replay is what the engine of a secondary keeps.
type replay struct {
	log     lockstep.Secondary[effect]
	intake  lockstep.Intake
	refs    *diskref.Ahead
	other   bool   // a reference was read that the volume has other bytes for
	told    uint64 // the last verified LSN that was acknowledged
	late    uint64 // by how many micro-operations its counter is late
	arrange bool   // goOn has arranged for execute
	begun   bool
	over    bool  // it has executed all of a log that has ended
	failed  error // why it ended
}

// follow has an engine follow a log that begins where its guest stands.
func (e *engine) follow(f *driver.Follower) {
	base := e.guest.base()
	e.follower = f
	e.replay = replay{refs: diskref.NewAhead(base)}
	e.replay.log = lockstep.Secondary[effect]{Machine: following{e.guest, e}, Log: lockstep.NewReplayer(base)}
	e.replay.log.Log.Resolve = e.resolve
	e.p.load.busy = 0
	if e.cp != nil {
		e.cp.decoder = checkpoint.NewDecoder(e.guest.ram, checkpoint.NewHashes(pageCount, 0))
		e.cp.sum = checkpoint.Sum(e.guest.ram)
	}
}

// Replay implements driver.Replica.
func (e *engine) Replay(ended func(error)) {
	e.ended, e.replay.begun = ended, true
	e.goOn()
}

// Feed implements driver.Replica.
func (e *engine) Feed(lsn uint64, log []byte) error {
	taken, err := e.replay.intake.Add(lsn, log)
	if !taken || err != nil {
		return err
	}
	if e.cp != nil { // checkpoints refer to nothing
		e.goOn()
		return nil
	}
	if err := e.replay.refs.Scan(lsn, log); err != nil {
		return err
	}
	e.fetch()
	if e.p.w.bugs.ackUnexecuted {
		e.follower.Executed(e.replay.refs.Held(), e.replay.refs.Held())
	}
	e.goOn()
	return nil
}

// Consumed implements driver.Replica.
func (e *engine) Consumed(f func(lsn uint64)) {
	if e.p.w.bugs.neverConsumed {
		return
	}
	counted := func(lsn uint64) {
		if e.replay.log.Log.Resolving() {
			e.p.w.count.CutShort++
		}
		f(lsn)
	}
	if lsn, over := e.replay.intake.AskConsumed(counted); over {
		f(lsn)
		return
	}
	e.goOn()
}

// GoOn implements driver.Replica.
func (e *engine) GoOn() {
	if !e.p.w.bugs.neverGoesOn {
		e.replay.intake.GoOn()
		e.goOn()
	}
}

// Limit implements driver.Replica.
func (e *engine) Limit() uint64 {
	if e.p.w.bugs.ackUnlimited {
		return math.MaxUint64
	}
	return e.replay.intake.Limit()
}

// Steps implements driver.Replica.
func (e *engine) Steps() uint64 { return e.guest.pos }

// GiveUp implements driver.Replica.
func (e *engine) GiveUp() { e.p.w.fail("%v doesn't get on", e.p) }

// Close implements driver.Replica.
func (e *engine) Close() {
	e.replay.intake.Close()
	e.goOn()
}

// goOn arranges for the guest to execute what there is, some time later.
func (e *engine) goOn() {
	p, r := e.p, &e.replay
	if r.arrange || !r.begun {
		return
	}
	r.arrange = true
	lag := p.w.between(0, 5*time.Millisecond)
	switch {
	case p.w.Link > 0 || p.w.Speed > 0:
		lag = 0
	case (p.w.chance(3) || p.w.bugs.ackUnlimited) && !p.w.Deaths: // the later it takes over, the sooner that mistake is found
		lag = p.w.between(0, 300*time.Millisecond)
	}
	p.after(lag, func() {
		r.arrange = false
		e.execute()
	})
}

// execute runs the guest until it has nothing to do.
func (e *engine) execute() {
	if e.cp != nil {
		e.followCheckpoints()
		return
	}
	r := &e.replay
	for !e.over && e.live == nil && r.failed == nil && !r.over {
		do, err := r.log.Step()
		e.guest.takeIssued()
		if err != nil {
			e.diverge(err)
			return
		}
		if do != lockstep.Wait {
			continue
		}
		e.acknowledge()
		more, over, err := r.log.Refill(&r.intake, r.refs.Stuck)
		if err != nil {
			e.p.w.fail("%v: %v", e.p, err)
		}
		if r.over = over; !more {
			return
		}
	}
}

// acknowledge tells how far the guest is, if that is news.
func (e *engine) acknowledge() {
	r := &e.replay
	if verified := r.log.Verified(); verified != r.told {
		r.told = verified
		e.follower.Executed(e.Held(r.log.Log.Received()), verified)
	}
}

// diverge follows a fingerprint that differs. Only the fault that makes one
// may be its cause: of this copy, or of the one that it follows, which was a
// replica when it had it and took over before that showed.
func (e *engine) diverge(err error) {
	w := e.p.w
	e.replay.failed = err
	if !errors.Is(err, lockstep.ErrDiverged) || e.guest.flipped == 0 && w.truth.guest.flipped == 0 {
		w.fail("%v diverged by itself: %v", e.p, err)
		return
	}
	w.log("%v %v", e.p, err)
	w.count.Divergences++
	e.ended(err)
}

// fetch reads what the log refers to.
func (e *engine) fetch() {
	r := &e.replay
	for _, ref := range r.refs.Start() {
		over := false
		once := func(do func()) {
			if !over && !e.over && e.live == nil {
				do()
				e.progress()
			}
			over = true
		}
		e.p.w.volume.read(e.p, int(ref.Sector/keySectors), func(x block, err error) {
			once(func() {
				if err != nil {
					e.ask(ref)
				} else if !r.refs.Read(ref, x.sectors()) {
					e.otherBytes(ref)
					e.ask(ref)
				}
			})
		})
		e.p.after(readPatience, func() { once(func() { e.ask(ref) }) })
	}
}

// progress tells that something has come that the log refers to.
func (e *engine) progress() {
	e.fetch()
	e.follower.Holds(e.replay.refs.Held())
	e.goOn()
}

// otherBytes: the volume's block isn't what the primary has read. Only a primary
// that has left this copy behind may have changed it.
func (e *engine) otherBytes(r diskref.Ref) {
	e.replay.other = true
	if o := e.p.leads(); o != nil && o.gate.Mode() == lockstep.Acked {
		e.p.w.fail("%v reads block %d, which isn't what its primary read: a write has left that it can't know of", e.p, r.Sector)
	}
}

// ask has the primary send what a read has read.
func (e *engine) ask(r diskref.Ref) {
	e.replay.refs.Failed(r)
	e.p.w.count.AskedReads++
	_ = e.follower.Want(r.Disk, r.ID) // a stream that broke is told elsewhere
}

// Give implements driver.Replica.
func (e *engine) Give(disk int, id uint64, data []byte) error {
	if e.over || e.live != nil {
		return nil
	}
	if err := e.replay.refs.Given(disk, id, data); err != nil {
		return err
	}
	e.progress()
	return nil
}

// resolve makes a completion of a reference.
func (e *engine) resolve(x event.Entry) (event.Entry, bool) {
	done, ok := e.replay.refs.Resolve(x)
	if ok {
		done.Data = onSectors(done.Data).encode()
	}
	return done, ok
}

// Held implements driver.Replica.
func (e *engine) Held(received uint64) uint64 {
	if e.p.w.bugs.ackUnheld {
		return received
	}
	if e.cp != nil { // a checkpoint counts only when it is whole
		return e.cp.decoder.Applied()
	}
	return e.replay.refs.Held()
}
