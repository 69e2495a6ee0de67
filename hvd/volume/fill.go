package volume

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"slices"

	"golang.org/x/sync/errgroup"

	"github.com/duet-ft/duet/ftlink/persist"
	"github.com/duet-ft/duet/hvd/backup/stream"
)

const (
	// fillPart is the size of a window. One is gathered while the one before is written.
	fillPart = 16 << 20
	// fillsAtOnce is how many runs are written at a time. Those that a guest causes are small.
	fillsAtOnce = 8
)

// Zero fills a draft that Reserve has returned with zeros, sparsely where the volume is thin. b is
// the volume as long as the draft is the caller's.
func (d Draft) Zero(ctx context.Context, b Blocks, progress func(done, total int64)) error {
	if len(d.blank) == 0 {
		return nil
	}
	all, err := OpenExtents(b, d.blank)
	if err != nil {
		return err
	}
	return Zero(ctx, all, progress)
}

// Fill copies a whole stream into the draft of a Copy, durably. It follows Zero, and skips zeros.
// ErrChanged: the stream has other disks than were reserved.
func (d Draft) Fill(ctx context.Context, b Blocks, from stream.Source) error {
	h := from.Header()
	same := func(s stream.Disk, k DiskDef) bool { return s.Name == k.Name && s.Size == k.SizeBytes }
	if h.Since != "" || !slices.EqualFunc(h.Disks, d.shape.Disks[:len(d.shape.Disks)-d.empty], same) {
		return fmt.Errorf("VM %s %w", h.VM, ErrChanged)
	}
	_, extras, err := Snapshot{Definition: d.shape, Extents: d.Extents}.Open(b)
	if err == nil && d.shape.Boot == BootFirmware && len(h.Variables) > 0 {
		err = extras.SaveVariables(ctx, h.Variables)
	}
	if err != nil {
		return err
	}
	all, err := OpenExtents(b, d.blank)
	if err != nil {
		return err
	}
	group, ctx := errgroup.WithContext(ctx)
	group.SetLimit(1)
	for err == nil {
		w := &window{d: all}
		if err = w.gather(ctx, from); len(w.runs) > 0 && (err == nil || err == io.EOF) {
			group.Go(func() error { return w.persist(ctx) })
		}
	}
	if failed := group.Wait(); failed != nil || err == io.EOF {
		return failed
	}
	return err
}

// gather takes runs for a disk that has all of the stream's disks in a row.
func (w *window) gather(ctx context.Context, from stream.Source) error {
	disks := from.Header().Disks
	for w.bytes < fillPart {
		r, err := from.Next(ctx)
		switch {
		case err != nil:
			return err
		case ctx.Err() != nil:
			return context.Cause(ctx)
		case r.Data == nil:
			continue
		case r.Disk >= len(disks) || r.Offset > disks[r.Disk].Size || uint64(len(r.Data)) > disks[r.Disk].Size-r.Offset:
			return fmt.Errorf("%w: a run lies outside of its disk", stream.ErrFormat)
		}
		at := r.Offset
		for _, before := range disks[:r.Disk] {
			at += before.Size
		}
		w.runs, w.bytes = append(w.runs, run{at / SectorSize, len(r.Data), bytes.Clone(r.Data)}), w.bytes+len(r.Data)
	}
	return nil
}

// persist writes what was gathered, and makes it durable.
func (w *window) persist(ctx context.Context) error {
	err := persist.Write(ctx, w.d, func() error {
		var group errgroup.Group
		group.SetLimit(fillsAtOnce)
		failed, fail := context.WithCancel(ctx)
		defer fail()
		for _, r := range w.runs {
			group.Go(func() (err error) {
				if failed.Err() != nil {
					return ctx.Err()
				}
				if err = r.write(ctx, w.d); err != nil {
					fail()
				}
				return err
			})
		}
		return group.Wait()
	})
	if err != nil {
		w.abandon(context.WithoutCancel(ctx))
	}
	return err
}
