package registrant

import (
	"context"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/duet-ft/duet/ftlink/arbiter"
	"github.com/duet-ft/duet/ftlink/pair"
	"github.com/duet-ft/duet/hvd/iscsi"
	"github.com/duet-ft/duet/hvd/volume"
)

// TestOtherSecret is TestOneWinnerOfSplitSwaps where the target refuses the CHAP secret
// under the partner's name: each host has its own, or it was changed since the VM's process began.
func TestOtherSecret(t *testing.T) {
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
		var winners, complaints atomic.Int32
		var both sync.WaitGroup
		for i, host := range []pair.HostID{hostA, hostB} {
			c, s := *first, sessions[i]
			c.Session, c.Self, c.Incarnation = s, host, uint64(i+1)
			c.Oust = func(context.Context, iscsi.Port) error { return &iscsi.LoginError{Class: 2, Detail: 1} }
			c.Complain = func(err error) {
				if err != nil {
					complaints.Add(1)
				}
			}
			c.Arbiter = &arbiter.Executor{Blocks: s, Size: 512, VM: vm, Settle: s.settle}
			swap := pair.Arbiter{Kind: pair.Swap, Old: state.Block, New: after(state.Block, pair.Solo, host, 0)}
			both.Go(func() {
				if c.Arbitrate(t.Context(), swap).Answer == pair.Swapped {
					winners.Add(1)
				}
			})
		}
		if both.Wait(); winners.Load() > 1 {
			t.Errorf("both hosts win the block, with %d complaints", complaints.Load())
		}
	})
}
