package vms

import (
	"context"
	"fmt"
	"net/http"
	"time"

	"github.com/duet-ft/duet/hvd/backup/stream"
	"github.com/duet-ft/duet/hvd/daemon/internal/fleet"
	"github.com/duet-ft/duet/hvd/daemon/internal/partner/link"
	"github.com/duet-ft/duet/hvd/internal/spool"
)

const pauseRetry, pauseTries = 100 * time.Millisecond, 10

// callEndScratch has the partner free a scratch area, whose space a disk needs.
const callEndScratch = "end scratch"

func (s *Definitions) serveScratch() {
	link.Serve(s.cfg.Link, callEndScratch, func(_ context.Context, id string) (struct{}, error) {
		s.cfg.Disks.EndScratch(id)
		return struct{}{}, nil
	})
}

// EndPartnerScratch implements that field of disks.Config. It needs no answer, as the volume shows
// whether the space is free.
func (s *Definitions) EndPartnerScratch(ctx context.Context, id string) {
	_, _ = link.Call[struct{}](ctx, s.cfg.Link, callEndScratch, id)
}

// spooled puts a spool behind the stream of a running VM, so that its guest never waits for the
// stream's consumer. id names the stream to the VM's process.
func (s *Actions) spooled(ctx context.Context, v *fleet.VM, from stream.Source, name, id string, rate int) stream.Source {
	return spool.New(ctx, from, int64(rate)<<20, s.cfg.Disks.Scratch(name, from.Header().Bytes), func(ctx context.Context, on bool) {
		// A stream that stayed paused would never end.
		for try := 0; ctx.Err() == nil && (!on || try < pauseTries); try++ {
			if _, err := v.Socket.Do(ctx, http.MethodPost, fmt.Sprintf("/stream/pause?id=%s&on=%t", id, on)); err == nil {
				return
			}
			select {
			case <-ctx.Done():
			case <-time.After(pauseRetry):
			}
		}
	})
}
