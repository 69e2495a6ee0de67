package stamp

import (
	"bytes"
	"context"
	"errors"
	"math/rand/v2"
	"sync"
	"testing"
	"time"

	"github.com/duet-ft/duet/ftlink/arbiter"
	"github.com/duet-ft/duet/ftlink/pair"
	"github.com/duet-ft/duet/hvd/iscsi"
	"github.com/duet-ft/duet/hvd/volume"
	"github.com/duet-ft/duet/hvd/writecache"
)

// The rig's volume, in blocks of 512 bytes.
const arbiterAt, eraAt, stampsAt, diskAt, diskSectors = 0, 8, 16, 32, 32

// rig is a live replica on a volume in memory.
type rig struct {
	*testing.T
	Guard
	memory  *volume.Memory
	session *volume.MemorySession
	replica Replica
	cache   writecache.Cache
	now     time.Time
	alarms  int
}

type rigDisk struct{ blocks Blocks }

func (rigDisk) Sectors() uint64 { return diskSectors }

func (d rigDisk) Read(ctx context.Context, sector uint64, p []byte) error {
	return d.blocks.Read(ctx, diskAt+sector, p)
}

func newRig(t *testing.T) *rig {
	r := &rig{T: t, memory: volume.NewMemory(diskAt+diskSectors, 512), now: noon}
	r.session = r.memory.Session("a")
	r.replica = Replica{Role: pair.Primary, Samples: r.cache.Samples}
	r.Guard = Guard{
		Memory: NewMemory(Proof{}), Host: 1, Run: 7, Stamping: new(sync.Mutex),
		Store: Store{
			Blocks: r.session, BlockSize: 512, Stamps: stampsAt, Era: eraAt, Arbiter: arbiterAt,
			VM: pair.UUID{1}, Disks: []Disk{rigDisk{r.session}}, InOrder: true,
		},
		Replica:  func() Replica { return r.replica },
		Now:      func() time.Time { return r.now },
		WentBack: func() { r.alarms++ },
	}
	r.win(1, 1)
	return r
}

func (r *rig) must(err error) {
	r.Helper()
	if err != nil {
		r.Fatal(err)
	}
}

// put writes durably, by another session.
func (r *rig) put(lba uint64, data []byte) {
	r.Helper()
	s := r.memory.Session("other")
	r.must(errors.Join(s.Write(r.Context(), lba, data), s.Sync(r.Context())))
}

// win writes the arbiter block.
func (r *rig) win(epoch uint64, owner pair.HostID) {
	b := pair.Block{VM: r.Store.VM, Epoch: epoch, Kind: pair.Solo, Owner: owner, Nonce: pair.Nonce{Incarnation: 7, N: epoch}}
	r.put(arbiterAt, arbiter.Encode(b, 512))
	if owner == r.Host {
		r.replica.Epoch = epoch
	}
}

// commit has the guest write a sector durably.
func (r *rig) commit(value byte) {
	data := bytes.Repeat([]byte{value}, 512)
	r.cache.Write(0, 3, data)
	r.put(diskAt+3, data)
	r.cache.Trim(r.cache.Flush())
	r.replica.Progress++
}

func (r *rig) tick() error {
	r.now = r.now.Add(Every)
	return r.Tick(r.Context())
}

// snapshot returns a function that puts the volume's present state back.
func (r *rig) snapshot() (rollBack func()) {
	image := make([]byte, (diskAt+diskSectors)*512)
	r.must(r.memory.Session("other").Read(r.Context(), 0, image))
	return func() { r.put(0, image) }
}

func (r *rig) stamp() Stamp {
	f, err := r.Store.Check(r.Context(), Proof{})
	r.must(err)
	return f.Durable
}

func (r *rig) wantAlarm(err error) {
	r.Helper()
	if !errors.Is(err, ErrWentBack) || !errors.Is(err, iscsi.ErrFenced) || r.alarms != 1 || r.Lacks() == nil {
		r.Fatalf("%v, with %d alarms", err, r.alarms)
	}
	if f, err := r.Store.Check(r.Context(), *r.Lacks()); err != nil || f.Lacks == nil {
		r.Errorf("the reported proof %+v holds on this volume: %v", *r.Lacks(), err)
	}
}

func TestOnlyAGuestThatWritesIsStamped(t *testing.T) {
	r := newRig(t)
	r.commit(1)
	for range 3 {
		r.must(r.tick())
	}
	if s := r.stamp(); s.Number != 1 || s.Places[0] != (Place{0, 0}) || !s.Mark().Time.Equal(noon.Add(Every)) {
		t.Errorf("after one commit: %+v", s)
	}
	r.commit(2)
	r.replica.Role = pair.Secondary
	r.must(r.tick())
	if s := r.stamp(); s.Number != 1 {
		t.Errorf("a secondary has written stamp %d", s.Number)
	}
}

func TestRollbackWithoutALoginIsNoticedByBothReplicas(t *testing.T) {
	for _, role := range []pair.Role{pair.Primary, pair.Secondary} {
		r := newRig(t)
		rollBack := r.snapshot()
		r.commit(1)
		r.must(r.tick())
		r.Memory, r.replica.Role = NewMemory(Proof{}), role
		r.must(r.tick())
		rollBack()
		r.wantAlarm(r.tick())
		r.wantAlarm(r.Verify(t.Context())) // it is reported once, and lasts
	}
}

