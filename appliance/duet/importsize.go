package main

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"slices"
	"sync"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/diskimage/formats"
	"github.com/duet-ft/duet/hvd/diskimage/pieces"
)

// room returns the size in bytes beyond which a compressed image isn't unpacked. It asks the host
// when it is first needed. If that fails there is no limit, and the import's next request says why.
type room func() int64

func diskRoom(ctx context.Context, e env, vm, disk string) room {
	return sync.OnceValue(func() int64 {
		if d, err := findDisk(ctx, e, vm, disk); err == nil && d.SizeBytes > 0 {
			return int64(d.SizeBytes)
		}
		return pieces.MaxSize
	})
}

func volumeRoom(ctx context.Context, e env) room {
	return sync.OnceValue(func() int64 {
		if e.client != nil {
			if r, err := bounded(ctx, e.timeout, e.client.Volume); err == nil && r.SizeBytes > 0 {
				return int64(r.SizeBytes)
			}
		}
		return pieces.MaxSize
	})
}

// findDisk returns the zero Disk if a VM has none of that name.
func findDisk(ctx context.Context, e env, vm, disk string) (api.Disk, error) {
	list, err := disksOf(ctx, e, vm)
	if i := slices.IndexFunc(list, func(d api.Disk) bool { return d.Name == disk }); i >= 0 {
		return list[i], nil
	}
	return api.Disk{}, err
}

func (r room) spool(ctx context.Context, e env) formats.Spool {
	spool := formats.Spool(func(why string, to io.Writer, from io.Reader) error { return e.spool(ctx, why, to, from) })
	return func(why string, to io.Writer, from io.Reader) error { return spool.Within(r())(why, to, from) }
}

// measure runs the Measure of an image or a machine, and shows how far it is.
func (r room) measure(ctx context.Context, e env, measure func(int64, formats.Progress) error) error {
	p := e.watch("the image's size")
	defer p.end()
	return measure(r(), func(done, total int64) error {
		p.count(done, total)
		return ctx.Err()
	})
}

// fitDisk grows a planned disk to n bytes. Some exports understate a disk's size, and an archive in
// a pipe shows the real one only after the VM is defined.
func fitDisk(ctx context.Context, e env, vm string, planned plannedDisk, n int64) error {
	size := diskSize(uint64(n))
	if size <= planned.SizeBytes {
		return nil
	}
	d, err := findDisk(ctx, e, vm, planned.Name)
	if err != nil || d.SizeBytes >= size {
		return err
	}
	if d, err = e.client.GrowDisk(ctx, vm, planned.Name, size); err != nil {
		return fmt.Errorf("disk %s can't grow to its image's %s, so delete the VM and import from an uncompressed file: %w", planned.Name, sizeText(size), err)
	}
	if d, err = settle(ctx, e, d); d.SizeBytes < size { // else an error is that of an earlier import
		return cmp.Or(err, fmt.Errorf("disk %s didn't grow to its image's %s: %s", planned.Name, sizeText(size), e.whyNotGrown(ctx, d)))
	}
	e.note("disk %s has grown to %s, the size of its image", planned.Name, sizeText(size))
	return nil
}
