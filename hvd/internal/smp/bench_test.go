package smp

import (
	"fmt"
	"math/rand/v2"
	"runtime"
	"slices"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/duet-ft/duet/hvd/board"
	"github.com/duet-ft/duet/hvd/internal/checkpoint"
	"github.com/duet-ft/duet/hvd/machine"
	"github.com/duet-ft/duet/hvd/mem"
)

// writer is a host whose CPUs write the same scattered pages between any two checkpoints. KVM's own
// share of a pause, its ioctls, isn't in these benchmarks.
type writer struct {
	Cores   // the rest isn't called
	machine *Machine
	pages   []int // in the order of the dirty rings
	taken   checkpoint.Checkpoint
}

func (w *writer) NewCores(*mem.Memory, *Processors) (Cores, error) { return w, nil }
func (w *writer) CPU(int) CPU                                      { return stopped{} }
func (w *writer) Extension() Extension                             { return nil }
func (w *writer) LogDirty(bool) error                              { return nil }
func (w *writer) Close() error                                     { return nil }

func (w *writer) Save(dst []byte) ([]byte, Activity, error) {
	const perCPU = 6 << 10 // registers, XSAVE, APIC and MSRs
	return append(dst, make([]byte, w.machine.Processors.Count*perCPU)...), Activity{}, nil
}

func (w *writer) Harvest() error {
	for _, page := range w.pages {
		w.machine.Memory.Mark(page)
	}
	return nil
}

// newWriter has 4 CPUs, two disks and a network card. Its pages pack to about a half.
func newWriter(b *testing.B, size uint64, pages int) *writer {
	w, random := &writer{}, rand.New(rand.NewPCG(1, 1))
	devices := board.Config{CPUs: 4, CID: 3, Disks: []board.Disk{{Sectors: 1 << 30}, {Sectors: 1 << 30}}, NICs: []board.NIC{{}}, Offloads: true}
	m, err := New(w, machine.Config{MemoryBytes: size, Board: devices}, Processors{Count: devices.CPUs})
	if err != nil {
		b.Fatal(err)
	}
	b.Cleanup(func() { m.Close() })
	w.machine = m
	if _, err := m.BeginCheckpoints(m.Reads()); err != nil {
		b.Fatal(err)
	}
	noise, stride := rand.NewChaCha8([32]byte{}), m.Memory.Pages()/pages
	for _, i := range random.Perm(pages) {
		page := i*stride + random.IntN(stride)
		w.pages = append(w.pages, page)
		_, _ = noise.Read(m.Memory.Page(page)[:mem.PageSize/2]) // it never fails
	}
	return w
}

func (w *writer) capture(b *testing.B) {
	if _, err := w.machine.Capture(&w.taken); err != nil || w.taken.Logged != len(w.pages) {
		b.Fatalf("%d of %d pages: %v", w.taken.Logged, len(w.pages), err)
	}
}

// threadTime is how long f takes, without the time in which other programs have the core.
func threadTime(f func()) time.Duration {
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	var from, until unix.Timespec
	_ = unix.ClockGettime(unix.CLOCK_THREAD_CPUTIME_ID, &from) // Linux has this clock
	f()
	_ = unix.ClockGettime(unix.CLOCK_THREAD_CPUTIME_ID, &until)
	return time.Duration(until.Nano() - from.Nano())
}

// compare runs two things by turns, and reports the ratio of their median times.
func compare(b *testing.B, unit string, measured, base func()) {
	const runs = 21
	var times [2][]time.Duration
	for b.Loop() {
		for range runs {
			times[0], times[1] = append(times[0], threadTime(measured)), append(times[1], threadTime(base))
		}
	}
	median := func(all []time.Duration) float64 { return float64(slices.Sorted(slices.Values(all))[len(all)/2]) }
	b.ReportMetric(median(times[0]), "ns/op")
	b.ReportMetric(median(times[0])/median(times[1]), unit)
}

// BenchmarkPauseAtSize compares a checkpoint's pause with a bare copy of its pages. The goal is 1.5.
func BenchmarkPauseAtSize(b *testing.B) {
	for _, pages := range []int{2500, 10_000} {
		b.Run(fmt.Sprint(pages, "pages"), func(b *testing.B) {
			w := newWriter(b, 1<<30, pages)
			sorted, to := slices.Sorted(slices.Values(w.pages)), make([]byte, pages*mem.PageSize)
			compare(b, "x-copy", func() { w.capture(b) }, func() {
				for i, page := range sorted {
					copy(to[i*mem.PageSize:], w.machine.Memory.Page(page))
				}
			})
		})
	}
}

// BenchmarkSmallPauseAtSize compares the pause for 250 pages at 16 GiB and at 1 GiB. The goal is 1.5.
func BenchmarkSmallPauseAtSize(b *testing.B) {
	large, small := newWriter(b, 16<<30, 250), newWriter(b, 1<<30, 250)
	compare(b, "x-1GiB", func() { large.capture(b) }, func() { small.capture(b) })
}
