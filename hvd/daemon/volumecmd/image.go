package volumecmd

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/duet-ft/duet/hvd/daemon/define"
	"github.com/duet-ft/duet/hvd/diskimage/formats"
	"github.com/duet-ft/duet/hvd/volume"
)

// importDisk makes the disk in an image a VM's disk.
func importDisk(ctx context.Context, s *store, args []string, out, progress io.Writer) error {
	vm, disk, path := args[0], args[1], args[2]
	v, err := volume.Open(ctx, s)
	if err != nil {
		return err
	}
	def, err := v.Definition(ctx, vm)
	if err != nil {
		return err
	}
	if _, err := v.Extents(ctx, vm, disk); err != nil {
		return err
	}
	room := int64(0)
	for _, d := range def.Disks {
		if d.Name == disk {
			room = int64(d.SizeBytes)
		}
	}
	image, err := openImage(ctx, path, s.asIs, room, progress)
	if err != nil {
		return err
	}
	defer image.Close()
	if err := takes(ctx, def, disk, image, s.asIs, progress); err != nil {
		return fmt.Errorf("%s: %w", path, err)
	}
	if err := s.join(ctx); err != nil {
		return err
	}
	h, err := hold(ctx, s, v, def, progress)
	if err != nil {
		return err
	}
	var written int64
	err = h.Keep(ctx, func(ctx context.Context) error {
		whole := image.Reader()
		if !s.asIs && !image.Decoded() {
			if whole, err = v.MayReplace(ctx, vm, disk, whole); err != nil {
				return fmt.Errorf("%s: %w", path, err)
			}
		}
		g, err := h.Guard(ctx, v)
		if err != nil {
			return err
		}
		return g.FillWithImage(ctx, def, disk, image.SectorSize(), func(ctx context.Context, d *volume.DiskIO) (err error) {
			if image.Disk() != nil {
				written, err = volume.CopyImage(ctx, d, image.Disk(), image.Size, false, percents(progress))
			} else {
				written, err = volume.CopyStream(ctx, d, whole, percents(progress))
			}
			if err != nil {
				return err
			}
			return h.Renew(ctx) // nobody else had it meanwhile
		})
	})
	if e := h.Release(context.WithoutCancel(ctx)); err == nil {
		err = e
	}
	if err != nil {
		return err
	}
	fmt.Fprintf(out, "%s is on disk %s of VM %s, %d MiB were written\n", path, disk, vm, written>>20)
	return nil
}

// openImage opens an image in a file or device; with asIs its bytes are the disk, whatever they are.
// A compressed one is unpacked to room bytes at most.
func openImage(ctx context.Context, path string, asIs bool, room int64, progress io.Writer) (*formats.Image, error) {
	open := formats.OpenAsIs
	if !asIs {
		open = func(path string) (*formats.Image, error) {
			return formats.Open(path, formats.Spool(func(why string, to io.Writer, from io.Reader) error {
				fmt.Fprintln(progress, why)
				_, err := io.Copy(to, from)
				return err
			}).Within(room))
		}
	}
	image, err := open(path)
	if err != nil {
		return nil, err
	}
	if err := image.Measure(room, func(_, _ int64) error { return ctx.Err() }); err != nil {
		return nil, errors.Join(fmt.Errorf("%s: %w", path, err), image.Close())
	}
	if image.Size < 0 {
		return nil, errors.Join(fmt.Errorf("%s can only be read in order: put it into a file first", path), image.Close())
	}
	return image, nil
}

// takes says whether a disk of a VM's takes an image, before anything is written.
func takes(ctx context.Context, def volume.Definition, disk string, image *formats.Image, asIs bool, progress io.Writer) error {
	if asIs {
		return def.Takes(disk, image.Size)
	}
	sample, err := image.Sample()
	if err != nil {
		return err
	}
	_, note, err := def.TakesImage(disk, sample)
	if err != nil {
		return err
	}
	for _, text := range []string{image.Note, note} {
		if text != "" {
			fmt.Fprintln(progress, text)
		}
	}
	if err := image.Verify(func(done, _ int64) error {
		if done == 0 {
			fmt.Fprintln(progress, "comparing the image with its manifest")
		}
		return ctx.Err()
	}); err != nil {
		return err
	}
	return image.Check()
}

// percents tells progress in steps of ten.
func percents(to io.Writer) func(done, total int64) {
	last := int64(-1)
	return func(done, total int64) {
		if percent := done * 10 / max(total, 1) * 10; percent != last {
			last = percent
			fmt.Fprintf(to, "%d %% of %d MiB\n", percent, total>>20)
		}
	}
}

// hold holds a VM, once others who change its disks have ended: a host zeroes new ones by itself.
func hold(ctx context.Context, s *store, v *volume.Volume, def volume.Definition, progress io.Writer) (*define.Hold, error) {
	tick := time.NewTicker(time.Second)
	defer tick.Stop()
	for told := false; ; told = true {
		h, err := define.Take(ctx, v, s.keeper, def)
		if !errors.Is(err, define.ErrHeld) {
			return h, err
		}
		if !told {
			fmt.Fprintf(progress, "VM %s: %v; waiting for the end of that\n", def.Name, define.ErrHeld)
		}
		select {
		case <-tick.C:
		case <-ctx.Done():
			return nil, err
		}
	}
}
