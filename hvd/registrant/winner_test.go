package registrant

import (
	"bytes"
	"context"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/duet-ft/duet/ftlink/arbiter"
	"github.com/duet-ft/duet/ftlink/pair"
	"github.com/duet-ft/duet/hvd/iscsi"
	"github.com/duet-ft/duet/hvd/volume"
)

// halves is a session with Linux's target once that works on several COMPARE AND WRITEs at a time. Each is a read, and a write some time later.
type halves struct {
	*volume.MemorySession
	gap  time.Duration
	busy chan struct{} // full from the read to the write
}

func (h *halves) CompareAndWrite(ctx context.Context, lba uint64, old, new []byte) (bool, error) {
	h.busy <- struct{}{}
	defer func() { <-h.busy }()
	now := make([]byte, len(old))
	if err := h.Read(ctx, lba, now); err != nil || !bytes.Equal(now, old) {
		return false, err
	}
	time.Sleep(h.gap)
	return true, h.Write(ctx, lba, new)
}

// settle is an ORDERED command. It waits for the reads alone, which take no time here.
func (*halves) settle(context.Context) error { return nil }

// oust ends the session, which waits for both halves.
func (h *halves) oust(context.Context, iscsi.Port) error {
	h.busy <- struct{}{}
	<-h.busy
	return nil
}

// TestOneWinnerOfSplitSwaps has both hosts ask for the block at once, as when they stop hearing each other.
func TestOneWinnerOfSplitSwaps(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, first, state, b := join(t)
		state.Block = after(free, pair.Pair, hostB, hostA)
		if err := b.Write(t.Context(), 0, arbiter.Encode(state.Block, 512)); err != nil {
			t.Fatal(err)
		}
		sessions := [2]*halves{
			{first.Session.(*volume.MemorySession), time.Millisecond, make(chan struct{}, 1)},
			{b, 20 * time.Millisecond, make(chan struct{}, 1)},
		}
		var done [2]pair.ArbiterDone
		var both sync.WaitGroup
		for i, host := range []pair.HostID{hostA, hostB} {
			c, s := *first, sessions[i]
			c.Session, c.Self, c.Incarnation, c.Oust = s, host, uint64(i+1), sessions[1-i].oust
			c.Arbiter = &arbiter.Executor{Blocks: s, Size: 512, VM: vm, Settle: s.settle}
			swap := pair.Arbiter{Kind: pair.Swap, Old: state.Block, New: after(state.Block, pair.Solo, host, 0)}
			both.Go(func() { done[i] = c.Arbitrate(t.Context(), swap) })
		}
		both.Wait()
		if (done[0].Answer == pair.Swapped) == (done[1].Answer == pair.Swapped) {
			t.Errorf("want one winner; the hosts go by %v and %v", done[0].Block, done[1].Block)
		}
	})
}
