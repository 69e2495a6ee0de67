// Package tenfold lets a test show that a parser's time and memory grow no faster than its input.
//
// # Place
//
// Packages that read foreign bytes of any size have a TestTenfold that calls [Check]. It is in ftlink because all parts may import
// that. It imports nothing of ours.
//
// # Why a busy computer fails no test
//
// Only ratios count. Time is the processor time of the calling thread, so work in other goroutines isn't seen. Of several
// measurements the least counts, since disturbances only add, and a ratio that is too high is measured many more times.
// Allocations are those of the whole process: tests that call Check must not be parallel.
package tenfold

import (
	"fmt"
	"math"
	"runtime"
	"runtime/debug"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

const (
	// most parts linear growth (10) from quadratic (100). Caches, and the steps in which append grows, make up to 30 of the former.
	most = 40
	// fewRounds are always measured, and manyRounds before a test fails.
	fewRounds, manyRounds = 3, 15
	// span is how long one measurement takes at least, so that the clock's steps don't matter.
	span = 5 * time.Millisecond
	// slack is how many bytes are no growth: a parser that allocates nothing has no ratio.
	slack = 16 << 10
	// heap is the size in bytes at which the collector runs during a measurement after all.
	heap = 512 << 20
)

// Parse parses one input, each time anew, and returns how many of its items it found.
type Parse func() (count int, err error)

// Check fails a test unless inputs of usual items and of ten times as many are parsed with the right count, at costs that grow about as
// the input does. prepare makes an input of n items, which isn't measured; shape says what they are.
func Check(t testing.TB, shape string, usual int, prepare func(n int) Parse) {
	t.Helper()
	growth, err := compare(usual, prepare)
	if err != nil {
		t.Errorf("%s: %v", shape, err)
		return
	}
	t.Logf("%s: %s", shape, growth)
}

// Lines is format for each number from 0 to n-1, one behind the other. It has one verb, or names that argument: %[1]d.
func Lines(n int, format string) string {
	var b strings.Builder
	for i := range n {
		fmt.Fprintf(&b, format, i)
	}
	return b.String()
}

// cost is that of one parse.
type cost struct{ nanoseconds, bytes float64 }

// compare says how the costs grow. It fails if that is too fast.
func compare(usual int, prepare func(n int) Parse) (growth string, err error) {
	sizes := [2]int{usual, 10 * usual}
	parsers := [2]Parse{prepare(sizes[0]), prepare(sizes[1])}
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	// The collector would have the thread help it, and more so with the larger input.
	defer debug.SetGCPercent(debug.SetGCPercent(-1))
	defer debug.SetMemoryLimit(debug.SetMemoryLimit(heap))
	small, large := cost{math.Inf(1), math.Inf(1)}, cost{math.Inf(1), math.Inf(1)}
	for round := 1; round <= manyRounds; round++ {
		var took [2]float64
		for i, least := range []*cost{&small, &large} { // in turns, so that both meet the same disturbances
			c, err := measure(parsers[i], sizes[i])
			if err != nil {
				return "", fmt.Errorf("an input of %d: %w", sizes[i], err)
			}
			took[i] = c.nanoseconds
			*least = cost{min(least.nanoseconds, c.nanoseconds), min(least.bytes, c.bytes)}
		}
		growth = fmt.Sprintf("from %d to %d, time grows %.1f times (to %v) and memory %.1f times (to %.0f bytes)", sizes[0], sizes[1],
			large.nanoseconds/small.nanoseconds, time.Duration(large.nanoseconds), large.bytes/max(small.bytes, 1), large.bytes)
		// A shared processor has fast moments, which only the small input may have met. So one round by itself counts, too.
		inTime := large.nanoseconds <= most*small.nanoseconds || took[1] <= most*took[0]
		if round >= fewRounds && inTime && large.bytes <= most*small.bytes+slack {
			return growth, nil
		}
	}
	return "", fmt.Errorf("%s: want about 10, and at most %d", growth, most)
}

// measure parses an input of n items for a span, and returns the mean cost.
func measure(parse Parse, n int) (cost, error) {
	var before, after runtime.MemStats
	runtime.GC()
	// The collector shrinks stacks and empties pools. The large input, which has fewer runs, would pay more for that.
	if _, err := parse(); err != nil {
		return cost{}, err
	}
	runtime.ReadMemStats(&before)
	start, err := threadTime()
	now, runs := start, 0
	for err == nil && now-start < span {
		for range 1 + runs/4 { // reading the clock costs more than a small parse
			count, err := parse()
			if err != nil {
				return cost{}, err
			}
			if count != n {
				return cost{}, fmt.Errorf("%d were found", count)
			}
			runs++
		}
		now, err = threadTime()
	}
	runtime.ReadMemStats(&after)
	return cost{float64(now-start) / float64(runs), float64(after.TotalAlloc-before.TotalAlloc) / float64(runs)}, err
}

// threadTime is for how long the calling thread has had a processor.
func threadTime() (time.Duration, error) {
	var t unix.Timespec
	err := unix.ClockGettime(unix.CLOCK_THREAD_CPUTIME_ID, &t)
	return time.Duration(t.Nano()), err
}
