package writecache

import (
	"bytes"
	"slices"
	"testing"
	"time"

	"github.com/duet-ft/duet/hvd/virtio/blk"
)

// admitted has a guest write, step sectors apart, until its disk takes no more. The volume
// finishes nothing. It returns the number of writes, and the commands under way.
func admitted(o *Outlet, size int, step uint64) (n int, under []Command) {
	data := make([]byte, size)
	for ; o.Answers(blk.All) != blk.Nothing; n++ {
		o.Made(Command{Sector: uint64(n) * step, Len: uint64(size / SectorSize), Data: data})
		o.Left()
		under = append(under, o.Next()...)
	}
	return n, under
}

// TestAdmission: a window is under way, and as much waits as the volume has written in 50 ms.
func TestAdmission(t *testing.T) {
	for name, c := range map[string]struct {
		lately      load
		ago         time.Duration
		size        int
		step        uint64
		takes, sent int
	}{
		"scattered, from idle":       {load{}, 0, PageSize, 64, 32 + 32, 32},
		"scattered, fast volume":     {load{500, 500 * PageSize}, 40 * time.Millisecond, PageSize, 64, 100 + 500, 100},
		"scattered, fast long ago":   {load{500, 500 * PageSize}, 50 * time.Millisecond, PageSize, 64, 32 + 32, 32},
		"scattered, after a stream":  {load{40, 40 << 20}, 0, PageSize, 64, 32 + 40, 32},
		"a sector of each page":      {load{}, 0, SectorSize, pageSectors, 32 + 32, 32},
		"neighbours are one command": {load{}, 0, PageSize, pageSectors, 32 + 1024, 32},
		"long, from idle":            {load{}, 0, MaxWrite, 2048, 4 + 4, 4},
		"long, fast volume":          {load{50, 50 << 20}, 0, MaxWrite, 2048, 10 + 50, 10},
		"long, until memory is full": {load{500, 500 << 20}, 0, MaxWrite, 2048, MaxLongBytes / MaxWrite, 16},
	} {
		t.Run(name, func(t *testing.T) {
			o := Outlet{Cache: Cache{Limits: Limits{LongWrite: MaxWrite}}}
			o.GoLive(0, true)
			o.pace.add(c.lately)
			o.Clock(c.ago)
			takes, under := admitted(&o, c.size, c.step)
			if takes != c.takes || len(under) != c.sent || o.Bytes() > MaxLongBytes {
				t.Errorf("%d writes are taken and %d sent, in %d bytes; want %d and %d", takes, len(under), o.Bytes(), c.takes, c.sent)
			}
			for _, x := range under {
				o.Done(x, 0)
			}
			carryOut(&o.Cache)
			if now := o.Answers(blk.Nothing); now != blk.All {
				t.Errorf("the volume has caught up, and the disks answer %d", now)
			}
		})
	}
}

// TestLongEpochsOfBothCopies: only long writes make long epochs, and only where both copies are
// set to. A guest that waits for the volume ends none early.
func TestLongEpochsOfBothCopies(t *testing.T) {
	for _, c := range []struct{ long, size, epoch int }{
		{0, MaxWrite, MaxEpoch}, {MaxWrite, MaxWrite / 2, MaxEpoch}, {MaxWrite, MaxWrite, 64 << 20},
	} {
		var live, secondary Outlet
		live.Limits.LongWrite, secondary.Limits.LongWrite = c.long, c.long
		live.GoLive(0, false)
		data, perEpoch := make([]byte, c.size), uint64(c.epoch/c.size)
		var durable []uint64
		for n := range 2*perEpoch + 1 {
			x := Command{Sector: n * uint64(c.size/SectorSize), Len: uint64(c.size / SectorSize), Data: data}
			secondary.Made(x)
			live.Made(x)
			live.Left()
			live.Clock(time.Duration(n) * time.Second)
			if live.Answers(blk.All) == blk.Nothing || n == 2*perEpoch {
				carryOut(&live.Cache)
				durable = append(durable, live.Durable())
			}
		}
		want := []uint64{0, perEpoch, 2 * perEpoch}
		firsts := []uint64{secondary.epochs[0].first, secondary.epochs[1].first, secondary.epochs[2].first}
		if durable = slices.Compact(durable); !slices.Equal(durable, want) || !slices.Equal(firsts, want) {
			t.Errorf("%+v: the live copy syncs behind writes %v, the secondary's epochs begin at %v", c, durable, firsts)
		}
	}
}

// TestLongWriteStaysWhole: commands are slices of a long write, which a later write doesn't change.
func TestLongWriteStaysWhole(t *testing.T) {
	c := Cache{Limits: Limits{LongWrite: MaxWrite}}
	data := bytes.Repeat([]byte{1}, 2*MaxWrite)
	c.Write(0, 0, data)
	under := c.Next()
	if len(under) != 2 || &under[0].Data[0] != &data[0] || &under[1].Data[0] != &data[MaxWrite] {
		t.Fatalf("the write makes %d commands, or is copied", len(under))
	}
	c.Write(0, 9, filled(2))
	if next := c.Next(); len(next) > 0 || bytes.Contains(data, []byte{2}) || c.Bytes() != len(data)+PageSize {
		t.Errorf("%d commands overtake the write, or it is changed; %d bytes are counted", len(next), c.Bytes())
	}
	read := make([]byte, 3*SectorSize)
	if Apply(read, c.Read(0, 8, 3)); !bytes.Equal(read, slices.Concat(filled(1), filled(2), filled(1))) {
		t.Error("a read doesn't find the one write within the other")
	}
	for _, x := range under {
		c.Done(x, true)
	}
	c.Flush()
	if got := carryOut(&c); !slices.Equal(got, []string{"0: disk 0, 9+1", "2: disk 0, 0+0"}) || c.Bytes() != 0 {
		t.Errorf("the volume is asked for %q, and %d bytes stay", got, c.Bytes())
	}
}
