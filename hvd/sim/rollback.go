package sim

import (
	"context"
	"encoding/binary"
	"time"

	"github.com/duet-ft/duet/ftlink/arbiter"
	"github.com/duet-ft/duet/ftlink/pair"
	"github.com/duet-ft/duet/hvd/driver"
	"github.com/duet-ft/duet/hvd/internal/stamp"
	"github.com/duet-ft/duet/hvd/writecache"
)

// All hosts but those of an older release run the real stamp.Guard, and a false alarm fails. With
// Options.Rollbacks the volume's server also comes back with an earlier state. The history ends
// once the hosts have reported that and no guest is left, since then the owner has to decide.

// The blocks that a guard uses. The arbiter block is at 0.
const (
	stampBlocks = stamp.Size / arbiter.MinSize
	stampsLBA   = stampBlocks
	eraLBA      = 3 * stampBlocks
)

// rollback is what the world knows of a volume that has gone back.
type rollback struct {
	happened, reported bool
	awaitsFreeze       bool // see aimRollback
	// remembered is what each host's daemon has last learned from its process.
	remembered [2]stamp.Proof
	earlier    uint64 // the stamp of the earlier state
	// stale are the guests that have acknowledged a write which neither they nor the volume have.
	stale map[*engine]bool
	over  bool
	// announced is the newest epoch at which each host has sent a heartbeat as the live replica.
	announced [2]uint64
}

// guarding is a process' state for its guard.
type guarding struct {
	memory   *stamp.Memory
	stamping bool
	// heard is the newest epoch in a live partner's heartbeat, and heardAtSwap what it was when the
	// process last asked for a swap.
	heard, heardAtSwap uint64
}

// stampLock lets other threads run while it waits, which a mutex wouldn't.
type stampLock struct{ t *thread }

func (l stampLock) Lock() {
	for l.t.p.stamping {
		l.t.sleep(time.Millisecond)
	}
	l.t.p.stamping = true
}

func (l stampLock) Unlock() { l.t.p.stamping = false }

// guardedVolume is a session as a guard uses it.
type guardedVolume struct{ *session }

func (s guardedVolume) Read(ctx context.Context, lba uint64, p []byte) error {
	v := s.t.p.w.volume
	if lba == 0 {
		return s.session.Read(ctx, lba, p)
	}
	return s.run(reads, func() error {
		if lba == stampsLBA {
			copy(p, v.stamps[0])
			copy(p[stamp.Size:], v.stamps[1])
		}
		return nil
	})
}

func (s guardedVolume) Write(_ context.Context, lba uint64, p []byte) error {
	v, n := s.t.p.w.volume, int(lba-stampsLBA)/stampBlocks
	return s.run(writes, func() error {
		v.stamps[n], v.pages[stampPage+n] = p, cachedPage{writer: s.t.p}
		return nil
	})
}

// guardedDisk is the guest's disk, for the samples.
type guardedDisk struct{ *session }

func (guardedDisk) Sectors() uint64 { return keyCount * keySectors }

func (s guardedDisk) Read(_ context.Context, sector uint64, p []byte) error {
	return s.run(reads, func() error {
		copy(p, s.t.p.w.volume.data[sector/keySectors].sectors())
		return nil
	})
}

func (p *process) guard(s *session) stamp.Guard {
	return stamp.Guard{
		Memory: p.memory, Host: hostID(p.host), Run: p.incarnation, Stamping: stampLock{s.t}, Now: p.w.wall,
		Store: stamp.Store{
			Blocks: guardedVolume{s}, BlockSize: arbiter.MinSize, Stamps: stampsLBA, Era: eraLBA, VM: vmID,
			Disks: []stamp.Disk{guardedDisk{s}}, InOrder: true,
		},
		Replica: p.replica, WentBack: p.wentBack,
	}
}

func (p *process) replica() stamp.Replica {
	now, bugs := p.now.Get(), &p.w.bugs
	r := stamp.Replica{Role: now.Role, Epoch: now.Durable, Seed: now.Seed}
	if e, ok := now.Guest.(*engine); ok {
		r.Progress, r.Samples = e.outlet.Durable(), e.outlet.Samples
	}
	if bugs.noSamples {
		r.Samples = func() []writecache.Sample { return nil }
	}
	return r
}

// watchVolume runs the guard's ticks, and has the host's daemon remember what they find.
func (p *process) watchVolume() {
	p.after(2*p.w.timing().Renew, func() {
		p.start(func(t *thread) {
			g := p.guard(&session{t: t})
			if g.Tick(ctx) == nil && !p.w.rollback.happened {
				p.w.rollback.remembered[p.host] = g.Proof()
			}
			p.watchVolume()
		})
	})
}

func (p *process) wentBack() {
	w := p.w
	if !w.rollback.happened {
		w.fail("%v reports that the volume lacks %+v, and it hasn't gone back", p, *p.memory.Lacks())
	}
	w.log("%v reports that the volume has gone back", p)
	w.rollback.reported = true
	p.after(0, func() { p.call((*driver.Driver).WentBack) })
	w.awaitOwner()
}

