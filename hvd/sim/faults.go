package sim

import (
	"time"

	"github.com/duet-ft/duet/ftlink/arbiter"
	"github.com/duet-ft/duet/ftlink/pair"
	"github.com/duet-ft/duet/hvd/driver"
	"github.com/duet-ft/duet/hvd/lockstep"
)

// nextFault lets something break and arranges for the next.
func (w *World) nextFault() {
	if w.now >= w.faultTime {
		return
	}
	times := w.plan.times['f']
	if w.OneAtATime {
		live, standby := w.protected()
		switch {
		case w.now <= w.sound || live == nil || standby == nil:
		case w.Deaths:
			w.inject('f', func() {
				w.died = w.now
				w.end(live.host, true)
			})
		default:
			w.inject('f', w.fault)
		}
		w.after(within(times, 20*time.Millisecond, 300*time.Millisecond), w.nextFault)
		return
	}
	for range 1 + times.IntN(2) {
		w.inject('f', w.fault)
	}
	most := 2 * time.Second
	if w.Long { // else no host would wait in peace for as long as the heir has to
		most = time.Minute
	}
	w.after(within(times, 20*time.Millisecond, most), w.nextFault)
}

// lasts notes that what is broken now stays so for d, and that it takes a
// second more until all have noticed that it is repaired.
func (w *World) lasts(d time.Duration) time.Duration {
	w.sound = max(w.sound, w.now+d+time.Second)
	return d
}

func (w *World) fault() {
	host := w.rng.IntN(2)
	switch w.rng.IntN(16) {
	case 0, 1, 2:
		w.kill(host)
	case 3:
		if p := w.hosts[host]; p != nil && !p.paused {
			w.count.Pauses++
			most := 2 * time.Second
			if w.chance(60) { // about as long as the other host takes to go on
				most = 500 * time.Millisecond
			}
			d := w.lasts(w.between(10*time.Millisecond, most))
			switch e := p.engine; {
			case !w.OneAtATime && w.chance(30):
				d = w.lasts(w.between(d, 5*time.Second))
				w.did(faultHang, host, "%v hangs in its loop for %v", p, d)
				p.hang(d)
				return
			case e.takesInput() && w.chance(70):
				e.freezes = d // right behind the next log that lets an effect go, once that is acknowledged
			default:
				p.pause(d)
				if !w.impatient && d <= pair.DefaultStall-tickEvery { // ticks are coarser here than the product's
					w.stalled = w.now + d
				}
			}
			w.did(faultFreeze, host, "%v freezes for %v", p, d)
			if d > pair.DefaultStall {
				w.loseLeader()
			}
		}
	case 4, 5, 6:
		w.cutPaths()
	case 7:
		w.volumeFault(host)
	case 8:
		w.loseReplies()
	case 9:
		w.disturb(host)
	case 10:
		w.network.loss = [2]int{w.rng.IntN(30), w.rng.IntN(30)}
		w.network.lag = w.between(0, 100*time.Millisecond)
		w.did(faultLossy, both, "network   loses %d and %d percent, up to %v late", w.network.loss[0], w.network.loss[1], w.network.lag)
		w.after(w.lasts(w.between(100*time.Millisecond, 2*time.Second)), func() {
			w.network.loss, w.network.lag = [2]int{}, 0
		})
	case 11:
		w.rare(host)
	case 12:
		w.volume.failing = 10 + w.rng.IntN(60)
		w.did(faultMedium, both, "volume    fails %d percent of reads and writes", w.volume.failing)
		w.after(w.lasts(w.between(100*time.Millisecond, 2*time.Second)), func() { w.volume.failing = 0 })
	case 13:
		w.restartVolume()
	case 14:
		w.fillPool()
	case 15:
		w.slowFlushes()
	}
}

// rare is what would end most histories too early: both lose power, a user stops the VM, the guest
// asks for a reset or outruns state transfers, or a cable is pulled. The guest survives only the
// last two with its memory.
func (w *World) rare(host int) {
	kind := w.rng.IntN(4)
	if w.OneAtATime {
		kind = 3
	}
	switch kind {
	case 0:
		w.did(faultPower, both, "both lose power")
		w.kill(0)
		w.kill(1)
	case 1:
		if p := w.hosts[host]; p != nil {
			w.did(moveStop, host, "%v is told to stop", p)
			p.call(func(d *driver.Driver) {
				switch p.machine.Role() {
				case pair.Receiving, pair.Secondary, pair.Diverged: // the VM runs elsewhere
				default:
					w.stopped[p.incarnation] = true
				}
				d.Command(pair.Stop, func(error) {})
			})
		}
	case 2:
		if p := w.hosts[host]; p != nil && p.engine.takesInput() {
			w.did(faultReset, host, "%v: the guest asks for a reset", p)
			p.engine.ended(lockstep.ErrReset)
		}
	case 3:
		if w.noCounter { // these worlds keep their histories, for the seeds of mutations
			return
		}
		if w.chance(50) {
			w.outrun()
			return
		}
		d := w.lasts(w.between(100*time.Millisecond, 4*time.Second))
		w.pullCable(host, min(d, w.faultTime-w.now), w.chance(70))
	}
}

