package vmproc

import (
	"bytes"
	"context"
	"errors"
	"runtime"
	"testing"
	"time"

	"github.com/duet-ft/duet/ftlink/pair"
	"github.com/duet-ft/duet/hvd/board"
	"github.com/duet-ft/duet/hvd/driver"
	"github.com/duet-ft/duet/hvd/hostcfg"
	"github.com/duet-ft/duet/hvd/hostkey"
	"github.com/duet-ft/duet/hvd/iscsi"
	"github.com/duet-ft/duet/hvd/nexus"
	"github.com/duet-ft/duet/hvd/virtio/blk"
	"github.com/duet-ft/duet/hvd/volume"
	"github.com/duet-ft/duet/image/tier"
)

// TestTargetForgets restarts a real target, which forgets who may write, and has the other host join first. The live copy
// has to write on all the same, until the block says that the VM is the other host's: then nothing of it may land.
func TestTargetForgets(t *testing.T) {
	tier.In(t, "slow")
	if testing.Short() {
		t.Skip("-short: no real target")
	}
	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
	defer cancel()
	_, tg := serveDisks(t, map[string][]byte{"db": make([]byte, 2<<20)})
	at := hostcfg.Volume{Portal: tg.Portal(), Target: tg.IQN()}
	p := processOf(t, "db", &hostcfg.Config{Name: "a", Volume: &at})
	if err := p.connect(ctx); err != nil {
		t.Fatal(err)
	}
	withDriver(t, p)
	other, err := iscsi.Dial(ctx, nexus.Config(at, nexus.Initiator("b"), nexus.ISID(nexus.Daemon)))
	if err != nil {
		t.Fatal(err)
	}
	defer other.Close()

	give := func(owner pair.HostID) {
		t.Helper()
		old, err := p.arbiter.Read(ctx)
		if err != nil {
			t.Fatal(err)
		}
		b := pair.Block{VM: old.VM, Kind: pair.Solo, Epoch: old.Epoch + 1, Owner: owner, Nonce: pair.Nonce{Incarnation: 9, N: old.Epoch}}
		if done := p.arbiter.Do(ctx, pair.Arbiter{Kind: pair.Swap, Old: old, New: b}); done.Answer != pair.Swapped {
			t.Fatalf("%+v", done)
		}
	}
	restart := func() {
		t.Helper()
		if tg, err = tg.Restart(ctx); err != nil {
			t.Fatal(err)
		}
		t.Cleanup(tg.Stop)
	}
	sector := func(fill byte) []byte { return bytes.Repeat([]byte{fill}, volume.SectorSize) }

	give(hostID(public(keyOf(p))))
	p.copy.Store(&driver.Status{Wrote: true})
	if err := p.disks[0].Write(ctx, 0, sector(1)); err != nil {
		t.Fatal(err)
	}
	restart()
	if err := other.Join(ctx); err != nil {
		t.Fatal(err)
	}
	if err := p.disks[0].Write(ctx, 0, sector(2)); err != nil {
		t.Fatalf("the live copy can't write any more: %v", err)
	}
	if events := p.news.list(); len(events) != 1 || events[0].What != "the storage had forgotten who may write, and was told again" {
		t.Errorf("events %+v", events)
	}
	if err := other.Fence(ctx, p.session.Port()); err != nil { // by mistake: the VM is this host's
		t.Fatal(err)
	}
	if err := p.disks[0].Write(ctx, 0, sector(2)); !errors.Is(err, iscsi.ErrReservationConflict) {
		t.Fatalf("a write without a registration: %v", err)
	}
	p.regain(ctx)
	if err := p.disks[0].Write(ctx, 0, sector(2)); err != nil {
		t.Fatalf("the live copy hasn't joined again: %v", err)
	}
	logins := p.session.Logins()
	if p.regain(ctx); p.session.Err() != nil || p.session.Logins() != logins {
		t.Error("a session that is registered logs in again")
	}

	thief := hostID(public(hostkey.New()))
	give(thief)
	restart()
	if err := p.disks[0].Write(ctx, 0, sector(3)); !errors.Is(err, iscsi.ErrFenced) {
		t.Errorf("a write of a copy that has lost the VM: %v", err)
	}
	lost := &deaf{inputs: make(chan pair.Input, 2)}
	(<-p.calls)(driver.New(p.around(lost)))
	told, crashed := (<-lost.inputs).(pair.ArbiterDone), <-lost.inputs
	if told.Block.Owner != thief || told.Answer != pair.Current || crashed != (pair.Faulted{Fault: pair.Crashed}) {
		t.Errorf("the protocol is told %+v, %+v", told, crashed)
	}
	got := make([]byte, volume.SectorSize)
	disk, err := volume.Open(ctx, other)
	if err != nil {
		t.Fatal(err)
	}
	d, err := disk.OpenDisk(ctx, "db", "root")
	if err != nil {
		t.Fatal(err)
	}
	if err := d.Read(ctx, 0, got); err != nil || !bytes.Equal(got, sector(2)) {
		t.Errorf("the disk holds %d after the last write that may land, %v", got[0], err)
	}
}

