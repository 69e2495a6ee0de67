package sim

import (
	"slices"

	"github.com/duet-ft/duet/ftlink/pair"
	"github.com/duet-ft/duet/hvd/lockstep"
)

// truth is what the world outside has seen of the VM, and which copy speaks
// for it now.
type truth struct {
	owner     *engine
	guest     *guest // the owner's
	boot      uint64
	history   []uint64                      // hash of each effect that has left or that the owner's state holds; 0: neither
	acked     [keyCount][clientCount]uint64 // the number of each client's newest write that it was told is done
	gone      []gone
	inherited pair.Block // the last block that its owner has lost to the heir
}

// gone is the history of a secondary that went live or is no more: what it had
// acknowledged may leave its primary late, whoever is live then.
type gone struct {
	boot    uint64
	history []uint64
}

// knows is the hash of an effect in the VM's history, 0 if it isn't there.
func (t *truth) knows(e effect) uint64 {
	if e.boot != t.boot || e.n > uint64(len(t.history)) {
		return 0
	}
	return t.history[e.n-1]
}

// unexplained is the number of the first effect in the VM's history that a guest hasn't made, or 0.
func (t *truth) unexplained(g *guest) int {
	for i, hash := range t.history {
		if hash != 0 && (i >= len(g.history) || g.history[i] != hash) {
			return i + 1
		}
	}
	return 0
}

// late says that a secondary that is gone knew an effect.
func (t *truth) late(e effect) bool {
	return slices.ContainsFunc(t.gone, func(s gone) bool {
		return s.boot == e.boot && e.n <= uint64(len(s.history)) && s.history[e.n-1] == e.hash
	})
}

// noteGone notes the history of a secondary that goes live or ends, up to the
// end of the log that it received.
func (w *World) noteGone(e *engine) {
	if e == nil || e.live != nil || e.follower == nil {
		return
	}
	for e.cp == nil && e.replay.failed == nil { // a checkpoint is applied before it is acknowledged
		do, err := e.replay.log.Step()
		if do == lockstep.Wait && err == nil {
			if more, _, err := e.replay.log.Refill(unasked{&e.replay.intake}, e.replay.refs.Stuck); more && err == nil {
				continue
			}
		}
		if do == lockstep.Wait || err != nil {
			break
		}
	}
	w.truth.gone = append(w.truth.gone, gone{e.guest.boot, e.guest.history})
	// One that diverged knows what it received no better than its primary does.
	if g := w.truth.guest; e.cp == nil && e.replay.failed != nil && w.level == lockstep.Received && g != nil {
		w.truth.gone = append(w.truth.gone, gone{g.boot, slices.Clone(g.history)})
	}
}

// unasked is log whose end nobody waits for.
type unasked struct{ *lockstep.Intake }

// Consumed implements lockstep.Source.
func (unasked) Consumed() func(lsn uint64) { return nil }

// checkLeaves follows an effect that leaves a guest.
func (w *World) checkLeaves(from *engine, e effect) {
	w.count.Effects++
	t := &w.truth
	known := t.knows(e)
	switch {
	case from == t.owner && known == e.hash:
		return
	case from != t.owner && t.late(e):
		// A packet that took long. If it is a write, it is fenced.
		w.count.Stale++
		return
	case from != t.owner:
		w.fail("%v lets effect %d of boot %d go, but %v is live and doesn't know it", from.p, e.n, e.boot, t.speaker())
		return
	case known != 0:
		w.fail("%v lets effect %d go; it isn't the one that left before", from.p, e.n)
		return
	}
	for uint64(len(t.history)) < e.n {
		t.history = append(t.history, 0)
	}
	t.history[e.n-1] = e.hash
}

// speaker names who is live, for people.
func (t *truth) speaker() string {
	if t.owner == nil {
		return "nobody"
	}
	return t.owner.p.String()
}

// checkGoLive follows a secondary that becomes the VM.
func (w *World) checkGoLive(e *engine) {
	w.count.GoLives++
	p, g, t := e.p, e.guest, &w.truth
	if g.boot != t.boot {
		w.fail("%v goes live with boot %d, the VM is at boot %d", p, g.boot, t.boot)
		return
	}
	if e.replay.other {
		w.fail("%v goes live and has read other bytes than its primary", p)
		return
	}
	if n := t.unexplained(g); n > 0 {
		w.fail("%v goes live and can't explain effect %d, which has left: it knows %d", p, n, len(g.history))
		return
	}
	w.checkAcked(p, func(key int) record {
		if !g.slots[key].loaded { // it still boots, and will get what is on the disk
			return w.volume.data[key].newest()
		}
		return g.slots[key].record
	})
	if w.died > 0 {
		w.failovers = append(w.failovers, w.now-w.died)
		w.died = 0
	}
	w.truth.gone = append(w.truth.gone, gone{g.boot, slices.Clone(g.history)})
	t.owner, t.guest, t.history = e, g, slices.Clone(g.history)
}

