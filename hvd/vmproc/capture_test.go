package vmproc

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestStreamWaitsForOneThatIsEnding(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		slot := make(streamSlot, 1)
		if first, second := slot.take(), slot.take(); !first || second {
			t.Fatalf("the first stream is admitted: %v; the second: %v", first, second)
		}
		time.AfterFunc(time.Second, slot.free)
		if !slot.take() {
			t.Error("a stream is refused for one that ends a second later")
		}
	})
}
