package volume

import (
	"context"
	"crypto/rand"
	"time"

	"github.com/duet-ft/duet/ftlink/persist"
)

const (
	// flushPart is how many bytes a job writes before it flushes, and so how many it keeps in
	// memory. A target that has to flush a whole image at once answers nobody for minutes.
	flushPart = 32 << 20
	// abandonLimit bounds each of the two steps of window.abandon.
	abandonLimit = 2 * time.Second
)

// window is what a job has written to a disk since its last flush.
type window struct {
	d     *DiskIO
	runs  []run
	bytes int
	// Buffers are reused, since the page faults of new memory cost as much as the writes.
	kept []byte // the runs' data
	old  []byte // what the disk holds
}

// run is one write: data, or size bytes of zeros if that is nil.
type run struct {
	sector uint64
	size   int
	data   []byte
}

// durably empties the window, calls fill, which writes until it is full, and makes these writes
// durable.
func (w *window) durably(ctx context.Context, fill func() error) error {
	w.runs, w.bytes, w.kept = nil, 0, w.kept[:0]
	filled := false
	err := persist.Write(ctx, w.d, func() error {
		if filled {
			return w.rewrite(ctx)
		}
		filled = true
		return fill()
	})
	if err != nil && len(w.runs) > 0 {
		w.abandon(context.WithoutCancel(ctx))
	}
	return err
}

func (w *window) full() bool { return w.bytes >= flushPart }

// write writes data, or size bytes of zeros if data is nil.
func (w *window) write(ctx context.Context, sector uint64, size int, data []byte) error {
	if data != nil {
		w.kept = append(w.kept, data...)
		data = w.kept[len(w.kept)-size:]
	}
	r := run{sector, size, data}
	w.runs, w.bytes = append(w.runs, r), w.bytes+size
	return r.write(ctx, w.d)
}

func (r run) write(ctx context.Context, d *DiskIO) error {
	if r.data == nil {
		return d.zero(ctx, r.sector, r.size)
	}
	return d.Write(ctx, r.sector, r.data)
}

func (w *window) rewrite(ctx context.Context) error {
	for _, r := range w.runs {
		if err := r.write(ctx, w.d); err != nil {
			return err
		}
	}
	return nil
}

// abandon ends the window of a job that has failed. The next job skips what it finds on the disk
// already: zeros, and the part that an import resumes after. So data that can't be made durable
// is overwritten with noise, lest it be found in the target's cache.
func (w *window) abandon(ctx context.Context) {
	saving, cancel := context.WithTimeout(ctx, abandonLimit)
	defer cancel()
	if persist.Write(saving, w.d, func() error { return w.rewrite(saving) }) == nil {
		return
	}
	ctx, cancel = context.WithTimeout(ctx, abandonLimit)
	defer cancel()
	noise := make([]byte, copyChunk)
	_, _ = rand.Read(noise) // it never fails
	for _, r := range w.runs {
		for at := 0; at < r.size; at += len(noise) {
			// Linux caches a write that it refuses, too, so errors don't end this.
			_ = w.d.Write(ctx, r.sector+uint64(at/SectorSize), noise[:min(len(noise), r.size-at)])
		}
	}
}
