package nativetest

import (
	"flag"
	"testing"
	"time"

	"github.com/duet-ft/duet/image/pairlab"
)

var sampledFlag = flag.Int("sampled", 8, "BenchmarkAtSizeSampling: how many guests")

// BenchmarkAtSizeSampling is the share of a processor that one status every 5 s takes of a host
// with 64 primaries: in the daemon, the VMs' processes and their wardens. It asks for the status in
// quick succession, subtracts what the host takes without that, and scales from -sampled guests.
// That also multiplies what a status costs once, so it is an upper bound. BenchmarkAtSizeMonitor of
// hvd/daemon has what follows the sampling; the goal is 1 % for both together.
func BenchmarkAtSizeSampling(b *testing.B) {
	const statuses, every = 1000, 5 * time.Second
	ctx, pair := startPair(b, pairlab.Config{Fast: true, Guests: *sampledFlag})
	for _, guest := range pair.Guests() {
		s := dial(ctx, b, guest.Dial)
		for range 1024 { // which fills the buffers that quantiles are taken of
			_, err := s.do("GET n")
			check(b, err)
		}
	}
	before, begun := usageOf(b, pair), time.Now()
	for range statuses {
		_, err := pair.API("a").Status(ctx)
		check(b, err)
	}
	busy, took := usageOf(b, pair), time.Since(begun)
	check(b, pairlab.Sleep(ctx, took))
	used := busy.since(before).a - usageOf(b, pair).since(busy).a
	b.ReportMetric(100*used.Seconds()/statuses/every.Seconds()*64/float64(*sampledFlag), "%-of-a-processor")
	b.ReportMetric(0, "ns/op")
}
