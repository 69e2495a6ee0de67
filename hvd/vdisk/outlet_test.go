package vdisk

import (
	"bytes"
	"context"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/board"
	"github.com/duet-ft/duet/hvd/event"
	"github.com/duet-ft/duet/hvd/virtio/blk"
	"github.com/duet-ft/duet/hvd/volume"
)

// desk is a server on a volume in memory, which fails as the test says.
type desk struct {
	*Server
	memory *volume.Memory
	fail   atomic.Pointer[error] // of writes
	logins uint64
	said   []string
	events []string
}

func newDesk(t *testing.T, memory *volume.Memory) *desk {
	t.Helper()
	s := memory.Session("a")
	if err := s.Join(t.Context()); err != nil {
		t.Fatal(err)
	}
	d := &desk{memory: memory}
	disk, err := volume.NewDiskIO(&sick{s, func(write bool, _ uint64) error {
		if err := d.fail.Load(); write && err != nil {
			return *err
		}
		return nil
	}, 0}, volume.Extent{Blocks: 1 << 10})
	if err != nil {
		t.Fatal(err)
	}
	d.Server = &Server{
		Disks: []*volume.DiskIO{disk}, Names: []string{"root"}, Online: func() bool { return true }, Note: func(string) {},
		Tell:   func(_, _ api.Reason, what string) { d.events = append(d.events, what) },
		Logins: func() uint64 { return d.logins }, Look: func() {}, Refused: func(context.Context) {},
	}
	return d
}

// told has the guest make a request that is answered at once. The gate lets it go unless the copy follows.
func (d *desk) told(op blk.Op, sector uint64, value byte, live bool) {
	x := board.Effect{Kind: board.DiskRequest, Request: blk.Request{Op: op, Sector: sector, Told: true}}
	if op == blk.OpWrite {
		x.Request.Len, x.Request.Data = volume.SectorSize, bytes.Repeat([]byte{value}, volume.SectorSize)
	}
	d.Made(x)
	if live {
		d.Left()
	}
}

func (d *desk) says(what string) { d.Say(func() { d.said = append(d.said, what) }) }

// reads is what the guest finds in a sector.
func (d *desk) reads(t *testing.T, sector uint64) byte {
	t.Helper()
	done := make(chan event.Entry, 1)
	d.Begin(t.Context(), board.Effect{Kind: board.DiskRequest, Request: blk.Request{Op: blk.OpRead, Sector: sector, Len: volume.SectorSize}}, func(e event.Entry) { done <- e })
	e := <-done
	if e.Status != blk.StatusOK {
		t.Errorf("sector %d can't be read", sector)
		return 0
	}
	return e.Data[0]
}

// TestSaysBehindFlush has a write fail for long: what the guest says behind its flush waits, and what it said before doesn't.
func TestSaysBehindFlush(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := newDesk(t, volume.NewMemory(1<<10, volume.SectorSize))
		d.Live(t.Context(), false)
		d.fail.Store(new(says(3, 0x0c, 0))) // a write error, which a guest that waited would be told after MediumTries
		d.told(blk.OpWrite, 8, 1, true)
		d.says("before the flush")
		d.told(blk.OpFlush, 0, 0, true)
		d.says("saved")
		time.Sleep(time.Hour)
		if want := []string{"before the flush"}; !slices.Equal(d.said, want) {
			t.Errorf("it says %q, want %q", d.said, want)
		}
		if want := []string{"disk root waits: the storage can't write: it is full, or one of its disks fails"}; !slices.Equal(d.events, want) {
			t.Errorf("people are told %q, want %q", d.events, want)
		}
		if got := d.reads(t, 8); got != 1 {
			t.Errorf("the guest reads %d, and has written 1", got)
		}
		d.fail.Store(nil)
		d.Drain(t.Context())
		if want := []string{"before the flush", "saved"}; !slices.Equal(d.said, want) {
			t.Errorf("it says %q, want %q", d.said, want)
		}
	})
}

