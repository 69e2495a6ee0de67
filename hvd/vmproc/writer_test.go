package vmproc

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/duet-ft/duet/ftlink/arbiter"
	"github.com/duet-ft/duet/ftlink/pair"
	"github.com/duet-ft/duet/hvd/driver"
	"github.com/duet-ft/duet/hvd/volume"
)

// slowFlush is a volume that answers at once, but for its flushes.
type slowFlush struct {
	volume.Blocks
	takes time.Duration
}

func (s slowFlush) Sync(ctx context.Context) error {
	select {
	case <-time.After(s.takes):
		return s.Blocks.Sync(ctx)
	case <-ctx.Done():
		return ctx.Err()
	}
}

// TestSwapOutlastsSlowFlush has a copy whose peer is dead ask for the block, and read it, until it knows that it has won.
func TestSwapOutlastsSlowFlush(t *testing.T) {
	for _, takes := range []time.Duration{4 * time.Second, 6 * time.Second, time.Minute} {
		t.Run(takes.String(), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				vm := pair.UUID{1}
				old := pair.Block{VM: vm, Kind: pair.Pair, Epoch: 3, Owner: 11, Secondary: 13, Seed: pair.Seed{Incarnation: 1, N: 1}}
				alone := pair.Block{VM: vm, Kind: pair.Solo, Epoch: 4, Owner: 11}
				s := volume.NewMemory(8, 512).Session("a")
				if err := s.Write(t.Context(), 0, arbiter.Encode(old, 512)); err != nil {
					t.Fatal(err)
				}
				p := &Process{life: t.Context()}
				p.arbiter = &arbiter.Executor{Blocks: slowFlush{s, takes}, Size: 512, VM: vm}
				p.copy.Store(&driver.Status{Block: old, Wrote: true})
				answers := make(chan pair.ArbiterDone)
				var done pair.ArbiterDone
				for begun := time.Now(); time.Since(begun) < 10*time.Minute; time.Sleep(100 * time.Millisecond) {
					for _, op := range []pair.Arbiter{{Kind: pair.Swap, Old: old, New: alone}, {Kind: pair.Read}} {
						writer{p}.Arbitrate(op, func(d pair.ArbiterDone) { answers <- d })
						if done = <-answers; done.Block == alone {
							return
						}
					}
				}
				t.Errorf("the block isn't won after ten minutes: %v", done.Err)
			})
		})
	}
}
