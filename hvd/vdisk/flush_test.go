package vdisk

import (
	"bytes"
	"context"
	"sync"
	"testing"
	"testing/synctest"

	"github.com/duet-ft/duet/hvd/virtio/blk"
	"github.com/duet-ft/duet/hvd/volume"
)

// pageCache is a target that serves a file of Linux's. Blocks that its disk refuses can still be read, and are never tried again. One flush
// fails for them, and the next one succeeds.
type pageCache struct {
	volume.Blocks // what is read

	mu            sync.Mutex
	dirty, medium map[uint64]byte // the first byte of each write
	refusals      int             // how many flushes are yet to fail
}

func (c *pageCache) Write(ctx context.Context, lba uint64, p []byte) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.dirty[lba] = p[0]
	return c.Blocks.Write(ctx, lba, p)
}

func (c *pageCache) Sync(context.Context) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	defer clear(c.dirty)
	if c.refusals > 0 && len(c.dirty) > 0 {
		c.refusals--
		return says(2, 0x08, 0)
	}
	for lba, b := range c.dirty {
		c.medium[lba] = b
	}
	return nil
}

// onPageCache is a desk whose target's disk refuses the first flush that has something to write.
func onPageCache(t *testing.T) (*desk, *pageCache) {
	t.Helper()
	d := newDesk(t, volume.NewMemory(1<<10, volume.SectorSize))
	c := &pageCache{Blocks: d.memory.Session("a"), dirty: map[uint64]byte{}, medium: map[uint64]byte{}, refusals: 1}
	disk, err := volume.NewDiskIO(c, volume.Extent{Blocks: 1 << 10})
	if err != nil {
		t.Fatal(err)
	}
	d.Disks[0] = disk
	return d, c
}

// saved has the guest tell a client that sector 8 holds 7 for good, and checks that.
func (c *pageCache) saved(t *testing.T, d *desk) {
	t.Helper()
	d.Say(func() {
		c.mu.Lock()
		defer c.mu.Unlock()
		if got := c.medium[8]; got != 7 {
			t.Errorf("a client is told that 7 is saved, and the target's disk has %d", got)
		}
	})
	d.Drain(t.Context())
}

// TestEpochIsRewrittenAfterFailedFlush: what a flush has failed for is written again.
func TestEpochIsRewrittenAfterFailedFlush(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d, c := onPageCache(t)
		d.Live(t.Context(), false)
		d.told(blk.OpWrite, 8, 7, true)
		d.told(blk.OpFlush, 0, 0, true)
		c.saved(t, d)
	})
}

// TestTakeoverWritesBackWhatItFinds: the flush has failed for the other host, which has died since. This one finds the write in the target's cache.
func TestTakeoverWritesBackWhatItFinds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d, c := onPageCache(t)
		d.told(blk.OpWrite, 8, 7, false)
		d.told(blk.OpFlush, 0, 0, false)
		d.told(blk.OpWrite, 80, 1, false) // a single epoch would be written again without a look
		if err := c.Write(t.Context(), 8, bytes.Repeat([]byte{7}, volume.SectorSize)); err != nil || c.Sync(t.Context()) == nil {
			t.Fatal("the primary's write has to succeed, and its flush to fail:", err)
		}
		d.Live(t.Context(), false)
		c.saved(t, d)
	})
}

// TestFullPoolIsReportedOnce: people hear when the wait begins and ends, and not of each rewrite.
func TestFullPoolIsReportedOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d, c := onPageCache(t)
		c.refusals = 50
		d.Live(t.Context(), false)
		d.told(blk.OpWrite, 8, 7, true)
		d.told(blk.OpFlush, 0, 0, true)
		c.saved(t, d)
		if d.Wait(); len(d.events) != 2 {
			t.Errorf("events: %q", d.events)
		}
	})
}

// TestDirectWriteIsRepeatedAfterFailedFlush is for a write that bypasses the cache.
func TestDirectWriteIsRepeatedAfterFailedFlush(t *testing.T) {
	d, c := onPageCache(t)
	err := d.write(t.Context(), d.Disks[0], blk.Request{Sector: 8, Data: bytes.Repeat([]byte{7}, volume.SectorSize)})
	if err != nil || c.medium[8] != 7 {
		t.Errorf("the target's disk has %d: %v", c.medium[8], err)
	}
}
