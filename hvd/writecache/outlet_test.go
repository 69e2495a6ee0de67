package writecache

import (
	"slices"
	"testing"

	"github.com/duet-ft/duet/hvd/virtio/blk"
)

// TestSaved has a secondary's copy made while the gate holds writes: it counts once the volume has these, whether the guest flushes or not.
func TestSaved(t *testing.T) {
	for _, left := range []int{0, 1, 2} { // writes that the gate has let go by then
		var o Outlet
		o.GoLive(0, false)
		saved := false
		o.Made(Command{Op: Write, Len: 1, Data: filled(1)})
		o.Made(Command{Op: Write, Sector: 1, Len: 1, Data: filled(1)})
		for range left {
			o.Left()
		}
		o.Began()
		o.Saved(func() { saved = true })
		o.Made(Command{Op: Write, Sector: 2, Len: 1, Data: filled(1)})
		if o.Leave(); saved {
			t.Errorf("%d writes have left, none is on the volume, and that is enough", left)
		}
		for range 3 - left {
			o.Left()
		}
		carryOut(&o.Cache)
		if o.Leave(); !saved || o.Written() != 0 {
			t.Errorf("%d writes had left: saved is %t, and the volume has %d of the log's changes", left, saved, o.Written())
		}
	}
}

// TestAnswers has changes pile up, and a host of the release before follow the guest.
func TestAnswers(t *testing.T) {
	var o Outlet
	o.GoLive(0, false)
	now := blk.Done
	answers := func(when string, want blk.Answers) {
		t.Helper()
		if now = o.Answers(now); now != want {
			t.Errorf("%s: the disks answer %d, want %d", when, now, want)
		}
	}
	write := func(bytes int) {
		o.Made(Command{Op: Write, Len: uint64(bytes / SectorSize), Data: make([]byte, bytes)})
	}
	answers("at the guest's start", blk.All)
	for range MaxEpochs {
		write(SectorSize)
		o.Made(Command{Op: Sync})
		o.Left()
		o.Left()
	}
	answers("many flushes wait", blk.Changes)
	carryOut(&o.Cache)
	answers("all are done", blk.All)
	write(MaxBytes)
	answers("too much waits in the gate", blk.Nothing)
	o.Left()
	answers("too much waits for the volume", blk.Nothing)
	o.Flush()
	carryOut(&o.Cache)
	answers("the volume has it", blk.All)

	write(SectorSize)
	o.Plain(true)
	answers("an old host is to follow, and the gate holds a write", blk.Nothing)
	o.Left()
	answers("the write waits for the volume, and the guest never flushes", blk.Nothing)
	carryOut(&o.Cache)
	answers("the volume has it", blk.Done)
	o.Direct(1)
	o.Plain(false)
	answers("a change is under way past the cache", blk.Nothing)
	o.Direct(-1)
	answers("the volume has to sync it", blk.Nothing)
	answers("the volume has to sync it", blk.Nothing)
	carryOut(&o.Cache)
	answers("it has", blk.All)
}

// TestReadHeld reads what the gate holds, over what waits for the volume.
func TestReadHeld(t *testing.T) {
	var o Outlet
	o.GoLive(0, false)
	o.Made(Command{Op: Write, Sector: 8, Len: 2, Data: append(filled(1), filled(1)...)})
	o.Left()
	o.Made(Command{Op: Write, Sector: 9, Len: 2, Data: append(filled(2), filled(2)...)})
	data := make([]byte, 4*SectorSize)
	Apply(data, o.Read(0, 7, 4))
	if got := [4]byte{data[0], data[SectorSize], data[2*SectorSize], data[3*SectorSize]}; got != [4]byte{0, 1, 2, 2} {
		t.Errorf("sectors 7 to 10 read %v", got)
	}
	if !o.Touches(0, 10, 1) || o.Touches(0, 11, 1) || o.Touches(1, 8, 4) {
		t.Error("Touches doesn't tell what the gate holds")
	}
}

// TestBound has a guest change its disk without a flush while the volume is away. The guest is stopped in time, and goes on when the volume is back.
func TestBound(t *testing.T) {
	data := make([]byte, PageSize)
	for name, c := range map[string]struct {
		change func(n uint64) Command
		most   uint64
	}{
		"whole pages":           {func(n uint64) Command { return Command{Sector: n * pageSectors, Len: pageSectors, Data: data} }, MaxBytes / PageSize},
		"a sector of each page": {func(n uint64) Command { return Command{Sector: n * pageSectors, Len: 1, Data: data[:SectorSize]} }, MaxBytes / PageSize},
		"the same page":         {func(uint64) Command { return Command{Len: pageSectors, Data: data} }, MaxBytes / noteSize / pageSectors},
		"discards":              {func(n uint64) Command { return Command{Op: Discard, Sector: n, Len: 1} }, MaxBytes / noteSize},
	} {
		t.Run(name, func(t *testing.T) {
			var o Outlet
			o.GoLive(0, false)
			o.pace.add(load{1 << 30, 1 << 40}) // the volume was fast, so that only memory stops the guest
			for n, now := uint64(0), blk.All; now != blk.Nothing; n++ {
				if n == c.most {
					t.Fatalf("the guest goes on after %d changes", n)
				}
				o.Made(c.change(n))
				o.Left()
				now = o.Answers(now)
			}
			carryOut(&o.Cache)
			if now := o.Answers(blk.Nothing); now != blk.All {
				t.Errorf("the volume has done all that it was asked for, and the disks answer %d", now)
			}
		})
	}
}

// TestEpochsOfBothCopies: wherever an epoch of the secondary ends, one of the live copy does, also behind flushes that only the live copy hears
// of. Else the volume could hold parts of two of the secondary's epochs, and Resume wouldn't find how far it is.
func TestEpochsOfBothCopies(t *testing.T) {
	var live, secondary Outlet
	live.GoLive(0, false)
	write := Command{Len: MaxWrite / SectorSize, Data: make([]byte, MaxWrite)}
	for n := range 3 * MaxEpoch / MaxWrite {
		secondary.Made(write)
		live.Made(write)
		live.Left()
		if n == 2 || n == 15 {
			live.Sync(func() {})
		}
	}
	ends := func(o *Outlet) (all []uint64) {
		for _, e := range o.epochs {
			all = append(all, e.last)
		}
		return all
	}
	if l, s := ends(&live), ends(&secondary); !slices.Equal(l, []uint64{3, 8, 16, 24}) || !slices.Equal(s, []uint64{8, 16, 24}) {
		t.Errorf("the live copy's epochs end behind writes %v, the secondary's behind %v", l, s)
	}
}
