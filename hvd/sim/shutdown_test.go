package sim

import (
	"sync/atomic"
	"testing"

	"github.com/duet-ft/duet/ftlink/pair"
	"github.com/duet-ft/duet/image/tier"
)

// TestShutdowns: a VM that is shut down with its host comes back with all that it acknowledged,
// whatever breaks meanwhile.
func TestShutdowns(t *testing.T) {
	tier.In(t, "slow")
	n := max(100, *seedsFlag/10)
	var parked atomic.Uint64
	play(t, n, Options{Shutdowns: true, Tell: func(_ int, e pair.Event) {
		if e.Reason == pair.ReasonParked {
			parked.Add(1)
		}
	}})
	if t.Logf("%d guests were parked", parked.Load()); parked.Load() < n/10 {
		t.Errorf("that is too few for %d histories", n)
	}
}