// TestFenceOfFormerPeer has a host that is paired with nobody take a VM over from one that it doesn't know any more, on a
// real target: a user forces that, and takes the other host for dead.
func TestFenceOfFormerPeer(t *testing.T) {
	tier.In(t, "slow")
	if testing.Short() {
		t.Skip("-short: no real target")
	}
	t.Run("own name", func(t *testing.T) { testFenceOfFormerPeer(t, false, iscsi.ErrReservationConflict) })
	t.Run("its host's name", func(t *testing.T) { testFenceOfFormerPeer(t, true, iscsi.ErrFenced) }) // as released hosts have it
}

func testFenceOfFormerPeer(t *testing.T, shared bool, want error) {
	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
	defer cancel()
	_, host := onTarget(t, map[string][]byte{"db": make([]byte, 2<<20)})
	p := processOf(t, "db", host)
	if err := p.connect(ctx); err != nil {
		t.Fatal(err)
	}
	withDriver(t, p)
	cfg := nexus.VMConfig(*host.Volume, "former", p.def.Slot, shared)
	cfg.OnReconnect = func(context.Context, *iscsi.Session) error { return iscsi.ErrFenced } // the block says so
	former, err := iscsi.Dial(ctx, cfg)
	if err != nil {
		t.Fatal(err)
	}
	defer former.Close()
	if err := former.Join(ctx); err != nil {
		t.Fatal(err)
	}
	block := make([]byte, 512)
	lba := p.disks[0].Extent().FirstLBA
	if err := former.Write(ctx, lba, block); err != nil {
		t.Fatal(err)
	}
	fenced := make(chan error, 1)
	writer{p}.Fence(func(err error) { fenced <- err })
	if err := <-fenced; err != nil {
		t.Error(err)
	}
	if err := former.Write(ctx, lba, block); !errors.Is(err, want) {
		t.Errorf("a late write of the former host: %v", err)
	}
	if err := p.disks[0].Write(ctx, 0, block); err != nil {
		t.Error(err)
	}
}

// TestRefusedWhileHalted halts a copy whose writes are refused, while the loop's queue is full.
func TestRefusedWhileHalted(t *testing.T) {
	memory := volume.NewMemory(1<<10, 512)
	if err := memory.Session("b").Join(t.Context()); err != nil {
		t.Fatal(err)
	}
	d, err := volume.NewDiskIO(memory.Session("a"), volume.Extent{Blocks: 1 << 10})
	if err != nil {
		t.Fatal(err)
	}
	p := &Process{storage: storage{disks: []*volume.DiskIO{d}, session: &iscsi.Session{}}, calls: make(chan func(*driver.Driver))}
	p.def.Disks = []volume.DiskDef{{Name: "root"}}
	g := &guest{}
	g.ctx, g.cancel = context.WithCancel(t.Context())
	r := newRim(p, g)
	r.live.Store(true)
	r.Effect(board.Effect{Kind: board.DiskRequest, Request: blk.Request{Op: blk.OpWrite, Data: make([]byte, 512)}})
	for waits := false; !waits; runtime.Gosched() {
		waits = p.news.first("") // the copy has a line for people: the write waits
	}
	g.cancel()
	r.close()
}
