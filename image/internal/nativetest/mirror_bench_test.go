package nativetest

import (
	"bytes"
	"flag"
	"fmt"
	"os"
	"slices"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/volume"
	"github.com/duet-ft/duet/image/lab/drive"
	"github.com/duet-ft/duet/image/load"
	"github.com/duet-ft/duet/image/pairlab"
)

// These compare a pair on the mirror with one on istgt. The files of both are in TMPDIR. The
// figures and their goals are in image/bench/mirror.md.

var turnsFlag = flag.Int("turns", 5, "BenchmarkAtSizeMirror: how many samples each side gets")

// resyncMiB is how much data a resync copies. Its first 200 ms, at full speed, must be a small part.
const resyncMiB = 512

func middle(list []float64) float64 {
	slices.Sort(list)
	return list[len(list)/2]
}

// committer is a protected guest on host a, with clients that commit.
type committer struct {
	rig
	work
}

func newCommitter(b *testing.B, target string, clients int) committer {
	ctx, pair := startHosts(b, pairlab.Config{
		Fast: true, Target: target, FreeMiB: resyncMiB, HostConfig: patient,
		Define: func(d *volume.Definition) { d.Output = volume.OutputVerified },
	})
	for _, host := range pairlab.Names {
		for _, disk := range pair.Disks(host) { // a resync doesn't send zeros
			f, err := os.OpenFile(disk.Path(), os.O_WRONLY, 0)
			check(b, err)
			for mib := range int64(resyncMiB) { // of the free space
				check(b, errorOf(f.WriteAt(bytes.Repeat([]byte{1}, 1<<20), disk.Size()-(mib+2)<<20)))
			}
			check(b, f.Sync(), f.Close())
		}
	}
	check(b, pair.StartGuest(ctx, "a"))
	_, err := pair.WaitProtected(ctx)
	check(b, err)
	r := rig{b, ctx, pair, newCard(pair)}
	return committer{r, commits(r, clients)}
}

// rateWhile returns the commits a second of at least one round.
func (c committer) rateWhile(more func() bool) float64 {
	units, begun := 0.0, time.Now()
	for ok := true; ok; ok = more() {
		n, err := c.round()
		check(c, err)
		units += n
	}
	return units / time.Since(begun).Seconds()
}

func (c committer) rate() float64 {
	end := time.Now().Add(*rowFlag / 2)
	return c.rateWhile(func() bool { return time.Now().Before(end) })
}

// rateInResync erases a host's disk, which makes the other host the leader, and commits until the
// resync is nearly over. It ends in time, so that no commit after it counts.
func (c committer) rateInResync(host, leader string) float64 {
	check(c, c.pair.UseDisk(c.ctx, host, true))
	_, err := c.pair.WaitMirror(c.ctx, leader, "a resync", func(m api.Mirror) bool { return m.Resync != nil })
	check(c, err)
	rate := c.rateWhile(func() bool {
		m, err := c.pair.Mirror(c.ctx, leader)
		check(c, err)
		return m.Resync != nil && m.Resync.LeftBytes > m.Resync.Bytes/10
	})
	check(c, c.pair.CompareDisks(c.ctx))
	return rate
}

// BenchmarkAtSizeMirrorCommits has the guest on the mirror's leader, and then on its follower. Each
// sample of the mirror lies between two of the external target. Those aren't taken during a resync,
// which would slow them down too.
func BenchmarkAtSizeMirrorCommits(b *testing.B) {
	for _, clients := range []int{1, 32} {
		b.Run(fmt.Sprint(clients), func(b *testing.B) {
			external, mirror := newCommitter(b, "", clients), newCommitter(b, pairlab.Mirror, clients)
			rates := []float64{external.rate()}
			compare := func(unit string, turns int, sample func() float64) {
				var ratios []float64
				for range turns {
					rate, before, after := sample(), rates[len(rates)-1], external.rate()
					rates, ratios = append(rates, after), append(ratios, 2*rate/(before+after))
				}
				b.ReportMetric(middle(ratios), unit+"/external")
			}
			for _, side := range []struct{ name, leader, follower string }{{"leader", "a", "b"}, {"follower", "b", "a"}} {
				compare(side.name+"-resync", 3, func() float64 { return mirror.rateInResync(side.follower, side.leader) })
				compare(side.name, *turnsFlag, mirror.rate)
			}
			for _, c := range []committer{external, mirror} {
				if primary, err := c.pair.WaitProtected(c.ctx); err != nil || primary != "a" {
					b.Fatalf("the guest has moved to host %s: %v", primary, err)
				}
				checkNoDivergence(c.ctx, b, c.pair)
			}
			b.ReportMetric(middle(rates), "external-commit/s")
			b.ReportMetric(0, "ns/op")
		})
	}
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
