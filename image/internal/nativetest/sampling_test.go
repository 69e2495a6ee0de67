package nativetest

import (
	"flag"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/duet-ft/duet/image/pairlab"
)

var sampledFlag = flag.Int("sampled", 8, "BenchmarkAtSizeSampling: how many guests, at least 2")

// BenchmarkAtSizeSampling is the share of a processor that asking 64 primaries every 5 s takes, in
// the daemon, the VMs' processes and their wardens. The monitor asks only while the host has no
// session: else it reuses what the link has asked. It is scaled from the difference between listing
// all guests and showing one, which includes the API's answer, so it is an upper bound.
func BenchmarkAtSizeSampling(b *testing.B) {
	const requests, every = 300, 5 * time.Second
	ctx, pair := startPair(b, pairlab.Config{Fast: true, Guests: *sampledFlag})
	var fill errgroup.Group // the buffers that quantiles are taken of
	for _, guest := range pair.Guests() {
		const clients = 8
		for range clients {
			s := dial(ctx, b, guest.Dial)
			fill.Go(func() (err error) {
				for i := 0; i < 1024/clients && err == nil; i++ {
					_, err = s.do("GET n")
				}
				return err
			})
		}
	}
	check(b, fill.Wait())
	// cost is the processor time of a request, without what the host takes meanwhile anyway.
	cost := func(request func() error) time.Duration {
		before, begun := usageOf(b, pair), time.Now()
		for range requests {
			check(b, request())
		}
		busy, took := usageOf(b, pair), time.Since(begun)
		check(b, pairlab.Sleep(ctx, took))
		return (busy.since(before).a - usageOf(b, pair).since(busy).a) / requests
	}
	all := cost(func() error { _, err := pair.API("a").VMs(ctx); return err })
	one := cost(func() error { _, err := pair.VM(ctx, "a"); return err })
	each := (all - one).Seconds() / float64(*sampledFlag-1)
	b.ReportMetric(each*1e6, "µs/VM")
	b.ReportMetric(100*64*each/every.Seconds(), "%-of-a-processor")
	b.ReportMetric(0, "ns/op")
}
