package vdisk

import (
	"context"
	"time"

	"github.com/duet-ft/duet/hvd/board"
	"github.com/duet-ft/duet/hvd/internal/cbt"
	"github.com/duet-ft/duet/hvd/internal/cbw"
	"github.com/duet-ft/duet/hvd/virtio/blk"
	"github.com/duet-ft/duet/hvd/writecache"
)

// track notes a write or a discard that the guest has just made. With the lock.
func (s *Server) track(x board.Effect) {
	r := x.Request
	if s.Changes == nil || r.Op != blk.OpWrite && r.Op != blk.OpDiscard {
		return
	}
	s.Changes.Change(x.Disk, r.Sector*blk.SectorSize, uint64(max(r.Len, len(r.Data))))
	if !r.Told { // it bypasses the cache, so nobody knows on which side of a mark it lands
		s.Changes.Forget()
	}
}

// BeganAt is the mark at which the secondary's tracking starts.
func (s *Server) BeganAt() cbt.Mark {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.beganAt
}

// Capture starts a view of the disks with all changes that the gate has let go by now, and none
// that it lets go later. It includes what has changed since a mark, or everything if that isn't
// known. atOnce runs at the view's moment in the order of Say, and must not block. After an error
// the view is closed; else it takes the place of an earlier one.
func (s *Server) Capture(ctx context.Context, v *cbw.View, since cbt.Mark, atOnce func()) error {
	started := make(chan struct{})
	s.change(func(o *writecache.Outlet) {
		// The cache calls this when the epoch is durable, and before it writes the next one.
		o.Sync(func() {
			if v.Err() == nil {
				s.include(v, since)
				atOnce()
				if old := s.view.Swap(v); old != nil {
					old.Close()
				}
			}
			close(started)
		})
	})
	select {
	case <-started:
		return v.Err()
	case <-ctx.Done():
		v.Close()
		return context.Cause(ctx)
	}
}

// include fills a view that starts now. With the lock.
func (s *Server) include(v *cbw.View, since cbt.Mark) {
	h := v.Header()
	h.Time = time.Now().UTC()
	if s.Changes != nil && !s.outlet.Past() {
		h.Mark = s.Changes.Before(s.outlet.Unwritten()).String()
	}
	if h.Mark == "" || !s.Changes.Knows(since) {
		v.IncludeAll()
		return
	}
	h.Since = since.String()
	for disk := range s.Disks {
		for offset, n := range s.Changes.Since(since, disk) {
			v.Include(disk, offset, n)
		}
	}
}

// preserve lets the view read what a write is about to replace. A discard may do nothing, so one
// that would cost the view its data is skipped: reading it first could take gigabytes.
func (s *Server) preserve(x board.Effect) (skip bool) {
	v, r := s.view.Load(), x.Request
	switch {
	case v == nil:
	case r.Op == blk.OpWrite:
		v.Preserve(x.Disk, r.Sector*blk.SectorSize, uint64(len(r.Data)))
	case r.Op == blk.OpDiscard:
		return v.Needs(x.Disk, r.Sector*blk.SectorSize, uint64(r.Len))
	}
	return false
}