// givenTo says that the block gives the VM to a host, by a switchover. So does one that the host
// has read, and that a failed flush has undone since: the yielding copy will write it again.
func (w *World) givenTo(e *engine) bool {
	b := w.blockNow()
	if o := w.copyIn(pair.Yielding); o != nil && w.volume.blockUndone && b == o.machine.Block() {
		return true
	}
	if o := w.hosts[1-e.p.host]; o != nil && w.rollback.happened && o.machine.Block().Epoch > b.Epoch {
		b = o.machine.Block() // the volume has gone back since the partner wrote it
	}
	return b.Kind == pair.Pair && b.Owner == hostID(e.p.host) && b.Seed == e.p.machine.CurrentSeed()
}

// checkBoot follows a boot from the disk.
func (w *World) checkBoot(e *engine) {
	p := e.p
	if w.blockNow().Owner != hostID(p.host) {
		return // it was stopped while it was loaded, and may run at the other host by now: checkLeaves sees to it that nothing leaves
	}
	w.count.Boots++
	for key := range keyCount { // else the guest would rely on a write that no client was told of
		w.volume.evict(key)
	}
	if w.OneAtATime && w.count.Boots > 1 {
		w.fail("%v boots the VM anew: one fault at a time lost its state", p)
	}
	if !w.bootsStale(e) {
		w.checkAcked(p, func(key int) record { return w.volume.data[key].newest() })
	}
	w.truth.owner, w.truth.guest, w.truth.boot, w.truth.history = e, e.guest, e.guest.boot, nil
}

func (w *World) checkAcked(p *process, has func(key int) record) {
	for key, acked := range w.truth.acked {
		if r := has(key); r.behind(record{writes: acked}) {
			w.fail("%v goes live with %v for key %d, but clients were told that %v are done", p, r, key, acked)
		}
	}
}

// checkLanding follows a write that takes effect on the disk.
func (w *World) checkLanding(e *engine, key int, r record) {
	w.checkStale(e)
	if e != w.truth.owner {
		w.fail("a write of %v lands (key %d, %v) while %v is live", e.p, key, r, w.truth.speaker())
	}
	if had := w.volume.data[key].newest(); r.behind(had) {
		w.fail("a write of %v takes key %d back from %v to %v", e.p, key, had, r)
	}
}

// checkMachine follows what a role machine knows.
func (p *process) checkMachine() {
	epoch := p.machine.Block().Epoch
	if epoch < p.epoch && !p.w.volume.blockUndone {
		p.w.fail("%v goes back from epoch %d to %d", p, p.epoch, epoch)
	}
	p.epoch = epoch
}

// checkVerified follows an effect that a primary lets go by an acknowledgement. At
// level verified, its secondary has made the same one. Checkpoints have no other level.
func (w *World) checkVerified(from *engine, e effect) {
	o := w.hosts[1-from.p.host]
	verified := w.level == lockstep.Verified || from.cp != nil
	if !verified || from.gate.Mode() != lockstep.Acked || o == nil || o.engine == nil || o.engine.live != nil ||
		o.machine.CurrentSeed() != from.p.machine.CurrentSeed() {
		return
	}
	if g := o.engine.guest; e.boot != g.boot || e.n > uint64(len(g.history)) || g.history[e.n-1] != e.hash {
		w.fail("%v lets effect %d go, which %v has not executed with the same outcome", from.p, e.n, o)
	}
}

// checkGates follows a gate that was opened.
func (w *World) checkGates() {
	open := 0
	for _, p := range w.hosts {
		if p != nil && p.engine != nil && p.engine.live != nil && p.engine.gate.Mode() == lockstep.Open && p.leased() {
			open++
		}
	}
	if open > 1 {
		w.fail("both copies' effects leave at once")
	}
}

// copyIn is the process whose copy has a role, or nil.
func (w *World) copyIn(role pair.Role) *process {
	for _, p := range w.hosts {
		if p != nil && p.machine.Role() == role {
			return p
		}
	}
	return nil
}

// protected returns the primary and the secondary, nil for what isn't there.
func (w *World) protected() (live, standby *process) {
	return w.copyIn(pair.Primary), w.copyIn(pair.Secondary)
}

// checkUnprotected follows a VM that a user has wanted without a secondary for long,
// in a repaired world. Then it gets one again.
func (w *World) checkUnprotected() {
	if w.copyIn(pair.Alone) == nil || w.copyIn(pair.Standby) == nil {
		w.fail("a user wants no secondary, and there are %v and %v", w.hosts[0], w.hosts[1])
	}
	w.unprotect(false)
}

// checkEnd looks at what the repaired world made of itself.
func (w *World) checkEnd() {
	live, standby := w.protected()
	if live == nil || standby == nil {
		w.fail("not protected at the end: %v, %v, %v", w.hosts[0], w.hosts[1], w.blockNow())
		return
	}
	patience := w.repairTime/3 + 20*w.Link // where the link is slow, a commit of a guest that waits for its disk takes seconds
	for i, c := range w.clients {
		if c.lastReply < w.now-patience {
			w.fail("client %d got no reply since %v", i, c.lastReply)
		}
	}
	w.checkAcked(live, func(key int) record { return live.engine.guest.slots[key].record })
	w.checkClients()
}
