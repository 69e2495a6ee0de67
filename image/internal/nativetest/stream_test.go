package nativetest

import (
	"context"
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/image/internal/modelguest"
	"github.com/duet-ft/duet/image/pairlab"
	"github.com/duet-ft/duet/image/tier"
)

// checkOffloads fails for a guest that has none, and would ignore a stream.
func checkOffloads(ctx context.Context, t testing.TB, pair *pairlab.Pair) {
	t.Helper()
	if vm, err := pair.VM(ctx, "a"); err != nil || !vm.Offloads {
		t.Fatalf("the guest has no offloads: %s", pairlab.Describe(vm, err))
	}
}

// TestLargeFrames has a stream in each direction go on through a failover. Both hosts must drop a
// frame whose offload header is wrong.
func TestLargeFrames(t *testing.T) {
	tier.In(t, "ci")
	ctx, pair := startPair(t, pairlab.Config{Fast: true, CPUs: *cpusFlag})
	checkOffloads(ctx, t, pair)
	card, s := newCard(pair), dial(ctx, t, pair.Dial)
	var enough atomic.Bool
	streams, streaming := errgroup.WithContext(ctx)
	for _, move := range []func(context.Context, uint64) error{card.Send, card.Fetch} {
		streams.Go(func() (err error) {
			for err == nil && !enough.Load() {
				err = move(streaming, 100)
			}
			return err
		})
	}
	servedBy := func(host string) {
		const bytes = 300 * modelguest.LargeFrame
		ackedBefore, receivedBefore := card.Progress()
		check(t, pair.Wait(streaming, 20*time.Millisecond, "both streams to go on", func(context.Context) (bool, string) {
			acked, received := card.Progress()
			return acked > ackedBefore+bytes && received > receivedBefore+bytes, fmt.Sprint(acked, " bytes in, ", received, " out")
		}))
		before := until(ctx, t, pair, host, "large frames to be counted", func(vm api.VM) bool {
			return vm.Counters.LargeFramesIn > 0 && vm.Counters.LargeFramesOut > 0
		})
		if before.Counters.FramesDropped > 0 {
			t.Errorf("host %s has dropped %d correct frames", host, before.Counters.FramesDropped)
		}
		check(t, s.expect("MALFORMED", "+OK"))
		until(ctx, t, pair, host, "the malformed frame to be counted", func(vm api.VM) bool { return vm.Counters.FramesDropped == 1 })
		checkNoDivergence(ctx, t, pair)
	}
	servedBy("a")
	_, err := pair.WaitProtected(ctx)
	check(t, err, pair.Kill("a"))
	card.Plug(pair.Host("b").Native().Ends.Clients)
	servedBy("b")
	enough.Store(true)
	check(t, streams.Wait(), s.expect("PING", "+PONG"))
}
