package nativetest

import (
	"context"
	"flag"
	"fmt"
	"math"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/duet-ft/duet/hvd/volume"
	"github.com/duet-ft/duet/image/internal/modelguest"
)

var largeFlag = flag.Int("large", 8<<10, "BenchmarkAtSizeLargeGuest: its MiB; the pair takes twice that")

// BenchmarkAtSizeLargeGuest protects a guest that is full of noise, and overwrites 50,000 different
// pages a second. The goal is a pause under 100 ms. pages/s is what the guest achieved meanwhile.
// Afterwards the copy takes over and checks every page.
func BenchmarkAtSizeLargeGuest(b *testing.B) {
	const pagesPerSecond = 50_000
	var host unix.Sysinfo_t
	check(b, unix.Sysinfo(&host))
	if need := uint64(*largeFlag) << 20 * 5 / 2; host.Totalram*uint64(host.Unit) < need {
		b.Skipf("it takes %d GiB of memory: give -large fewer MiB", need>>30)
	}
	r := newRig(b, func(d *volume.Definition) { d.MemoryMiB = *largeFlag })
	var cancel func()
	r.ctx, cancel = context.WithTimeout(b.Context(), 5*hangs) // in a VM, new memory alone takes minutes
	defer cancel()
	s := dial(r.ctx, b, r.pair.Dial)
	written := func() (pages uint64) {
		reply, err := s.do("PAGES") // an error once a page was wrong
		check(b, err)
		if _, err := fmt.Sscanf(reply, ":%d", &pages); err != nil {
			b.Fatal(reply)
		}
		return pages
	}
	overwriteAll := func() {
		end := written() + modelguest.HeapPages(uint64(*largeFlag)<<20)
		check(b, r.pair.SetLoad(r.ctx, modelguest.Load{Pages: math.MaxUint16}))
		check(b, r.pair.Wait(r.ctx, modelguest.Tick, "the guest to write all its memory", func(context.Context) (bool, string) {
			n := written()
			return n >= end, fmt.Sprint(n, " of ", end, " pages")
		}))
	}
	overwriteAll()
	check(b, r.pair.SetLoad(r.ctx, modelguest.Load{Pages: int(pagesPerSecond * modelguest.Tick / time.Second)}))

	pages, used, begun := written(), usageOf(b, r.pair), time.Now()
	r.protect()
	usageOf(b, r.pair).since(used).report(b, float64(time.Second), "%s-s")
	b.ReportMetric(float64(written()-pages)/time.Since(begun).Seconds(), "pages/s")
	b.ReportMetric(time.Since(begun).Seconds(), "until-protected-s")
	vm, err := r.pair.VM(r.ctx, "a")
	check(b, err)
	b.ReportMetric(vm.Seed.PauseMS, "pause-ms")
	b.ReportMetric(vm.Seed.TotalMS/1000, "transfer-s")
	b.ReportMetric(float64(vm.Seed.Bytes)/1e6, "MB")
	b.ReportMetric(float64(vm.Seed.Rounds), "rounds")
	b.ReportMetric(0, "ns/op")

	checkNoDivergence(r.ctx, b, r.pair)
	check(b, r.pair.Kill("a"))
	overwriteAll()
	checkNoDivergence(r.ctx, b, r.pair)
}
