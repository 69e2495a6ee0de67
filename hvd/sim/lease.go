package sim

import (
	"context"
	"math/rand/v2"
	"time"

	"github.com/duet-ft/duet/ftlink/arbiter"
	"github.com/duet-ft/duet/ftlink/pair"
	"github.com/duet-ft/duet/hvd/driver"
)

// counterBytes is how much of the counter's block isn't zero.
const counterBytes = 40

// hostWays are what the two hosts do differently.
type hostWays struct {
	older     [2]bool          // its release knows neither counter nor stamps
	impatient bool             // both suspect after three heartbeats, as earlier releases do
	drift     [2]time.Duration // of its clock, in percent: -1, 0 or 1
}

func newHostWays(seed uint64, o Options) hostWays {
	if o.noCounter {
		return hostWays{older: [2]bool{true, true}, impatient: true}
	}
	r := rand.New(rand.NewPCG(seed, 'h'))
	n := r.IntN(20)
	h := hostWays{older: [2]bool{n == 0, n == 1}, impatient: r.IntN(2) == 0}
	if o.Rollbacks {
		h.older = [2]bool{}
	}
	for i := range h.drift {
		h.drift[i] = time.Duration(r.IntN(3) - 1)
	}
	return h
}

// timing is the protocol's. Most histories are short, and so its times are a half to a fifth of the product's.
func (o Options) timing() pair.Config {
	if o.Long {
		return pair.Config{
			Grace: 3 * time.Second, VolumeCheck: time.Second, VolumeStale: 3 * time.Second, Reseed: time.Second, ReseedMost: 4 * time.Second,
			Still: 10 * time.Second, Lease: 8 * time.Second, Renew: 2 * time.Second,
		}
	}
	return pair.Config{
		Grace: time.Second, VolumeCheck: 500 * time.Millisecond, VolumeStale: time.Second, Reseed: 300 * time.Millisecond,
		Still: 2 * time.Second, Lease: 1600 * time.Millisecond, Renew: 400 * time.Millisecond,
	}
}

// time is the process' own clock, which began with it. It is monotonic, as a host's is.
func (p *process) time() time.Duration {
	age := p.w.now - p.begun
	return age + age/100*p.w.drift[p.host]
}

// leased says that the process may let effects out at this moment.
func (p *process) leased() bool { return p.w.bugs.leaseByLoop || p.now.Leased(p.times) }

// counter is the counter's block by a session; arbiter.CounterBlocks.
type counter struct{ *session }

// Read implements arbiter.CounterBlocks.
func (c counter) Read(_ context.Context, _ uint64, p []byte) error {
	v := c.t.p.w.volume
	return c.run(reads, func() error {
		if v.fails() {
			return errMedium
		}
		copy(p, v.counter[:])
		return nil
	})
}

// Write implements arbiter.CounterBlocks.
func (c counter) Write(_ context.Context, _ uint64, p []byte) error {
	v := c.t.p.w.volume
	return c.run(writes, func() error {
		failed := v.fails()
		if !failed || v.w.chance(50) {
			copy(v.counter[:], p)
		}
		if failed {
			return errMedium
		}
		return nil
	})
}

// Logins implements arbiter.CounterBlocks.
func (c counter) Logins() uint64 { return c.t.p.login }

// Renew implements driver.Counter.
func (p *process) Renew(o pair.Renew, done func(pair.Renewed)) {
	p.start(func(t *thread) {
		answer := arbiter.Counter{Blocks: counter{&session{t: t}}, VM: vmID}.Renew(ctx, o)
		if p.w.bugs.renewsBlindly {
			answer.Err = nil
		}
		if p.w.bugs.counterRests && !p.machine.Role().Live() {
			answer.Err = errUnreachable
		}
		done(answer)
	})
}

// ReadCounter implements driver.Counter.
func (p *process) ReadCounter(o pair.ReadCounter, done func(pair.Counted)) {
	p.start(func(t *thread) {
		answer := arbiter.Counter{Blocks: counter{&session{t: t}}, VM: vmID}.Read(ctx, o)
		if p.w.bugs.staleCounter && p.counted.Login == answer.Login {
			answer.Mark = p.counted.Mark
		}
		p.counted = answer
		done(answer)
	})
}

var _ driver.Counter = (*process)(nil)

// volumeServes says that a host's commands are answered soon, and truly.
func (w *World) volumeServes(host int) bool {
	v := w.volume
	return !v.down && !v.unreachable[host] && !v.loseReplies && max(v.stallUntil[host], v.slowUntil+backlog, v.stuckUntil[host], v.fullUntil, v.slowFlush) <= w.now
}

// watchOwners notes since when each host is able to show that it lives, and wants it to have a lease by then.
func (w *World) watchOwners() {
	for h, p := range w.hosts {
		if p == nil || p.paused || p.hangs > w.now || !w.volumeServes(h) || w.volume.failing > 0 || p.online == 0 || !w.owns(p) {
			w.fit[h], w.leased[h] = w.now, w.now
		} else if p.leased() {
			w.leased[h] = w.now
		} else if w.now-w.leased[h] > takeoverBound {
			w.fail("%v reaches the volume, and has had no lease since %v", p, w.leased[h])
		}
	}
}

// owns says that the block is a process' own, and that it runs the VM by it, or is about to.
func (w *World) owns(p *process) bool {
	role := p.machine.Role()
	if role != pair.Fencing && (role < pair.Alone || role > pair.Pairing) {
		return false
	}
	b := w.blockNow()
	return b.Kind == pair.Solo && b.Nonce.Incarnation == p.incarnation
}

// checkInherits follows a swap by which one host takes a VM that the other ran alone.
func (w *World) checkInherits(old, new pair.Block) {
	w.count.Inherited++
	w.truth.inherited = old
	host := int(old.Owner-hostID(0)) / int(hostID(1)-hostID(0))
	switch p := w.hosts[host]; {
	case w.older[host]:
		w.fail("%v follows %v, whose owner keeps no counter and may live", new, old)
	case p == nil || !w.owns(p):
	case w.now-w.fit[host] > takeoverBound:
		w.fail("%v is robbed of its VM, and has reached the volume since %v", p, w.fit[host])
	case p.machine.Block() == old && p.now.Leased(p.times):
		w.fail("%v follows %v, and %v still lets effects out", new, old, p)
	}
}

// couldStart says within what time a host has to start the VM from its disk: it holds nothing and reaches the volume, and the other host is gone.
// 0: it needn't.
func (w *World) couldStart(p *process) time.Duration {
	if p == nil || p.machine.Role() != pair.Standby || p.paused || p.hangs > w.now || w.drained[p.host] || p.parked || !w.hosts[1-p.host].gone() ||
		!w.volumeServes(p.host) || w.volume.failing > 0 || p.online == 0 {
		return 0
	}
	t, v, other := w.timing(), w.volume, 1-p.host
	switch b := w.blockNow(); {
	case b.Kind == pair.Free:
		return 0
	case b.Kind == pair.Pair || b.Owner == hostID(p.host):
		return 3*t.Grace + t.VolumeCheck + takeoverBound
	case w.older != [2]bool{} || !b.HasHeir() && w.count.LeasesWaived > 0 || max(v.stallUntil[other], v.stuckUntil[other]) > w.now: // a write of the counter may yet land
		return 0
	}
	return t.Still + 3*t.VolumeCheck + takeoverBound/2
}
