package volume

import (
	"cmp"
	"context"
	"slices"
	"sync"

	"golang.org/x/sync/errgroup"

	"github.com/duet-ft/duet/hvd/diskimage"
)

const (
	// changeBatch is how many bytes of changes are sorted, written and flushed together. Two batches
	// are in memory: one is written while the next arrives.
	changeBatch = 16 << 20
	// changesAtOnce is how many of their writes are in flight.
	changesAtOnce = 16
)

// CopyLayered is CopyRest for an image's base, after which it writes the image's changes.
func CopyLayered(ctx context.Context, d *DiskIO, from int64, image *diskimage.Layered, progress func(done, total int64)) (written int64, err error) {
	size := int64(d.Sectors()) * SectorSize
	total := size + image.ChangeBytes
	written, err = CopyRest(ctx, d, from, image.Base, func(done, _ int64) { progress(done, total) })
	if err != nil {
		return written, err
	}
	c, done := &changeWriter{w: window{d: d}}, size
	err = image.Changes(func(at, n int64, data []byte) error {
		if data != nil {
			c.data = append(slices.Grow(c.data, changeBatch+copyChunk-len(c.data)), data...)
			data = c.data[len(c.data)-len(data):]
		}
		c.runs, c.bytes = append(c.runs, run{uint64(at / SectorSize), int(n), data}), c.bytes+n
		if c.bytes < changeBatch {
			return nil
		}
		done += c.bytes
		progress(done, total)
		return c.submit(ctx)
	})
	if err == nil {
		err = c.submit(ctx)
	}
	c.writing.Wait()
	if err = cmp.Or(c.err, err); err == nil {
		progress(total, total)
	}
	return written + c.written, err
}

// changeWriter collects changes, and writes them a batch at a time.
type changeWriter struct {
	runs  []run
	data  []byte // of the runs
	bytes int64

	writing sync.WaitGroup // While it runs, it owns the fields below.
	err     error
	w       window
	written int64
}

// submit waits for the previous batch, and starts to write the one that was collected.
func (c *changeWriter) submit(ctx context.Context) error {
	c.writing.Wait()
	if c.err != nil || len(c.runs) == 0 {
		return c.err
	}
	slices.SortFunc(c.runs, func(a, b run) int { return cmp.Compare(a.sector, b.sector) })
	var joined []run
	kept := slices.Grow(c.w.kept[:0], len(c.data))
	for _, r := range c.runs {
		kept = append(kept, r.data...)
		if n := len(joined); n > 0 && joined[n-1].continuesWith(r) {
			joined[n-1].size += r.size
		} else {
			joined = append(joined, r)
		}
		if last := &joined[len(joined)-1]; last.data != nil {
			last.data = kept[len(kept)-last.size:]
		}
	}
	c.w.kept, c.runs, c.data, c.bytes = kept, c.runs[:0], c.data[:0], 0
	c.writing.Go(func() {
		c.err = c.w.durably(ctx, func() error { return c.w.scatter(ctx, joined) })
		c.written += int64(c.w.bytes)
	})
	return nil
}

func (r run) continuesWith(next run) bool {
	return r.sector+uint64(r.size/SectorSize) == next.sector && (r.data == nil) == (next.data == nil) && r.size+next.size <= copyChunk
}

// scatter writes runs that don't overlap, several at a time. It skips zeros that the disk holds
// already, since a thin volume would allocate space for them.
func (w *window) scatter(ctx context.Context, runs []run) error {
	var mu sync.Mutex
	writes, failed := errgroup.WithContext(ctx)
	writes.SetLimit(changesAtOnce)
	for _, r := range runs {
		if failed.Err() != nil {
			break
		}
		writes.Go(func() error {
			if isZero(r.data) {
				old := make([]byte, r.size)
				if err := w.d.Read(ctx, r.sector, old); err != nil || isZero(old) {
					return err
				}
				r.data = nil
			}
			mu.Lock()
			w.runs, w.bytes = append(w.runs, r), w.bytes+r.size
			mu.Unlock()
			return r.write(ctx, w.d)
		})
	}
	return cmp.Or(writes.Wait(), ctx.Err())
}
