package stamp

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/duet-ft/duet/ftlink/pair"
	"github.com/duet-ft/duet/ftlink/persist"
	"github.com/duet-ft/duet/hvd/iscsi"
	"github.com/duet-ft/duet/hvd/volume"
	"github.com/duet-ft/duet/hvd/writecache"
)

// Every is how often Guard.Tick is called. A stamp costs a flush, which delays one commit.
const Every = 2 * time.Second

// ErrWentBack means that the volume lacks something that it had acknowledged. It is an
// iscsi.ErrFenced, so a session that finds this at a login ends, and repeats no write.
var ErrWentBack = fmt.Errorf("the volume has gone back in time (%w)", iscsi.ErrFenced)

// Replica is what a VM process is at one moment.
type Replica struct {
	Role  pair.Role
	Epoch uint64 // see pair.Machine.DurableEpoch
	Seed  pair.Seed
	// Progress changes whenever more of the guest's writes are durable.
	Progress uint64
	// Samples is writecache.Cache.Samples, or nil without a guest.
	Samples func() []writecache.Sample
}

// stamps reports whether the replica writes the stamps.
func (r Replica) stamps() bool {
	return r.Role.Live() && r.Role != pair.Yielding && r.Role != pair.Stopping
}

// knowsAllWrites reports whether no write can have reached the volume that its cache hasn't seen.
func (r Replica) knowsAllWrites() bool {
	return r.Samples != nil && (r.Role.Live() || r.Role == pair.Claiming || r.Role == pair.Fencing)
}

// position is how far a live replica has come.
type position struct{ epoch, progress uint64 }

// Memory is what a process has learned of the volume.
type Memory struct {
	mu    sync.Mutex
	known Proof // only Era and Mark
	lacks *Proof
	// wrote is when the guest's Progress was first seen.
	wrote    time.Time
	progress uint64

	// These are guarded by Guard.Stamping.
	stamped position
	losses  uint64     // persist.Losses before the last stamp's second block was written
	leaving pair.Nonce // of the last swap that gives the VM away
}

// NewMemory begins with what the host remembers.
func NewMemory(host Proof) *Memory { return &Memory{known: Proof{Era: host.Era, Mark: host.Mark}} }

// Lacks returns what the volume was found to lack, or nil.
func (m *Memory) Lacks() *Proof {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.lacks
}

func (m *Memory) learn(era uint64, mark Mark) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.known.Era = max(m.known.Era, era)
	if mark.Number > m.known.Mark.Number {
		m.known.Mark = mark
	}
}

// Guard keeps one VM process from continuing on a volume that has gone back. Its methods may be
// called concurrently.
type Guard struct {
	*Memory
	Store   Store
	Host    pair.HostID
	Run     uint64 // the process' incarnation
	Replica func() Replica
	Now     func() time.Time
	// Stamping is held while a stamp is written.
	Stamping sync.Locker
	// WentBack is called once, when the volume is found to lack something. The process must end.
	WentBack func()
}

// Proof returns all that the process knows the volume to hold.
func (g Guard) Proof() Proof {
	r := g.Replica()
	p := g.proof(r)
	if r.knowsAllWrites() {
		p.Samples, p.Host, p.Seed = r.Samples(), g.Host, r.Seed
	}
	return p
}

// proof has no samples, so it holds also while the guest writes. Its time is that of the last write.
func (g Guard) proof(r Replica) Proof {
	g.mu.Lock()
	defer g.mu.Unlock()
	if r.Progress != g.progress {
		g.progress, g.wrote = r.Progress, g.Now().UTC()
	}
	p := g.known
	p.Epoch = r.Epoch
	if g.wrote.After(p.Mark.Time) {
		p.Mark.Time = g.wrote
	}
	return p
}

// Verify checks the whole proof. It is for moments when the guest's writes wait: a login, a takeover
// and a boot.
func (g Guard) Verify(ctx context.Context) error {
	_, err := g.check(ctx, g.Proof())
	return err
}

func (g Guard) check(ctx context.Context, p Proof) (Finding, error) {
	if g.Lacks() != nil {
		return Finding{}, ErrWentBack
	}
	f, err := g.Store.Check(ctx, p)
	switch {
	case err != nil:
		return f, err
	case f.Lacks != nil:
		return f, g.fail(f.Lacks)
	}
	g.learn(f.Era, f.Durable.Mark())
	return f, nil
}