// atTheWorstMoment lets something break just when a copy's role changes. When only
// one thing may break at a time, that is in the middle of a switchover.
func (w *World) atTheWorstMoment(role pair.Role) {
	times, often := w.plan.times['w'], 4
	if w.OneAtATime {
		often = 25
	}
	moving := role == pair.Pausing || role == pair.Yielding
	if w.now >= w.faultTime || w.OneAtATime && (!moving || w.now <= w.sound) || times.IntN(100) >= often {
		return
	}
	w.after(within(times, 0, 6*time.Millisecond), func() {
		if w.OneAtATime && w.now <= w.sound {
			return
		}
		w.inject('w', func() {
			host := w.rng.IntN(2)
			switch w.rng.IntN(7) {
			case 0:
				w.cutPaths()
			case 1:
				w.loseReplies()
			case 2:
				w.volumeFault(host)
			case 3:
				w.restartVolume()
			default:
				w.kill(host)
			}
		})
	})
}

// kill ends a process, or its host with it, and starts a new one later.
func (w *World) kill(host int) {
	if w.hosts[host] != nil {
		w.end(host, w.chance(50))
	}
}

// end ends a process, or its host, which starts again later.
func (w *World) end(host int, whole bool) {
	w.count.Kills++
	p := w.hosts[host]
	w.did(faultKill, host, "%v is killed%s", p, map[bool]string{true: ", and its host with it"}[whole])
	if p.kill(whole); whole {
		w.loseLeader()
	}
	w.after(w.lasts(w.between(10*time.Millisecond, 3*time.Second)), func() {
		if w.hosts[host] == nil {
			w.startProcess(host)
		}
	})
}

// loseLeader follows the death or freeze of a host, which has led a mirrored volume in half of the
// cases. Once the other host has the vote, it serves without what wasn't flushed, and with all
// registrations.
func (w *World) loseLeader() {
	if !w.Mirror || w.chance(50) {
		return
	}
	d := w.lasts(w.between(150*time.Millisecond, time.Second))
	w.did(faultRestart, both, "volume    gets a new leader within %v", d)
	w.count.NewLeaders++
	w.restartFor(d, false, true)
}

// restartFor restarts the volume, which is down for d.
func (w *World) restartFor(d time.Duration, forgets, power bool) {
	w.volume.restart(forgets, power)
	starts := w.volume.starts
	w.after(d, func() { w.volume.down = w.volume.down && starts != w.volume.starts })
}

// cutPaths breaks one or both paths, in one direction or both.
func (w *World) cutPaths() {
	w.count.Cuts++
	which, way := w.rng.IntN(4), w.rng.IntN(3)
	heal := w.lasts(w.between(20*time.Millisecond, 3*time.Second))
	for path := pair.Direct; path <= pair.Management; path++ {
		for sender := range 2 {
			if which < 2 && int(path-pair.Direct) != which || way < 2 && sender != way {
				continue
			}
			w.did(faultCut, both, "network   path %v from %c is cut for %v", path, 'a'+sender, heal)
			w.network.cutPath(path, sender)
			w.after(heal, func() { w.network.healPath(path, sender) })
		}
	}
}

// volumeFault makes the volume slow, or out of reach for one host or both.
func (w *World) volumeFault(host int) {
	w.count.VolumeFaults++
	if !w.OneAtATime && w.chance(20) { // while commands are on their way
		w.after(w.between(0, 300*time.Millisecond), func() { w.disturb(w.rng.IntN(2)) })
	}
	d := w.lasts(w.between(50*time.Millisecond, 3*time.Second))
	until := min(w.now+d, w.faultTime) // a command that stalls knows nothing of the repair
	w.volume.noteStuck()
	switch w.rng.IntN(4) {
	case 0:
		w.did(faultStall, host, "volume    stalls for %c for %v", 'a'+host, d)
		w.volume.stallUntil[host] = until
	case 1:
		w.did(faultStall, both, "volume    stalls for both for %v", d)
		w.volume.slowUntil = until
	case 2:
		if w.chance(25) || w.OneAtATime && w.chance(75) { // long enough for the other host to take over because of that
			d = w.lasts(w.between(3*time.Second, 6*time.Second))
		}
		w.did(faultUnreachable, host, "volume    is out of reach of %c for %v", 'a'+host, d)
		w.volume.unreachable[host] = true
	case 3:
		w.did(faultUnreachable, both, "volume    is out of reach of both for %v", d)
		w.volume.unreachable = [2]bool{true, true}
	}
	w.after(d, func() { w.volume.unreachable = [2]bool{} })
}

