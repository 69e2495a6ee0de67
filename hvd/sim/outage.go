package sim

import (
	"time"

	"github.com/duet-ft/duet/ftlink/pair"
)

// nextOutage arranges for something to break for about as long as the heir waits, or much longer. Mostly a user has the VM run alone before.
func (w *World) nextOutage() {
	still, times := w.timing().Still, w.plan.times['o']
	at := w.now + within(times, still/4, 4*still)
	if at >= w.faultTime-still {
		return
	}
	w.at(at, func() {
		w.inject('o', w.outage)
		w.nextOutage()
	})
}

func (w *World) outage() {
	still := w.timing().Still
	d := w.between(still*3/4, 3*still)
	if w.Long && w.chance(30) {
		d = w.between(time.Minute, 3*time.Minute)
	}
	if w.chance(70) {
		w.unprotect(true)
	}
	kind, step, rng := w.rng.IntN(8), w.plan.now, w.rng
	w.after(w.between(0, 1500*time.Millisecond), func() {
		others := w.rng
		w.plan.now, w.rng = step, rng
		w.breakOwner(kind, min(w.lasts(d), w.faultTime-w.now))
		w.plan.now, w.rng = nil, others
	})
}

// breakOwner has something happen to the host that runs the VM, for d.
func (w *World) breakOwner(kind int, d time.Duration) {
	host := 0
	if w.blockNow().Owner == hostID(1) {
		host = 1
	}
	p := w.hosts[host]
	if p == nil || p.paused || p.hangs > w.now {
		return
	}
	switch kind {
	case 0:
		w.did(faultKill, host, "%v loses its power for %v", p, d)
		w.switchOff(host, d)
	case 1:
		w.did(faultFreeze, host, "%v freezes for %v", p, d)
		p.pause(d)
	case 2:
		w.did(faultHang, host, "%v hangs in its loop for %v", p, d)
		p.hang(d)
	case 3:
		w.powerCut(d)
	default:
		w.part(host, d)
		w.keepFromVolume(host, d)
	}
}

// switchOff has a host be off for d.
func (w *World) switchOff(host int, d time.Duration) {
	if p := w.hosts[host]; p != nil {
		w.count.Kills++
		p.kill(true)
	}
	w.after(d, func() {
		if w.hosts[host] == nil {
			w.startProcess(host)
		}
	})
}

// powerCut has hosts, network and volume lose their power, and return one after the other within d. The last may be a host.
func (w *World) powerCut(d time.Duration) {
	w.did(faultPower, both, "all lose power, for up to %v", d)
	last := w.rng.IntN(2)
	w.switchOff(last, d)
	w.switchOff(1-last, w.between(0, d/2))
	w.part(0, w.between(0, d/2))
	w.volume.restart(w.chance(60), true)
	starts := w.volume.starts
	w.after(w.between(0, d/2), func() { w.volume.down = w.volume.down && starts != w.volume.starts })
}

// part has the other host hear nothing of a host for d. In half of all cases that host still hears the other one.
func (w *World) part(host int, d time.Duration) {
	senders := []int{host, 1 - host}[:1+w.rng.IntN(2)]
	for path := pair.Direct; path <= pair.Management; path++ {
		for _, sender := range senders {
			w.did(faultCut, both, "network   path %v from %c is cut for %v", path, 'a'+sender, d)
			w.network.cutPath(path, sender)
			w.after(d, func() { w.network.healPath(path, sender) })
		}
	}
}

// keepFromVolume has the volume fail a host, or the other one, or both, or neither, for up to d.
func (w *World) keepFromVolume(host int, d time.Duration) {
	v := w.volume
	v.noteStuck()
	if w.chance(50) {
		d = w.between(d/2, d)
	}
	switch w.rng.IntN(6) {
	case 0:
		w.did(faultStall, host, "volume    stalls for %c for %v", 'a'+host, d)
		v.stallUntil[host] = w.now + d
	case 1:
		d = min(3*w.timing().Still, w.faultTime-w.now)
		w.did(faultStall, both, "volume    stalls for both for %v", w.lasts(d))
		v.slowUntil = w.now + d
	case 2:
		host = 1 - host
		w.after(d/4, func() { v.unreachable[host] = true })
		w.after(d, func() { v.unreachable[host] = false })
		w.did(faultUnreachable, host, "volume    will be out of reach of %c within %v", 'a'+host, d)
	case 3, 4:
		w.did(faultUnreachable, host, "volume    is out of reach of %c for %v", 'a'+host, d)
		v.unreachable[host] = true
		w.after(d, func() { v.unreachable[host] = false })
	}
}