func (g Guard) fail(lacks *Proof) error {
	g.mu.Lock()
	first := g.lacks == nil
	if first {
		g.lacks = lacks
	}
	g.mu.Unlock()
	if first {
		g.WentBack()
	}
	return ErrWentBack
}

// Tick notices a volume that has gone back without a new login. On the live replica it also writes
// a stamp, if the guest has written.
func (g Guard) Tick(ctx context.Context) error {
	if r := g.Replica(); !r.stamps() {
		return g.advance(ctx, r, false)
	}
	g.Stamping.Lock()
	defer g.Stamping.Unlock()
	r := g.Replica()
	return g.advance(ctx, r, r.stamps())
}

// Arbitrate runs an operation on the arbiter block, unless the volume has gone back.
//
// A swap that gives the VM away fences nobody, so it first waits for the stamp under way, which
// would otherwise land after the next host's. A VM that stops gets a last stamp.
func (g Guard) Arbitrate(ctx context.Context, op pair.Arbiter, do func() pair.ArbiterDone) pair.ArbiterDone {
	var err error
	r := g.Replica()
	if op.Kind == pair.Swap && op.Old.Epoch < r.Epoch {
		// Only a volume that has gone back lets this swap succeed, and the new epoch would hide that.
		if _, err := g.check(ctx, g.proof(r)); err != nil {
			return pair.ArbiterDone{Op: op.Op, Err: err}
		}
	}
	if op.Kind == pair.Swap && (r.Role == pair.Yielding || r.Role == pair.Stopping) {
		g.Stamping.Lock()
		// After an attempt whose outcome is unknown, the VM may be another host's already.
		if r.Role == pair.Stopping && g.leaving != op.New.Nonce {
			g.stamped = position{} // also if it was idle: else a state in which it still ran would pass
			err = g.advance(ctx, r, true)
		}
		g.leaving = op.New.Nonce
		g.Stamping.Unlock()
	}
	if !errors.Is(err, ErrWentBack) {
		done := do()
		if done.Answer != pair.Current || done.Block.Epoch >= r.Epoch {
			return done
		}
		p := g.proof(r)
		err = g.fail(&p)
	}
	return pair.ArbiterDone{Op: op.Op, Err: err}
}

// advance checks the volume and, with write, adds a stamp if anything has changed since the last one.
func (g Guard) advance(ctx context.Context, r Replica, write bool) error {
	p := g.proof(r)
	f, err := g.check(ctx, p)
	now := position{r.Epoch, r.Progress}
	if err != nil || !write || now == g.stamped {
		return err
	}
	last := f.Newest
	if f.damaged {
		// The new number must exceed the lost one. Fewer stamps are written than seconds pass.
		last = Stamp{Number: max(f.Durable.Number+1, p.Mark.Number+1, uint64(max(0, g.Now().Unix())))}
	}
	var places []Place
	if r.Samples != nil {
		places = placesOf(r.Samples())
	}
	next, b := last.next(g.Run, g.Now(), places), g.Store.Blocks
	block := next.encode(stampMagic)
	if err := persist.Write(ctx, b, func() error { return b.Write(ctx, g.Store.Stamps, block) }); err != nil {
		return err
	}
	// The volume may have gone back since the check. Only the second stamp can still show that, if
	// this run wrote it and the target has had no occasion to lose it.
	var again Finding
	if err := g.Store.readStamps(ctx, &again); err != nil {
		return err
	}
	g.learn(f.Era, next.Mark())
	losses := persist.Losses(b)
	if f.Durable.Runs[0].ID == g.Run && losses == g.losses && !again.damaged && again.Durable.Number < f.Durable.Number {
		p.Mark.Number = next.Number + 1 // the new stamp is there, and must not pass as proof
		return g.fail(&p)
	}
	if err := b.Write(ctx, g.Store.Stamps+uint64(Size/g.Store.BlockSize), block); err != nil {
		return err
	}
	g.stamped, g.losses = now, losses
	return nil
}

// Advance adds a stamp for a change of a stopped VM's disks, by a job that holds the VM.
func Advance(ctx context.Context, v *volume.Volume, slot int, run uint64, now func() time.Time) error {
	_, blockSize := v.Blocks().Capacity()
	s := Store{Blocks: v.Blocks(), BlockSize: blockSize, Stamps: v.StampsLBA(slot), Era: v.EraLBA(), Arbiter: v.ArbiterLBA(slot)}
	g := Guard{Memory: NewMemory(Proof{}), Store: s, Run: run, Now: now, WentBack: func() {}}
	return g.advance(ctx, Replica{Progress: 1}, true)
}