// awaitOwner ends the history when no guest is left. The daemons start no process meanwhile.
func (w *World) awaitOwner() {
	w.rollback.over = true
	for _, p := range w.hosts {
		if p != nil && p.engine != nil && p.memory.Lacks() == nil && w.rollback.stale[p.engine] {
			w.rollback.over = false
		}
	}
	if w.rollback.over {
		w.count.Reported++
		return
	}
	w.after(watchEvery, w.awaitOwner)
}

// planRollback takes a snapshot of the volume, and has the server come back with it later.
func (w *World) planRollback(seed uint64) {
	w.inject('o', func() {
		if mix(seed, 'r')&3 == 0 {
			w.rollback.awaitsFreeze = true
			return
		}
		taken := w.between(time.Second, w.faultTime/2)
		age := w.between(0, []time.Duration{50 * time.Millisecond, time.Second, w.faultTime / 2}[w.rng.IntN(3)])
		w.rollBack(taken, age)
	})
}

// aimRollback follows a process that freezes for d. A rollback that is aimed at it undoes what its
// partner does meanwhile, which one at a random time rarely does.
func (w *World) aimRollback(d time.Duration) {
	if w.rollback.awaitsFreeze && d > w.timing().Lease && w.now < w.faultTime-time.Second {
		w.rollback.awaitsFreeze = false
		w.rollBack(w.now, w.between(d*3/4, d))
	}
}

func (w *World) rollBack(taken, age time.Duration) {
	v := w.volume
	var snapshot contents
	w.at(taken, func() { snapshot = v.medium })
	w.at(min(taken+age, w.faultTime-time.Second), func() {
		w.log("volume    goes back by %v", age)
		w.rollback.happened, w.rollback.earlier, v.blockUndone = true, stampNumber(snapshot.stamps[0]), true
		w.findStale(snapshot)
		v.contents, v.medium, v.pages = snapshot, snapshot, [len(v.pages)]cachedPage{}
		w.restartFor(w.lasts(w.between(0, 500*time.Millisecond)), w.chance(50), false)
	})
}

func (w *World) findStale(snapshot contents) {
	w.rollback.stale = map[*engine]bool{}
	for key, acked := range w.truth.acked {
		for _, p := range w.hosts {
			if p == nil || p.engine == nil || !snapshot.data[key].newest().behind(record{writes: acked}) {
				continue
			}
			if !p.engine.outlet.Touches(0, uint64(key)*keySectors, blockSectors) {
				w.rollback.stale[p.engine] = true
				// Only stamps cover the writes that bypass the cache.
				w.rollback.over = w.rollback.over || w.volume.plain && !w.remembersMore(p.host)
			}
		}
	}
}

// noteEpochs follows a step of a process' machine.
func (p *process) noteEpochs(in pair.Input, out []pair.Output) {
	if r, ok := in.(pair.Received); ok && r.Msg.Role.Live() {
		p.heard = max(p.heard, r.Msg.Epoch)
	}
	for _, o := range out {
		if s, ok := o.(pair.Send); ok && s.Msg.Role.Live() {
			p.w.rollback.announced[p.host] = max(p.w.rollback.announced[p.host], s.Msg.Epoch)
		}
		if a, ok := o.(pair.Arbiter); ok && a.Kind == pair.Swap {
			p.heardAtSwap = p.heard
		}
	}
}

// noteSwap follows a swap that is about to succeed. If the rollback has undone the partner's
// takeover, and none of its heartbeats has arrived since, nothing can show that to this process. The
// manual states this limit, and the history ends.
func (w *World) noteSwap(p *process) {
	if !w.rollback.happened || p.engine == nil {
		return
	}
	epoch := w.blockNow().Epoch
	if w.rollback.announced[1-p.host] > epoch && p.heardAtSwap <= epoch {
		w.log("%v hasn't heard of the takeover that the volume has lost", p)
		w.rollback.over = true
		w.count.Unheard++
	}
}

// checkStale follows a write that lands.
func (w *World) checkStale(e *engine) {
	if w.rollback.stale[e] {
		w.fail("%v writes to a volume that lacks what its guest has acknowledged", e.p)
	}
}

// bootsStale reports whether a guest boots on a volume that has lost acknowledged writes. It must
// not write then, unless the volume has gone back by less than its host can know.
func (w *World) bootsStale(e *engine) bool {
	for key, acked := range w.truth.acked {
		if w.rollback.happened && w.volume.data[key].newest().behind(record{writes: acked}) {
			w.rollback.stale[e], w.rollback.over = true, !w.remembersMore(e.p.host)
			return true
		}
	}
	return false
}

// remembersMore reports whether a host has seen a stamp that the earlier state lacks.
func (w *World) remembersMore(host int) bool {
	return w.rollback.earlier < w.rollback.remembered[host].Mark.Number
}

func stampNumber(block []byte) uint64 {
	if block == nil {
		return 0
	}
	return binary.LittleEndian.Uint64(block[12:])
}
