package mirror

import (
	"bytes"
	"crypto/tls"
	"errors"
	"flag"
	"io"
	"math/rand/v2"
	"net"
	"net/http/httptest"
	"slices"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/internal/mirror/core"
	"github.com/duet-ft/duet/hvd/iscsi"
)

// Both hosts' processes, the initiator and TLS are the product's. Disks and the link's delay are
// modelled. The figures and their goals are in image/bench/mirror.md.

var (
	changedFlag = flag.Float64("changed", 1, "BenchmarkAtSizeReturn: the percentage of 4 TB that changes")
	tripFlag    = flag.Duration("trip", 100*time.Microsecond, "BenchmarkAtSizeLatency: what the link adds to loopback's round trip")
)

func median[T ~int64 | ~float64](list []T) float64 {
	slices.Sort(list)
	return float64(list[len(list)/2])
}

func timed(f func()) time.Duration {
	begun := time.Now()
	f()
	return time.Since(begun)
}

func processorTime() time.Duration {
	var u syscall.Rusage
	_ = syscall.Getrusage(syscall.RUSAGE_SELF, &u) // its arguments are right
	return time.Duration(u.Utime.Nano() + u.Stime.Nano())
}

// BenchmarkAtSizeLatency times a commit: a write of 4 KiB with FUA. The sides take turns at each one.
func BenchmarkAtSizeLatency(b *testing.B) {
	const rounds = 1000
	chunk := uint64(core.Usual.Chunk() / 512)
	hw := hardware{size: (rounds + 1) * core.Usual.Chunk(), flush: time.Millisecond, roundTrip: *tripFlag}
	p := startModel(b, hw)
	leader := dial(b, p.hosts[0].initiator("a"))
	sides := []struct {
		s      *iscsi.Session
		stride uint64
		times  []time.Duration
	}{
		{s: p.dialUnmirrored(b, hw)}, {s: leader}, {s: dial(b, p.hosts[1].initiator("b"))}, {s: leader, stride: chunk},
	}
	for round := range uint64(rounds) {
		for i := range sides {
			x := &sides[i]
			x.times = append(x.times, timed(func() {
				p.must(x.s.Write(iscsi.WithFUA(p.ctx), (round+1)*x.stride, filled()[byte(round)]))
			}))
		}
	}
	p.wantEqual()
	alone, marked := median(sides[0].times), median(sides[1].times)
	b.ReportMetric(alone/1000, "unmirrored-µs")
	b.ReportMetric(marked/alone, "leader/unmirrored")
	b.ReportMetric(median(sides[2].times)/alone, "follower/unmirrored")
	b.ReportMetric(median(sides[3].times)/marked, "unmarked/marked")
	b.ReportMetric(0, "ns/op")
}

// stream writes size bytes from the volume's start, 2 MiB at a time and 8 MiB at once, and flushes.
func (p *modelPair) stream(s *iscsi.Session, size int64, fill byte) {
	var all errgroup.Group
	all.SetLimit(4)
	piece := bytes.Repeat([]byte{fill}, 2<<20)
	for at := int64(0); at < size; at += int64(len(piece)) {
		all.Go(func() error { return s.Write(p.ctx, uint64(at/512), piece) })
	}
	p.must(errors.Join(all.Wait(), s.Sync(p.ctx)))
}

// linkRate returns the bytes a second of bare TLS on loopback, but no more than 10 Gbit/s.
func linkRate(p *modelPair) float64 {
	const size = 256 << 20
	server := httptest.NewTLSServer(nil) // for its certificate
	defer server.Close()
	l, err := tls.Listen("tcp", "127.0.0.1:0", server.TLS)
	p.must(err)
	defer l.Close()
	go func() {
		if c, err := l.Accept(); err == nil {
			defer c.Close()
			for piece, n := make([]byte, 256<<10), 0; n < size && err == nil; n += len(piece) {
				_, err = c.Write(piece)
			}
		}
	}()
	c, err := net.Dial("tcp", l.Addr().String())
	p.must(err)
	defer c.Close()
	took := timed(func() {
		_, err = io.CopyN(io.Discard, tls.Client(c, &tls.Config{InsecureSkipVerify: true}), size)
	})
	p.must(err)
	return min(size/took.Seconds(), 1.25e9)
}

