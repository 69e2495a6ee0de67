package vmproc

import "testing"

// TestHeapRoom: no small heap grows by more than gcRoom, and none by less than Go's own rule lets it.
func TestHeapRoom(t *testing.T) {
	for alive := uint64(0); alive < 4*gcRoom; alive += 100_000 {
		if percent := gcPercent(alive, false); percent < 100 || alive*uint64(percent)/100 > max(gcRoom, alive) {
			t.Fatalf("%d bytes may grow by %d %%", alive, percent)
		}
		if percent := gcPercent(alive, true); percent <= 0 || alive*uint64(percent)/100 > gcRoom {
			t.Fatalf("during a backup, %d bytes may grow by %d %%", alive, percent)
		}
	}
}
