package nativetest

import (
	"flag"
	"fmt"
	"slices"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/duet-ft/duet/image/lab/drive"
	"github.com/duet-ft/duet/image/load"
	"github.com/duet-ft/duet/image/pairlab"
)

// These compare a pair on the mirror with one on istgt. The files of both are in TMPDIR. The
// figures and their goals are in image/bench/mirror.md.

var turnsFlag = flag.Int("turns", 5, "BenchmarkAtSizeMirror: how many samples each side gets")

func middle(list []float64) float64 {
	slices.Sort(list)
	return list[len(list)/2]
}

// BenchmarkAtSizeMirrorSickDisk compares the commits from 10 s after a disk has fallen sick with
// those before. Each sample has a new pair, with the lab's drives, since files can't be slow.
func BenchmarkAtSizeMirrorSickDisk(b *testing.B) {
	const allowed, sample = 10 * time.Second, 5 * time.Second
	for _, c := range sicknesses {
		b.Run(c.String(), func(b *testing.B) {
			var healthy, ratios, waits []float64
			for range *turnsFlag {
				ctx, pair, clients, sick := c.start(b)
				window := func(d time.Duration) load.Window {
					clients.Window()
					check(b, pairlab.Sleep(ctx, d))
					return clients.Window()
				}
				before := window(sample).Rate()
				pair.Disks(sick)[0].Set(drive.Faults{Delay: c.delay})
				wait, rate := window(allowed).Gap, window(sample).Rate()
				healthy, ratios, waits = append(healthy, before), append(ratios, rate/before), append(waits, wait.Seconds())
				clients.Close()
				check(b, pair.Close())
			}
			b.ReportMetric(middle(healthy), "healthy-commit/s")
			b.ReportMetric(middle(ratios), "sick/healthy")
			b.ReportMetric(middle(waits), "longest-wait-s")
			b.ReportMetric(0, "ns/op")
		})
	}
}

// BenchmarkAtSizeMirrorFailover cuts the power of the host that has all primaries, and times until
// each guest has committed a write in a session from before. That host is the mirror's leader or its
// follower. Each sample has a new pair.
func BenchmarkAtSizeMirrorFailover(b *testing.B) {
	for _, guests := range []int{1, *manyFlag} {
		b.Run(fmt.Sprint(guests), func(b *testing.B) {
			var external, leader, follower []float64
			for range *turnsFlag {
				external = append(external, waitAtFailover(b, "", guests, false))
				leader = append(leader, waitAtFailover(b, pairlab.Mirror, guests, true))
				follower = append(follower, waitAtFailover(b, pairlab.Mirror, guests, false))
			}
			b.Logf("ms: external %.0f, leader %.0f, follower %.0f", external, leader, follower)
			b.ReportMetric(middle(external), "external-ms")
			b.ReportMetric(middle(leader)/middle(external), "leader/external")
			b.ReportMetric(middle(follower)/middle(external), "follower/external")
			b.ReportMetric(0, "ns/op")
		})
	}
}

// waitAtFailover returns the longest wait of a client, in milliseconds.
func waitAtFailover(b *testing.B, target string, guests int, onLeader bool) float64 {
	ctx, pair := startHosts(b, pairlab.Config{Fast: true, Target: target, Guests: guests})
	defer pair.Close()
	victim := "a"
	if pair.Mirrored() {
		leader, err := pair.WaitMirrored(ctx)
		if check(b, err); (leader == victim) != onLeader {
			victim = "b"
		}
	}
	var starts, answers errgroup.Group
	starts.SetLimit(4)
	for _, guest := range pair.Guests() {
		starts.Go(func() error { return guest.StartGuest(ctx, victim) })
	}
	check(b, starts.Wait())
	var sessions []session
	for _, guest := range pair.Guests() {
		s := dial(ctx, b, guest.Dial)
		check(b, s.expect("INCR n", ":1"))
		sessions = append(sessions, s)
	}
	for _, guest := range pair.Guests() {
		if primary, err := guest.WaitProtected(ctx); err != nil || primary != victim {
			b.Fatalf("%s is on host %s: %v", guest.GuestName(), primary, err)
		}
	}
	if pair.Mirrored() {
		if leader, err := pair.WaitMirrored(ctx); err != nil || (leader == victim) != onLeader {
			b.Fatalf("the lead has moved to host %s: %v", leader, err)
		}
	}
	killed := time.Now()
	check(b, pair.Kill(victim))
	for _, s := range sessions {
		answers.Go(func() error { return s.expect("INCR n", ":2") })
	}
	check(b, answers.Wait())
	return time.Since(killed).Seconds() * 1000
}