// BenchmarkAtSizeRates has disks of 500 MB/s. It compares a stream of writes at each host, and the
// resync of a new disk, with the slower of disk and link.
func BenchmarkAtSizeRates(b *testing.B) {
	const rounds = 3
	hw := hardware{size: 512 << 20, flush: time.Millisecond, rate: 500e6}
	p := startModel(b, hw)
	a, follower := dial(b, p.hosts[0].initiator("a")), p.hosts[1]
	var limit float64 // the best sample counts, so that a disturbed one flatters nothing
	rates, costs := map[string][]float64{}, map[string][]float64{}
	measure := func(name string, f func()) {
		used := processorTime()
		rates[name] = append(rates[name], float64(hw.size)/timed(f).Seconds())
		costs[name] = append(costs[name], float64(processorTime()-used)/float64(hw.size))
		limit = max(limit, min(hw.rate, linkRate(p)))
	}
	for round := range byte(rounds) {
		measure("leader", func() { p.stream(a, hw.size, 2*round+1) })
		far := dial(b, follower.initiator("b"))
		measure("follower", func() { p.stream(far, hw.size, 2*round+2) })
		p.must(far.Close())

		follower.stop()
		p.disks[1] = newModelDisk(hw)
		follower.cfg.Disks = p.disks[1]
		p.must(Format(p.disks[1], p.spec, false))
		follower.start()
		before := p.disks[0].read.Load()
		p.hosts[0].await("the resync", func(api.Mirror) bool { return p.disks[0].read.Load() > before })
		measure("resync", p.awaitMirrored)
		p.wantEqual()
	}
	b.ReportMetric(limit/1e6, "limit-MB/s")
	for name := range rates {
		b.ReportMetric(median(rates[name])/limit, name+"/limit")
		b.ReportMetric(median(costs[name]), name+"-CPU-ns/B")
	}
	b.ReportMetric(0, "ns/op")
}

// BenchmarkAtSizeLinkBytes reports the bytes of TLS in the busier direction, for each byte that is
// read or written in requests of 256 KiB and of 4 KiB.
func BenchmarkAtSizeLinkBytes(b *testing.B) {
	p := startModel(b, hardware{size: 256 << 20})
	leader, follower := dial(b, p.hosts[0].initiator("a")), dial(b, p.hosts[1].initiator("b"))
	for suffix, size := range map[string]int{"256K": 256 << 10, "4K": 4 << 10} {
		piece := bytes.Repeat([]byte{1}, size)
		for name, do := range map[string]func(lba uint64) error{
			"leader-write":   func(lba uint64) error { return leader.Write(p.ctx, lba, piece) },
			"leader-read":    func(lba uint64) error { return leader.Read(p.ctx, lba, make([]byte, size)) },
			"follower-write": func(lba uint64) error { return follower.Write(p.ctx, lba, piece) },
			"follower-read":  func(lba uint64) error { return follower.Read(p.ctx, lba, make([]byte, size)) },
		} {
			const requests = 1000
			fromA, fromB := p.sent[0].Load(), p.sent[1].Load()
			for i := range requests {
				p.must(do(uint64(i * size / 512)))
			}
			sent := max(p.sent[0].Load()-fromA, p.sent[1].Load()-fromB)
			b.ReportMetric(float64(sent)/float64(requests*size), name+"-"+suffix)
		}
	}
	p.wantEqual()
	b.ReportMetric(0, "ns/op")
}

// BenchmarkAtSizeReturn stops host b cleanly, changes a part of 4 TB in runs of 1 MiB that begin at
// any 4 KiB, and counts what its return costs.
func BenchmarkAtSizeReturn(b *testing.B) {
	const run = 1 << 20
	hw := hardware{size: 4e12 / run * run}
	p := startModel(b, hw)
	s := dial(b, p.hosts[0].initiator("a"))
	p.hosts[1].stop()
	runs, piece := int64(float64(hw.size)**changedFlag/100/run), bytes.Repeat([]byte{1}, run)
	apart := hw.size / runs / modelBlock
	for i := range runs {
		block := i*apart + rand.Int64N(apart-run/modelBlock)
		p.must(s.Write(p.ctx, uint64(block*modelBlock/512), piece))
	}
	p.must(s.Sync(p.ctx))
	sent := p.sent[0].Load()
	p.hosts[1].start()
	p.awaitMirrored()
	p.wantEqual()
	changed := float64(runs * run)
	b.ReportMetric(changed/1e9, "GB-changed")
	b.ReportMetric(float64(max(p.disks[0].read.Load(), p.disks[1].read.Load()))/changed, "read/changed")
	b.ReportMetric(float64(p.sent[0].Load()-sent)/changed, "sent/changed")
	b.ReportMetric(0, "ns/op")
}
