package nativetest

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"net"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/duet-ft/duet/hvd/volume"
	"github.com/duet-ft/duet/image/internal/modelguest"
	"github.com/duet-ft/duet/image/pairlab"
)

var rowFlag = flag.Duration("row", 2*time.Second, "BenchmarkAtSize: how long each rate is measured")

// rig is a fast pair whose guest runs on host a, with a client on that host's bridge.
//
// The lab's own share of a row is reported as "lab": the clients, and a copy out of and into the
// kernel of each frame on the cable, with the receiver's TCP input that runs in that write. The
// volume's connections are spliced to istgt, whose time isn't counted. Its file is in TMPDIR, so
// flushes take as long as they do there.
type rig struct {
	*testing.B
	ctx  context.Context
	pair *pairlab.Pair
	card *modelguest.Card
}

// newRig starts the guest unprotected.
func newRig(b *testing.B, define func(*volume.Definition)) rig {
	ctx, pair := startHosts(b, pairlab.Config{Fast: true, Define: func(d *volume.Definition) {
		d.Unprotected = true
		define(d)
	}})
	// A guest gets offloads only if the partner is known to have them.
	check(b, pair.Wait(ctx, 20*time.Millisecond, "host a to hear of its partner", func(ctx context.Context) (bool, string) {
		s, err := pair.API("a").Status(ctx)
		return err == nil && s.Partner != nil, fmt.Sprint(err)
	}))
	check(b, pair.StartGuest(ctx, "a"))
	return rig{b, ctx, pair, newCard(pair)}
}

func (r rig) dial() session {
	return dial(r.ctx, r, func(ctx context.Context) (net.Conn, error) {
		return r.card.Dial(ctx, station(pairlab.GuestNumber), modelguest.Eager)
	})
}

func (r rig) protect() {
	_, err := r.pair.API("a").Protect(r.ctx, pairlab.Guest)
	check(r, err)
	_, err = r.pair.WaitProtected(r.ctx)
	check(r, err)
}

// work is what a row measures.
type work struct {
	unit   string
	round  func() (units float64, err error) // a fraction of a second's worth
	verify func() error                      // what the rounds haven't; nil: nothing
}

// measure reports a rate, and processor time per unit: of the hosts, and of the guest's thread.
func (r rig) measure(mode string, w work) (rate, thread float64) {
	_, err := w.round() // the first one allocates memory and blocks
	check(r, err)
	before, err := r.pair.VM(r.ctx, "a")
	check(r, err)
	units, used, begun := 0.0, usageOf(r, r.pair), time.Now()
	for time.Since(begun) < *rowFlag {
		n, err := w.round()
		check(r, err)
		units += n
	}
	rate, used = units/time.Since(begun).Seconds(), usageOf(r, r.pair).since(used)
	after, err := r.pair.VM(r.ctx, "a")
	if check(r, err); after.Epoch != before.Epoch || after.Protected != before.Protected {
		r.Fatalf("%s has become %s", pairlab.Describe(before, nil), pairlab.Describe(after, nil))
	}
	if w.verify != nil {
		check(r, w.verify())
	}
	r.ReportMetric(rate, mode+"-"+w.unit+"/s")
	used.report(r.B, units*float64(time.Microsecond), mode+"-%s-µs/"+w.unit)
	thread = (after.Counters.GuestThreadMS - before.Counters.GuestThreadMS) * 1000 / units
	r.ReportMetric(thread, mode+"-thread-µs/"+w.unit)
	if after.Protected { // they come of a busy machine, and cost the thread much
		r.ReportMetric(float64(after.Counters.Resyncs-before.Counters.Resyncs), "resyncs")
	}
	return rate, thread
}

// compare measures the guest unprotected, and then protected.
func (r rig) compare(w work) {
	alone, threadAlone := r.measure("unprotected", w)
	r.protect()
	protected, threadProtected := r.measure("protected", w)
	checkNoDivergence(r.ctx, r, r.pair)
	r.ReportMetric(protected/alone, "rate-ratio")
	r.ReportMetric(threadAlone/threadProtected, "thread-ratio")
	r.ReportMetric(0, "ns/op")
}

// BenchmarkAtSizeStreams has the guest receive a stream in large frames, and send one. The goals
// for thread-ratio are VMware's figures, 0.64 received and 0.91 sent. The model guest has no TCP
// stack to pay for, so protection weighs more in it than in Linux.
func BenchmarkAtSizeStreams(b *testing.B) {
	const frames = 1000
	for _, row := range []struct {
		name string
		move func(*modelguest.Card, context.Context, uint64) error
	}{{"received", (*modelguest.Card).Send}, {"sent", (*modelguest.Card).Fetch}} {
		b.Run(row.name, func(b *testing.B) {
			r := newRig(b, func(*volume.Definition) {})
			checkOffloads(r.ctx, b, r.pair)
			r.compare(work{
				unit: "MB",
				round: func() (float64, error) {
					return frames * modelguest.LargeFrame / 1e6, row.move(r.card, r.ctx, frames)
				},
				verify: func() error { return r.dial().expect("PING", "+PONG") },
			})
		})
	}
}

// BenchmarkAtSizeWrites has the guest write a series of requests and flush, again and again.
func BenchmarkAtSizeWrites(b *testing.B) {
	for _, row := range []struct {
		name string
		bulk modelguest.Bulk
	}{
		{"sequential", modelguest.Bulk{Count: 128, Size: 1 << 20, Stride: 1 << 20}},
		{"scattered", modelguest.Bulk{Count: 4096, Size: 4 << 10, Stride: 68 << 10}},
	} {
		b.Run(row.name, func(b *testing.B) {
			bulk := row.bulk
			r := newRig(b, func(d *volume.Definition) { d.Disks[0].SizeBytes = bulk.DiskBytes() })
			s := r.dial()
			r.compare(work{
				unit: "MB",
				round: func() (float64, error) {
					bulk.Seed++
					return float64(bulk.Count*bulk.Size) / 1e6, s.expect(bulk.Write(), "+OK")
				},
				verify: func() error {
					return errors.Join(s.expect(bulk.Check(), "+OK"), s.expect("PING", "+PONG"))
				},
			})
		})
	}
}

// BenchmarkAtSizeCommits has each client count a key up. The guest answers after a write and a
// flush, which it shares among the requests that have come.
func BenchmarkAtSizeCommits(b *testing.B) {
	for _, clients := range []int{1, 32} {
		for _, level := range []string{volume.OutputVerified, volume.OutputReceived} {
			b.Run(fmt.Sprint(clients, "/", level), func(b *testing.B) {
				r := newRig(b, func(d *volume.Definition) { d.Output = level })
				r.compare(commits(r, clients))
			})
		}
	}
}

func commits(r rig, clients int) work {
	const perRound = 100
	sessions, counted := make([]session, clients), 0
	for i := range sessions {
		sessions[i] = r.dial()
	}
	return work{unit: "commit", round: func() (float64, error) {
		var all errgroup.Group
		for i, s := range sessions {
			all.Go(func() (err error) {
				for n := 1; n <= perRound && err == nil; n++ {
					err = s.expect(fmt.Sprint("INCR key", i), fmt.Sprint(":", counted+n))
				}
				return err
			})
		}
		err := all.Wait()
		counted += perRound
		return float64(clients * perRound), err
	}}
}