// restartVolume has the volume's server restart: now, or behind the next swap of the
// arbiter block, maybe with the death of the host that made it in between. Some forget
// then who may write, and without power all lose what isn't synced.
func (w *World) restartVolume() {
	forgets, power := w.chance(60), w.chance(60)
	d := w.between(0, 2*time.Second)
	kind, more := faultRestart, ""
	if forgets {
		kind, more = faultForgets, ", and forgets who may write"
	}
	if power {
		more += ", and loses its power"
	}
	restart := func() {
		w.did(kind, both, "volume    restarts within %v%s", w.lasts(d), more)
		w.restartFor(d, forgets, power)
	}
	if w.OneAtATime || w.chance(50) {
		restart()
		return
	}
	step := w.plan.now
	then := func(d time.Duration, do func()) {
		w.after(d, func() {
			if w.now < w.faultTime {
				w.plan.now = step
				do()
				w.plan.now = nil
			}
		})
	}
	late, wait, dies := w.between(0, 3*time.Millisecond), time.Duration(0), w.chance(50)
	if dies { // it may not have synced the block yet
		wait = w.between(0, 200*time.Millisecond)
	}
	w.volume.swapped = func(host int) {
		if dies {
			then(late, func() { w.kill(host) })
		}
		then(late+wait, restart)
	}
}

// loseReplies makes COMPARE AND WRITE unreliable. Something that has the block
// changed comes soon after.
func (w *World) loseReplies() {
	w.did(faultReplies, both, "volume    loses replies")
	w.volume.loseReplies = true
	w.after(w.lasts(w.between(200*time.Millisecond, 2*time.Second)), func() { w.volume.loseReplies = false })
	if w.chance(50) {
		w.after(w.between(0, 200*time.Millisecond), func() { w.kill(w.rng.IntN(2)) })
	} else {
		w.cutPaths()
	}
}

// disturb harms one copy: its execution differs or its next checkpoint is damaged, it crashes, or
// it is said to be too slow.
func (w *World) disturb(host int) {
	p := w.hosts[host]
	if p == nil {
		return
	}
	switch w.rng.IntN(3) {
	case 0:
		switch e := p.engine; {
		case e == nil:
		case e.cp != nil:
			if e.cp.log != nil {
				w.did(faultFlip, host, "%v: a bit of its next checkpoint flips", p)
				w.lasts(time.Second)
				e.cp.log.damage, w.damaged = true, true
			}
		case e.live == nil && e.replay.begun && !(w.Silicon && w.misexecute(host, e)):
			w.did(faultFlip, host, "%v: a register flips", p)
			w.lasts(time.Second) // until it is noticed
			e.guest.flip(w.rng.Uint64() | 1)
		}
	case 1:
		w.did(faultCrash, host, "%v: the copy crashes", p)
		p.do(func() { p.step(pair.Faulted{Fault: pair.Crashed}) })
	case 2:
		w.did(faultLag, host, "%v: the secondary is said to be too slow", p)
		p.do(func() { p.step(pair.Faulted{Fault: pair.Lagging}) })
	}
}

// repair ends all faults.
func (w *World) repair() {
	w.log("all is repaired")
	w.network.loss, w.network.lag = [2]int{}, 0
	for path := pair.Direct; path <= pair.Management; path++ {
		for sender := range 2 {
			w.network.healPath(path, sender)
		}
	}
	w.volume.down, w.volume.swapped = false, nil
	w.volume.unreachable, w.volume.loseReplies, w.volume.failing = [2]bool{}, false, 0
	w.volume.stallUntil, w.volume.slowUntil = [2]time.Duration{}, 0
	w.unprotect(false)
	for h, p := range w.hosts {
		w.drain(h, false)
		if p == nil {
			w.startProcess(h)
		} else {
			p.hangs = min(p.hangs, w.now)
			if p.engine != nil {
				p.engine.freezes = 0
			}
			p.thaw()
		}
	}
	w.network.dial()
}

// blockNow is what the arbiter block says.
func (w *World) blockNow() pair.Block {
	b, err := arbiter.Decode(w.volume.block)
	if err != nil {
		w.fail("%v", err)
	}
	return b
}
