package main

import (
	"context"
	"io"
	"sync"

	"github.com/duet-ft/duet/hvd/diskimage/formats"
	"github.com/duet-ft/duet/hvd/diskimage/pieces"
)

// room returns the size in bytes beyond which a compressed image isn't unpacked. It asks the host
// when it is first needed. If that fails there is no limit, and the import's next request says why.
type room func() int64

func diskRoom(ctx context.Context, e env, vm, disk string) room {
	return sync.OnceValue(func() int64 {
		if d, err := e.importHost().Disk(ctx, vm, disk); err == nil && d.SizeBytes > 0 {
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
