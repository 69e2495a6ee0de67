package nativetest

import (
	"flag"
	"runtime"
	"slices"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/image/pairlab"
)

var manyFlag = flag.Int("many", min(64, 8*runtime.NumCPU()), "BenchmarkAtSizeManyGuests: how many")

// BenchmarkAtSizeManyGuests cuts the power of a host that has all primaries. serving-ms is from the
// first suspicion of any copy until the last guest has committed a write in a session from before;
// the goal is 2 s. Clients repeat requests every modelguest.Repeat, through the lab's switch.
// idle is the share of one core that the protected guests take before that. With more than
// this computer has they never all start, so 64 is the default only from 8 cores on.
func BenchmarkAtSizeManyGuests(b *testing.B) {
	ctx, pair := startHosts(b, pairlab.Config{Fast: true, Guests: *manyFlag})
	guests := pair.Guests()
	sessions := make([]session, len(guests))
	var starts errgroup.Group
	starts.SetLimit(4) // a start mostly waits
	for _, guest := range guests {
		starts.Go(func() error { return guest.StartGuest(ctx, "a") })
	}
	check(b, starts.Wait())
	for i, guest := range guests {
		sessions[i] = dial(ctx, b, guest.Dial)
		check(b, sessions[i].expect("INCR n", ":1"))
	}
	allProtected := func() {
		for _, guest := range guests {
			primary, err := guest.WaitProtected(ctx)
			if check(b, err); primary != "a" {
				b.Fatalf("%s has moved to host %s", guest.GuestName(), primary)
			}
		}
	}
	allProtected()
	used, begun := usageOf(b, pair), time.Now()
	check(b, pairlab.Sleep(ctx, *rowFlag))
	usageOf(b, pair).since(used).report(b, float64(time.Since(begun))/100, "idle-%s-%%")
	allProtected()
	checkNoDivergence(ctx, b, pair)

	killed := time.Now()
	check(b, pair.Kill("a"))
	var all errgroup.Group
	for _, s := range sessions {
		all.Go(func() error { return s.expect("INCR n", ":2") })
	}
	check(b, all.Wait())
	serving := time.Now()

	var detected, claimed, live []time.Time
	for _, guest := range guests {
		f := until(ctx, b, guest, "b", "a failover", func(vm api.VM) bool { return vm.Failover != nil }).Failover
		at := func(ms float64) time.Time { return f.At.Add(time.Duration((ms - f.DetectionMS) * 1e6)) }
		detected, claimed, live = append(detected, f.At), append(claimed, at(f.ClaimMS)), append(live, at(f.LiveMS))
	}
	first := slices.MinFunc(detected, time.Time.Compare)
	for unit, times := range map[string][]time.Time{
		"all-detected-ms": detected, "all-claimed-ms": claimed, "all-live-ms": live, "serving-ms": {serving},
	} {
		b.ReportMetric(slices.MaxFunc(times, time.Time.Compare).Sub(first).Seconds()*1000, unit)
	}
	b.ReportMetric(first.Sub(killed).Seconds()*1000, "detection-ms")
	b.ReportMetric(0, "ns/op")
	checkNoDivergence(ctx, b, pair)
}

// BenchmarkAtSizeIdle counts how often each host's programs wake up in a second for a protected
// guest that only ticks, as often as Debian does. The goal is 1,500.
func BenchmarkAtSizeIdle(b *testing.B) {
	ctx, pair := startPair(b, pairlab.Config{})
	check(b, dial(ctx, b, pair.Dial).expect("HZ 250", "+OK"))
	used, begun := usageOf(b, pair), time.Now()
	before := map[string]int{}
	for _, host := range pairlab.Names {
		before[host] = pair.Host(host).Native().Wakeups()
	}
	check(b, pairlab.Sleep(ctx, 3**rowFlag))
	for host, n := range before {
		b.ReportMetric(float64(pair.Host(host).Native().Wakeups()-n)/time.Since(begun).Seconds(), host+"-wakeups/s")
	}
	usageOf(b, pair).since(used).report(b, float64(time.Since(begun))/100, "idle-%s-%%")
	b.ReportMetric(0, "ns/op")
	checkNoDivergence(ctx, b, pair)
}
