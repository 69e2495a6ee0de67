package selftest

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"runtime"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/usage"
)

const (
	// piece is how much memory is written or read between two looks at the clock, in bytes.
	piece = 4 << 20
	// reserve is what the test leaves to the host and to the copies of its guest, in bytes.
	reserve = 256<<20 + 2*guestMemory
)

// spareMemory is how much of the host's memory may be tested, in bytes.
func spareMemory() uint64 {
	free, _ := usage.OfHost()
	return (max(free, reserve) - reserve) / 10 * 9
}

// testMemory has each CPU write patterns into its part of size bytes, and read them back.
func testMemory(ctx context.Context, size uint64, until time.Time) api.Finding {
	cpus := runtime.NumCPU()
	each := max(1, int(size)/cpus/piece) * piece
	all, err := unix.Mmap(-1, 0, cpus*each, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_PRIVATE|unix.MAP_ANONYMOUS|unix.MAP_NORESERVE)
	if err != nil {
		return broken(api.TestMemory, fmt.Errorf("map %d MiB: %w", cpus*each>>20, err))
	}
	defer unix.Munmap(all)
	results := make([]swept, cpus)
	var workers sync.WaitGroup
	for i := range results {
		workers.Go(func() { results[i] = sweep(all[i*each:(i+1)*each], func() bool { return goesOn(ctx, until) }) })
	}
	workers.Wait()
	var sum swept
	for _, r := range results {
		sum = swept{sum.reached + r.reached, sum.checked + r.checked, errors.Join(sum.err, r.err)}
	}
	if sum.err != nil {
		return broken(api.TestMemory, sum.err)
	}
	return fine(api.TestMemory, "%d MiB held their patterns; %d MiB were written and read back", sum.reached>>20, sum.checked>>20)
}

// swept is what came of a sweep.
type swept struct {
	reached, checked int // bytes that were tested at all, and in all passes together
	err              error
}

// sweep fills b with a pattern, checks it, and begins again with another one. It asks more behind each piece that it has written.
// All that it has written is checked, so that cells have to hold their bits for a whole pass.
func sweep(b []byte, more func() bool) (s swept) {
	for pass, goOn := uint64(0), true; goOn && s.err == nil; pass++ {
		written := 0
		for ; written < len(b) && goOn; written += piece {
			for at := written; at < written+piece; at += 8 {
				binary.LittleEndian.PutUint64(b[at:], pattern(pass, at))
			}
			goOn = more()
		}
		for at := 0; at < written && s.err == nil; at += 8 {
			if got, want := binary.LittleEndian.Uint64(b[at:]), pattern(pass, at); got != want {
				s.err = fmt.Errorf("a word of memory holds %016x instead of %016x: have the server's memory checked", got, want)
			}
		}
		s.reached, s.checked = max(s.reached, written), s.checked+written
	}
	return s
}

// pattern is the word for an offset. Offsets get different words, which shows a bad address line. Each odd pass turns all bits over.
func pattern(pass uint64, at int) uint64 {
	return (uint64(at)+pass/2<<48)*0x9e3779b97f4a7c15 ^ -(pass & 1)
}
