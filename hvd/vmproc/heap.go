package vmproc

import (
	"runtime"
	"runtime/debug"
	"runtime/metrics"
	"sync/atomic"

	"github.com/duet-ft/duet/hvd/confine"
)

// A collection takes some five million instructions however little there is to collect, and by default comes with each 4 MB: for a busy guest,
// hundreds of times a minute. So a small heap may grow by gcRoom bytes, and a larger one to twice its size, up to a limit. That is
// gcLimit until the guest's size is known.
const (
	gcRoom  = 16 << 20
	gcLimit = 512 << 20
)

// limitHeap keeps garbage within the budget of a guest of so many bytes.
func limitHeap(guest uint64) { debug.SetMemoryLimit(int64(confine.HeapLimit(guest))) }

// tightHeap is set during a backup, whose buffers would cost twice their size otherwise.
var tightHeap atomic.Bool

// tightenHeap keeps garbage small until the result is called.
func tightenHeap() (relax func()) {
	tightHeap.Store(true)
	shrink()
	return func() {
		tightHeap.Store(false)
		shrink()
	}
}

// gcPercent is by how much a heap may grow that has so many bytes alive. It comes in steps, since
// each change stops all goroutines for a moment.
func gcPercent(alive uint64, tight bool) int {
	step := uint64(100)
	if tight && alive > gcRoom {
		step = 20
	}
	return int(step * max(1, 100*gcRoom/step/max(alive, 4<<20)))
}

// paceCollector sets gcPercent now, and after each collection. was is the setting so far.
func paceCollector(was int) {
	sample := []metrics.Sample{{Name: "/gc/heap/live:bytes"}}
	metrics.Read(sample)
	now := gcPercent(sample[0].Value.Uint64(), tightHeap.Load())
	if now != was {
		debug.SetGCPercent(now)
	}
	runtime.AddCleanup(new([32]byte), paceCollector, now)
}

// shrink gives the host back what a boot, state transfer or backup has needed. Go's runtime would
// take minutes for that.
func shrink() { go debug.FreeOSMemory() }
