package vm

import (
	"context"
	"fmt"
	"net"
	"strings"
	"testing"
	"time"
)

// TestOffloads has Debian's driver send and receive large frames, and replays that.
func TestOffloads(t *testing.T) {
	cfg := tcgConfig()
	cfg.TickGap = 32 * time.Millisecond // else a slow computer's guest only handles ticks
	recordReplay(t, cfg, func(ctx context.Context, rim *testRim, e *Engine) error {
		if err := serve(ctx, rim.guest); err != nil {
			return err
		}
		conn, err := new(net.Dialer).DialContext(ctx, "tcp", rim.guest+":6379")
		if err != nil {
			return err
		}
		defer conn.Close()
		r := newRedis(conn)
		for i := range 2 {
			want := strings.Repeat(fmt.Sprint("value ", i), 70_000) // more than the ring holds
			if _, err := r.do("SET", "large", want); err != nil {
				return err
			}
			if got, err := r.do("GET", "large"); err != nil || got != want {
				return fmt.Errorf("GET returns %d bytes of %d, or others: %w", len(got), len(want), err)
			}
		}
		in, out, refused := e.Stats.LargeFrames.Load(), rim.large.Load(), rim.refused.Load()
		if t.Logf("%d large frames in, %d out", in, out); in == 0 || out == 0 || refused > 0 {
			return fmt.Errorf("offloads aren't used, or %d headers were refused", refused)
		}
		return nil
	})
}
