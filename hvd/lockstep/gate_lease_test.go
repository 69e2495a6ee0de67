package lockstep

import (
	"slices"
	"testing"
)

// TestGateWithoutLease: nothing leaves while the lease has ended, in any mode, and nothing is lost.
func TestGateWithoutLease(t *testing.T) {
	for _, mode := range []GateMode{Open, Acked} {
		leased := false
		g := Gate[string]{Leased: func() bool { return leased }}
		g.Set(mode)
		g.Push(1, "first")
		g.Push(2, "second")
		g.Ack(2, 2)
		if left := g.Release(); len(left) > 0 {
			t.Errorf("gate %v without a lease: %q left", mode, left)
		}
		leased = true
		if left := g.Release(); !slices.Equal(left, []string{"first", "second"}) {
			t.Errorf("gate %v with a lease again: %q left", mode, left)
		}
	}
}
