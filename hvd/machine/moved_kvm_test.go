package machine

import (
	"os"
	"runtime"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/duet-ft/duet/hvd/kvm"
	"github.com/duet-ft/duet/hvd/mem"
)

// TestMovedPages has the kernel compact the host's memory while a guest runs. A page that is moved faults at its next write, which counts as
// a first write on that copy alone. So a copy whose memory is locked must count as without compaction, and one that isn't locked shows
// that the kernel has tried.
func TestMovedPages(t *testing.T) {
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	// Compaction leaves huge pages alone. A host whose memory is fragmented has none to give.
	must(t, unix.Prctl(unix.PR_SET_THP_DISABLE, 1, 0, 0, 0))
	defer func() { must(t, unix.Prctl(unix.PR_SET_THP_DISABLE, 0, 0, 0, 0)) }()
	firstWrites := func(locked bool, holes int) uint64 {
		m := newTiny(t, touch)
		must(t, m.Memory.Unlocked(), m.Track(), m.SetLogged(true), m.setTraps(kvm.FlagWrite, TicksPerHarvest))
		if !locked {
			must(t, unix.Munlock(m.Memory.Bytes()))
		}
		for out := range 4 { // it reads, writes, reads and writes
			_, err := toOut(m)
			if must(t, err); holes > 0 && out == 1 {
				compact(t, holes)
			}
		}
		return m.Counted()[kvm.KindWrite]
	}
	want, holes := firstWrites(true, 0), 128<<20
	for ; firstWrites(false, holes) == want; holes *= 2 { // the kernel fills the holes with other pages first
		if holes >= 1<<30 {
			t.Fatalf("%d first writes also in memory that isn't locked: no page was moved", want)
		}
	}
	if got := firstWrites(true, holes); got != want {
		t.Errorf("%d first writes in locked memory, and %d without compaction", got, want)
	}
}

// compact has the kernel move pages. It moves them only into holes between others, so size bytes of holes are made first.
func compact(t *testing.T, size int) {
	const hole = 63 * mem.PageSize
	b, err := unix.Mmap(-1, 0, size, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_PRIVATE|unix.MAP_ANONYMOUS|unix.MAP_POPULATE)
	must(t, err)
	for at := 0; at < size; at += hole + mem.PageSize {
		must(t, unix.Madvise(b[at:at+hole], unix.MADV_DONTNEED))
	}
	must(t, os.WriteFile("/proc/sys/vm/compact_memory", []byte("1"), 0), unix.Munmap(b))
}
