package iscsi

import (
	"sync"
	"testing"
	"testing/synctest"
)

// TestPriority has more writes wait than there are slots, at a target whose window is shut. An
// urgent command is the next to be sent, and a read has a slot.
func TestPriority(t *testing.T) {
	untimed(t, func(t *testing.T, f *fakeTarget) {
		ctx := t.Context()
		var order []byte
		open := make(chan struct{})
		f.window = 1
		f.intercept = func(_ *fakeConn, h *header, _ []byte) bool {
			if op := h[32]; h.op() == opSCSICommand && (op == scsiWrite16 || op == scsiRead16) {
				<-open
				order = append(order, h[41])
			}
			return false
		}
		s := dialTest(t, f.config())
		const write, read, urgent = 1, 2, 3 // their blocks
		var all sync.WaitGroup
		start := func(do func(p []byte) error) {
			all.Go(func() {
				if err := do(make([]byte, 512)); err != nil {
					t.Error(err)
				}
			})
			synctest.Wait()
		}
		for range 2 * maxInFlight {
			start(func(p []byte) error { return s.Write(ctx, write, p) })
		}
		start(func(p []byte) error { return s.Read(ctx, read, p) })
		start(func(p []byte) error { return s.Write(Urgent(ctx), urgent, p) })
		close(open)
		all.Wait()
		if order[1] != urgent || order[maxWrites+1] != read {
			t.Errorf("the target gets commands for blocks %v", order)
		}
	})
}
