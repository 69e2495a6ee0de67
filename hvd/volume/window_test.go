package volume

import (
	"bytes"
	"context"
	"errors"
	"testing"

	"github.com/duet-ft/duet/hvd/iscsi"
)

// pageCache is a target whose failed flushes drop their data, which stays readable, as Linux's.
type pageCache struct {
	*MemorySession                 // what is read
	disk           *MemorySession  // what is left when the cache is gone
	dirty          map[uint64]bool // blocks
	flushes        int
	from, to       int  // these flushes drop their data
	silent         bool // and succeed, as when another user of the session has got the error
	losses         uint64
}

func newPageCache() *pageCache {
	const blocks = 64 << 20 / 4096
	return &pageCache{MemorySession: NewMemory(blocks, 4096).Session("a"), disk: NewMemory(blocks, 4096).Session("a"), dirty: map[uint64]bool{}}
}

func (c *pageCache) Write(ctx context.Context, lba uint64, p []byte) error {
	for n := range uint64(len(p) / 4096) {
		c.dirty[lba+n] = true
	}
	return c.MemorySession.Write(ctx, lba, p)
}

func (c *pageCache) Zero(ctx context.Context, lba, n uint64) error {
	return c.Write(ctx, lba, make([]byte, n*4096))
}

func (c *pageCache) CompareAndWrite(ctx context.Context, lba uint64, old, new []byte) (bool, error) {
	swapped, err := c.MemorySession.CompareAndWrite(ctx, lba, old, new)
	if swapped {
		c.dirty[lba] = true
	}
	return swapped, err
}

func (c *pageCache) Losses() uint64 { return c.losses }

func (c *pageCache) Sync(context.Context) error {
	defer clear(c.dirty)
	if c.flushes++; c.flushes >= c.from && c.flushes <= c.to {
		if c.losses++; c.silent {
			return nil
		}
		return iscsi.ErrStorage
	}
	for lba := range c.dirty {
		c.disk.m.data[lba] = c.m.data[lba]
	}
	return nil
}

// checkDurable fails unless the disk has all that can be read. The lock block needn't be durable.
func (c *pageCache) checkDurable(t *testing.T, after string) {
	t.Helper()
	for lba, block := range c.m.data {
		if lba != (alignment+lockAt)/4096 && !bytes.Equal(block, c.disk.m.data[lba]) {
			t.Fatalf("flushes %d to %d fail: after %s, block %d is only in the cache", c.from, c.to, after, lba)
		}
	}
}

type job struct {
	name string
	do   func() error
}

// jobsOn returns one job of each kind that writes to a volume, to be run in order.
func jobsOn(t *testing.T, c *pageCache) []job {
	ctx := t.Context()
	var v *Volume
	var def Definition
	zero := func(ctx context.Context, d *DiskIO) error { return Zero(ctx, d, nil) }
	importing := func(n int) func() error {
		return func() error {
			return v.Fill(ctx, def, "root", DiskPartial, func(ctx context.Context, d *DiskIO) error {
				_, err := CopyStream(ctx, d, bytes.NewReader(bytes.Repeat([]byte{7}, n)), nil)
				return err
			})
		}
	}
	return []job{
		{"format", func() error { return Format(ctx, c) }},
		{"create", func() (err error) {
			v = open(t, c)
			def, err = v.create(ctx, vm("db", 1))
			return err
		}},
		{"an import", importing(1 << 20)},
		{"an import of less", importing(4096)},
		{"zeroing", func() error { return v.Fill(ctx, def, "root", DiskNew, zero) }},
		{"growing", func() error { return v.GrowDisk(ctx, def, "root", 2<<20, zero) }},
	}
}

// TestJobsWriteAgainAfterFailedFlush has each flush of each job drop its data once.
func TestJobsWriteAgainAfterFailedFlush(t *testing.T) {
	for _, silent := range []bool{false, true} {
		for n, flushes := 1, 1; n <= flushes; n++ {
			c := newPageCache()
			c.from, c.to, c.silent = n, n, silent
			for _, j := range jobsOn(t, c) {
				must(t, j.do())
				c.checkDurable(t, j.name)
			}
			flushes = c.flushes
		}
	}
}

// TestRepeatedJobTrustsNoCache has the pool run full at each flush, and repeats the job that fails.
func TestRepeatedJobTrustsNoCache(t *testing.T) {
	for n, failed := 1, true; failed; n++ {
		c := newPageCache()
		jobs := jobsOn(t, c)
		must(t, errors.Join(jobs[0].do(), jobs[1].do()))
		c.from, c.to, failed = c.flushes+n, 1<<30, false
		for _, j := range jobs[2:] {
			if j.do() != nil {
				c.to, failed = c.flushes, true
				must(t, j.do())
			}
			c.checkDurable(t, j.name)
		}
	}
}

// An import resumes after the part whose sums are right.
func TestFailedImportLeavesNoRightSums(t *testing.T) {
	c := newPageCache()
	c.from, c.to = 1, 1<<30
	d, err := NewDiskIO(c, Extent{Blocks: 256})
	must(t, err)
	image, got := bytes.Repeat([]byte{7}, 1<<20), make([]byte, 1<<20)
	if _, err := CopyStream(t.Context(), d, bytes.NewReader(image), nil); !errors.Is(err, iscsi.ErrStorage) {
		t.Fatal(err)
	}
	if must(t, d.Read(t.Context(), 0, got)); bytes.Contains(got, image[:SectorSize]) {
		t.Error("a part of the image can be read that isn't on the disk")
	}
}
