package vdisk

import (
	"context"
	"time"

	"github.com/duet-ft/duet/hvd/virtio/blk"
	"github.com/duet-ft/duet/hvd/volume"
	"github.com/duet-ft/duet/hvd/writecache"
)

// losses changes whenever the volume may have lost unflushed writes.
func (s *Server) losses() uint64 {
	n := s.failedFlushes.Load()
	if s.Logins != nil {
		n += s.Logins()
	}
	return n
}

// flusher is a disk as a persist.Volume that goes by the server's count of losses.
type flusher struct {
	s *Server
	d *volume.DiskIO
}

// Losses implements persist.Losses.
func (f flusher) Losses() uint64 { return f.s.losses() }

// Sync implements persist.Volume.
func (f flusher) Sync(ctx context.Context) error {
	err := f.d.Sync(ctx)
	if err != nil {
		f.s.failedFlushes.Add(1)
	}
	return err
}

// awaitRewrite reports the disks as waiting until the oldest epoch is durable. On a full pool only
// every other flush fails, and each one would otherwise make two events.
func (s *Server) awaitRewrite(err error) {
	s.mu.Lock()
	if s.rewrite == nil {
		s.rewrite = s.waits.enter(s.tell, s.Names[0], time.Now)
	}
	w := s.rewrite
	s.mu.Unlock()
	w.because(causeOf(blk.OpFlush, err))
}

// done passes the end of a command to the cache, which writes its epoch again after a loss.
func (s *Server) done(c writecache.Command) {
	var rewritten *waiter
	s.ended(func(o *writecache.Outlet) {
		epochs := o.Epochs()
		if o.Done(c, s.losses()); o.Epochs() < epochs {
			rewritten, s.rewrite = s.rewrite, nil
		}
	})
	if rewritten != nil {
		rewritten.leave()
	}
}