func TestLoginNoticesTheLossOfTheLastCommit(t *testing.T) {
	r := newRig(t)
	r.commit(1)
	r.must(r.tick())
	rollBack := r.snapshot()
	r.commit(2)
	r.must(r.Verify(t.Context()))
	rollBack()
	r.wantAlarm(r.Verify(t.Context()))
}

func TestSamplesAreVoidOnceTheOtherHostHasTheVM(t *testing.T) {
	r := newRig(t)
	r.commit(1)
	r.win(2, 2)
	r.put(diskAt+3, make([]byte, 512))
	r.must(r.Verify(t.Context()))
}

func TestEarlierEpochIsNoticed(t *testing.T) {
	r := newRig(t)
	rollBack := r.snapshot()
	r.win(2, 1)
	rollBack()
	done := r.Arbitrate(t.Context(), pair.Arbiter{Kind: pair.Read}, func() pair.ArbiterDone {
		return pair.ArbiterDone{Answer: pair.Current, Block: pair.Block{Epoch: 1}}
	})
	r.wantAlarm(done.Err)
}

func TestSwapDoesNotHideAnEarlierEpoch(t *testing.T) {
	r := newRig(t)
	r.replica.Epoch = 2 // The partner has run the VM at this epoch, and the volume is back at 1.
	done := r.Arbitrate(t.Context(), pair.Arbiter{Kind: pair.Swap, Old: pair.Block{Epoch: 1}}, func() pair.ArbiterDone {
		r.win(2, r.Host)
		return pair.ArbiterDone{Answer: pair.Swapped}
	})
	r.wantAlarm(done.Err)
}

// The stamp that is written must not cover up a rollback between the check and the write.
func TestRollbackJustBeforeAStamp(t *testing.T) {
	r := newRig(t)
	rollBack := r.snapshot()
	r.commit(1)
	r.must(r.tick())
	r.commit(2)
	r.session.Fault = func(op volume.Op, _ uint64, _ int) volume.Fault {
		if op == volume.OpWrite {
			rollBack()
		}
		return volume.Fault{}
	}
	r.wantAlarm(r.tick())
}

func TestStoppingVMGetsALastStamp(t *testing.T) {
	r := newRig(t)
	r.must(r.tick())
	r.replica.Role = pair.Stopping
	var atSwap uint64
	for range 2 { // the first outcome was unknown
		r.Arbitrate(t.Context(), pair.Arbiter{Kind: pair.Swap, New: pair.Block{Nonce: pair.Nonce{N: 9}}}, func() pair.ArbiterDone {
			atSwap = r.stamp().Number
			return pair.ArbiterDone{}
		})
		r.replica.Progress++
	}
	if atSwap != 2 {
		t.Errorf("stamp %d at the swap, want 2", atSwap)
	}
}

func TestDamagedStampStopsNoVM(t *testing.T) {
	r := newRig(t)
	r.commit(1)
	r.must(r.tick())
	remembered := r.Proof()
	r.put(stampsAt, bytes.Repeat([]byte{0xe5}, 2*Size))
	r.commit(2)
	r.must(r.tick())
	r.Memory = NewMemory(remembered)
	r.must(r.Verify(t.Context()))
	if s := r.stamp(); s.Number <= remembered.Mark.Number {
		t.Errorf("stamp %d follows stamp %d", s.Number, remembered.Mark.Number)
	}
}

// The target loses any part of what wasn't flushed, at any access. Both the writer and another host
// that has read the stamps meanwhile accept the volume.
func TestLostWriteCacheIsNoRollback(t *testing.T) {
	for seed := range uint64(300) {
		random, r := rand.New(rand.NewPCG(seed, 0)), newRig(t)
		var seen Mark
		other := r.Store
		other.Blocks = r.memory.Session("b")
		r.session.Fault = func(volume.Op, uint64, int) volume.Fault {
			f, err := other.Check(t.Context(), Proof{Mark: seen})
			if err != nil || f.Lacks != nil {
				t.Fatalf("seed %d: the other host misses %+v: %v", seed, f.Lacks, err)
			}
			if f.Durable.Number > seen.Number {
				seen = f.Durable.Mark()
			}
			if random.IntN(12) == 0 {
				r.memory.Crash(func(uint64) bool { return random.IntN(2) == 0 })
			}
			return volume.Fault{}
		}
		for i := range 10 {
			r.commit(byte(i))
			if err := errors.Join(r.tick(), r.Verify(t.Context())); r.alarms > 0 {
				t.Fatalf("seed %d: %v", seed, err)
			}
		}
	}
}

func TestEra(t *testing.T) {
	r := newRig(t)
	r.must(WriteEra(t.Context(), r.session, eraAt, 4))
	r.memory.Crash(nil)
	r.must(r.tick())
	if era := r.Proof().Era; era != 4 {
		t.Errorf("era %d, want 4", era)
	}
	r.put(eraAt, r.stamp().encode(stampMagic))
	if era, intact, err := ReadEra(t.Context(), r.session, eraAt); era != 0 || intact || err != nil {
		t.Errorf("a stamp reads as era %d, intact: %t, %v", era, intact, err)
	}
}
