package vdisk

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/duet-ft/duet/hvd/virtio/blk"
	"github.com/duet-ft/duet/hvd/volume"
)

// mirrored is a volume that honours FUA, and counts its syncs.
type mirrored struct {
	volume.Blocks
	syncs atomic.Int64
}

func (*mirrored) HonoursFUA() bool { return true }

func (m *mirrored) Sync(ctx context.Context) error {
	m.syncs.Add(1)
	return m.Blocks.Sync(ctx)
}

// beforeFlush returns a desk on such a volume after its first commit. The volume has acknowledged
// the write of the second one, whose flush the guest has yet to make.
func beforeFlush(t *testing.T) (*desk, *mirrored) {
	t.Helper()
	d := newDesk(t, volume.NewMemory(1<<10, volume.SectorSize))
	m := &mirrored{Blocks: d.memory.Session("a")}
	disk, err := volume.NewDiskIO(m, volume.Extent{Blocks: 1 << 10})
	if err != nil {
		t.Fatal(err)
	}
	d.Disks[0] = disk
	d.Live(t.Context(), false)
	d.told(blk.OpWrite, 8, 1, true)
	d.Drain(t.Context())
	d.told(blk.OpWrite, 8, 2, true)
	synctest.Wait()
	m.syncs.Store(0)
	d.Writes.Store(0)
	return d, m
}

// TestFlushAfterWriteWithFUA: the flush costs nothing, unless the volume may have been replaced
// since the write, or is being checked for that.
func TestFlushAfterWriteWithFUA(t *testing.T) {
	for name, c := range map[string]struct {
		meanwhile     func(*desk)
		writes, syncs int64
	}{
		"the same session": {func(*desk) {}, 0, 0},
		"a new login":      {func(d *desk) { d.logins++ }, 1, 1},
		"during a login":   {func(d *desk) { d.Online = func() bool { return false } }, 0, 1},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				d, m := beforeFlush(t)
				c.meanwhile(d)
				d.told(blk.OpFlush, 0, 0, true)
				d.says("saved")
				synctest.Wait()
				if writes, syncs := int64(d.Writes.Load()), m.syncs.Load(); writes != c.writes || syncs != c.syncs || len(d.said) != 1 {
					t.Errorf("%d writes and %d syncs, want %d and %d; the guest sends %q", writes, syncs, c.writes, c.syncs, d.said)
				}
			})
		})
	}
}

// TestSkippedSyncLeavesNoGuestWaiting: a skipped sync has no end at which the engine would be woken.
func TestSkippedSyncLeavesNoGuestWaiting(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d, _ := beforeFlush(t)
		d.Plain(true)
		if got := d.Answers(blk.All); got != blk.Done {
			t.Errorf("the volume has everything, and the disks answer %d", got)
		}

		d, _ = beforeFlush(t)
		woken := false
		d.Look = func() { woken = true }
		d.told(blk.OpFlush, 0, 0, false) // the gate holds it
		d.Plain(true)
		d.answers = blk.Nothing
		if d.Left(); !woken || d.Answers(blk.Nothing) != blk.Done {
			t.Errorf("the flush has left the gate, and the engine was woken: %t", woken)
		}
	})
}