// TestServerLosesPower has the target restart between a write and its flush, and lose the write.
func TestServerLosesPower(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := newDesk(t, volume.NewMemory(1<<10, volume.SectorSize))
		d.Live(t.Context(), false)
		d.told(blk.OpWrite, 8, 1, true)
		synctest.Wait()
		d.memory.Crash(nil)
		d.logins++
		d.told(blk.OpFlush, 0, 0, true)
		d.says("saved")
		d.Drain(t.Context())
		d.memory.Crash(nil)
		if got := d.reads(t, 8); got != 1 || len(d.said) != 1 {
			t.Errorf("the volume has %d, and the guest says %q", got, d.said)
		}
	})
}

// TestTakesOver has a copy go live that followed a guest of whose epochs the volume has the second one.
func TestTakesOver(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		memory := volume.NewMemory(1<<10, volume.SectorSize)
		d := newDesk(t, memory)
		for value := range byte(3) { // 1 and 2 behind 0
			d.told(blk.OpWrite, 8, value, false)
			d.told(blk.OpFlush, 0, 0, false)
		}
		if err := d.Disks[0].Write(t.Context(), 8, bytes.Repeat([]byte{1}, volume.SectorSize)); err != nil {
			t.Fatal(err)
		}
		d.Live(t.Context(), false)
		d.says("hello again")
		if got := d.reads(t, 8); got != 2 {
			t.Errorf("the guest reads %d, and has written 2", got)
		}
		d.Drain(t.Context())
		if got, writes := d.reads(t, 8), d.Writes.Load(); got != 2 || writes != 2 || len(d.said) != 1 {
			t.Errorf("the volume has %d after %d writes, want one of what was found and one more, and the guest says %q", got, writes, d.said)
		}
	})
}

// TestWaitsForEach has a guest on an old machine write past what waits here, and then answer at once: nothing that it says leaves before the volume
// has synced the old write.
func TestWaitsForEach(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := newDesk(t, volume.NewMemory(1<<10, volume.SectorSize))
		d.Live(t.Context(), false)
		done := make(chan event.Entry, 1)
		request := blk.Request{Op: blk.OpWrite, Sector: 8, Len: volume.SectorSize, Data: bytes.Repeat([]byte{1}, volume.SectorSize)}
		d.Begin(t.Context(), board.Effect{Kind: board.DiskRequest, Request: request}, func(e event.Entry) { done <- e })
		if got := d.Answers(blk.Done); got != blk.Nothing {
			t.Errorf("while a write is under way, disks should answer %d", got)
		}
		<-done
		now := blk.Nothing
		for range 5 {
			now = d.Answers(now)
			synctest.Wait()
		}
		if now != blk.All {
			t.Errorf("disks should answer %d", now)
		}
		d.memory.Crash(nil)
		if got := d.reads(t, 8); got != 1 {
			t.Error("the write is lost")
		}
	})
}

// TestTakeOverInLongEpoch has a secondary take over in the second epoch of a stream of long writes.
func TestTakeOverInLongEpoch(t *testing.T) {
	const writes, sectors = 600, longWrite / volume.SectorSize
	synctest.Test(t, func(t *testing.T) {
		memory := volume.NewMemory(1<<10, volume.SectorSize)
		primary, secondary := newDesk(t, memory), newDesk(t, memory)
		primary.LongEpochs, secondary.LongEpochs = true, true
		primary.Live(t.Context(), true)
		for n := range writes {
			x := board.Effect{Kind: board.DiskRequest, Request: blk.Request{
				Op: blk.OpWrite, Sector: uint64(n % 4 * sectors), Len: longWrite,
				Data: bytes.Repeat([]byte{byte(n / 4)}, longWrite), Told: true,
			}}
			secondary.Made(x)
			if n < writes-10 {
				primary.Made(x)
				primary.Left()
			}
		}
		if synctest.Wait(); primary.Written() != 64<<20/longWrite {
			t.Errorf("%d writes are durable, want those of 64 MiB", primary.Written())
		}
		secondary.Live(t.Context(), false)
		secondary.Drain(t.Context())
		memory.Crash(func(uint64) bool { return false })
		got := make([]byte, 4*longWrite)
		err := secondary.Disks[0].Read(t.Context(), 0, got)
		if err != nil || bytes.Count(got, []byte{(writes - 1) / 4}) != len(got) {
			t.Errorf("the volume lacks some of the last writes; %v", err)
		}
	})
}
