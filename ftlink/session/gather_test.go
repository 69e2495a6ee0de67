package session

import (
	"runtime"
	"testing"
)

// TestMirrorFramesShareAWrite has goroutines become runnable together, as after a disk's answers.
func TestMirrorFramesShareAWrite(t *testing.T) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1))
	a, b, ha, hb := configs()
	link, _ := start(t, a)
	start(t, b)
	c := ha.want(t, "up").conn
	const rounds, senders = 50, 8
	before := link.Stats().Writes
	for range rounds {
		for range senders {
			go func() { _ = c.SendMirror([]byte{1}, nil) }()
		}
		for range senders {
			hb.want(t, "frame")
		}
	}
	// The scheduler sometimes runs a goroutine that has yielded ahead of the others.
	if writes := link.Stats().Writes - before; writes > 2*rounds {
		t.Errorf("%d writes for %d rounds of %d frames", writes, rounds, senders)
	}
}
