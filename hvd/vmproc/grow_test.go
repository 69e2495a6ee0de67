package vmproc

import (
	"bytes"
	"context"
	"errors"
	"slices"
	"testing"

	"github.com/duet-ft/duet/ftlink/wire"
	"github.com/duet-ft/duet/hvd/driver"
	"github.com/duet-ft/duet/hvd/iscsi"
	"github.com/duet-ft/duet/hvd/nexus"
	"github.com/duet-ft/duet/hvd/volume"
	"github.com/duet-ft/duet/image/tier"
)

// TestGrowthUnheardOf grows a disk into a second extent, on a real target, and tells its process
// nothing. That reaches the new blocks through its warden all the same, as a secondary has to.
func TestGrowthUnheardOf(t *testing.T) {
	tier.In(t, "slow")
	if testing.Short() {
		t.Skip("-short: no real target")
	}
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	_, host := onTarget(t, map[string][]byte{"db": make([]byte, 2<<20)})
	p, ctx := processOn(t, host), t.Context()
	must(p.connect(ctx))
	s, err := iscsi.Dial(ctx, iscsi.Config{
		Portal: host.Volume.Portal, Target: host.Volume.Target, Initiator: nexus.Initiator("b"), ISID: nexus.ISID(nexus.Daemon),
	})
	must(err)
	defer s.Close()
	must(s.Join(ctx))
	v, err := volume.Open(ctx, s)
	must(err)
	v.AllowExtents(func() bool { return true })
	other := volume.Definition{Name: "web", Slot: volume.AutoSlot, MemoryMiB: 64, Disks: []volume.DiskDef{{Name: "root", SizeBytes: 1 << 20}}}
	_, err = v.Create(ctx, other, func(volume.Definition) ([]byte, error) { return make([]byte, 512), nil })
	must(err)
	grow := func(n uint64) {
		must(v.GrowDisk(ctx, p.def, "root", n, func(ctx context.Context, d *volume.DiskIO) error { return volume.Zero(ctx, d, nil) }))
	}
	booted, disk := []uint64{p.disks[0].Sectors()}, p.disks[0]
	where, data := p.places(-1, booted), bytes.Repeat([]byte("across! "), 1024)

	grow(3 << 20)
	must(disk.Write(ctx, 2<<20/512-8, data))
	grow(4 << 20) // in place, so that one command spans what was granted at two times
	must(disk.Write(ctx, 3<<20/512-8, data))
	there, err := v.OpenDisk(ctx, "db", "root")
	must(err)
	for _, sector := range []uint64{2<<20/512 - 8, 3<<20/512 - 8} {
		got := make([]byte, len(data))
		if must(there.Read(ctx, sector, got)); !bytes.Equal(got, data) {
			t.Errorf("sector %d holds %.16q", sector, got)
		}
	}
	if err := disk.Read(ctx, 4<<20/512, data); !errors.Is(err, volume.ErrBounds) {
		t.Errorf("behind the new end: %v", err)
	}
	if p.places(-1, booted) != where || p.places(-1, nil) == where {
		t.Errorf("for a guest that booted before: %q, was %q; for one that boots now: %q", p.places(-1, booted), where, p.places(-1, nil))
	}
	grow(5 << 20)
	_, err = guests{p}.Receive(wire.SeedBegin{Sectors: []uint64{5 << 20 / 512}}, nil)
	p.renewing.Lock() // its look
	defer p.renewing.Unlock()
	if err == nil || errors.As(err, new(driver.Unfit)) || disk.Sectors() != 5<<20/512 {
		t.Errorf("a guest that has booted with the new size is refused for good: %d sectors, %v", disk.Sectors(), err)
	}
	grow(6 << 20)
	if _, err := p.unchanged(ctx); err != nil || disk.Sectors() != 6<<20/512 {
		t.Errorf("a guest boots with %d sectors: %v", disk.Sectors(), err)
	}
}

// TestGuestIsToldInTheEnd: the input is repeated until it is taken, and people hear once of the
// wait.
func TestGuestIsToldInTheEnd(t *testing.T) {
	d, err := volume.NewDiskIO(volume.NewMemory(100, 512).Session("a"), volume.Extent{FirstLBA: 10, Blocks: 20})
	if err != nil {
		t.Fatal(err)
	}
	var taken []uint64
	can, lines := false, 0
	s := sizeTeller{told: []uint64{10}, untold: func(int) { lines++ }, tell: func(_ int, sectors uint64) bool {
		if can {
			taken = append(taken, sectors)
		}
		return can
	}}
	for i := range 4 * untoldAfter {
		can = i >= 3*untoldAfter
		s.step([]*volume.DiskIO{d})
	}
	if !slices.Equal(taken, []uint64{20}) || lines != 1 {
		t.Errorf("the guest was told %v, and people %d times", taken, lines)
	}
}
