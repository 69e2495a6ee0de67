package vm

import (
	"fmt"
	"os"
	"testing"
	"time"

	"github.com/duet-ft/duet/hvd/lockstep"
	"github.com/duet-ft/duet/hvd/machine"
)

// What BenchmarkKinds assumes of checkpoints beside linkTrip: a link of 10 Gbit/s, and a secondary
// that checks a page in pageTakes (BenchmarkCheckpointAtSize measures less).
const (
	linkBytesPerSecond = 1250e6
	pageTakes          = 500 * time.Nanosecond
)

// BenchmarkKinds runs a compiler and PostgreSQL unprotected and protected: with one CPU in lockstep
// and by checkpoints, and with four, which share the host's one. The guest and the model are BenchmarkCommit's.
func BenchmarkKinds(b *testing.B) {
	const prepare = "/soak/databases"
	b.Run("lockstep", func(b *testing.B) {
		volume, secondary := newRemote(b), newRemote(b)
		g := &databases{worker: startWorker(b, prepare), secondary: secondary}
		g.compare(b, volume, func() error {
			return g.e.Do(g.ctx, func(m *machine.Machine) error { return g.protect(b, m, lockstep.Verified) })
		})
	})
	for _, kind := range []struct {
		name string
		cpus int
	}{{"checkpoints", 1}, {"4-vCPUs", 4}} {
		b.Run(kind.name, func(b *testing.B) {
			volume, secondary := newRemote(b), newRemote(b)
			p, _ := startDebian(b, kind.cpus, false)
			c := p.primary.Load()
			sh, err := login(c.ctx, c.e, p.world)
			p.check(err)
			// A halted CPU would spin for a while, which counts as instructions but costs a server nothing.
			p.check(sh(prepare), os.WriteFile("/sys/module/kvm/parameters/halt_poll_ns", []byte("0"), 0))
			g := &databases{worker: &worker{benchGuest{ctx: c.ctx, e: c.e, rim: p.world}, sh}, secondary: secondary}
			g.compare(b, volume, func() error { return g.e.Inside(g.ctx, g.protectByCheckpoints) })
		})
	}
}

// compare measures the guest before and after protect.
func (g *databases) compare(b *testing.B, volume *remote, protect func() error) {
	needPreciseTimers(b)
	g.connect(b, postgresServer)
	g.rim.remote.Store(volume)
	b.Run("alone", g.measureKind)
	if err := protect(); err != nil {
		b.Fatal(err)
	}
	b.Run("protected", g.measureKind)
}

// protectByCheckpoints has a secondary on another computer apply the guest's checkpoints.
func (g *databases) protectByCheckpoints() error {
	var done time.Time // when the secondary has applied all that was sent
	var pages uint64
	err := g.e.Record(func(lsn uint64, entry []byte) {
		if arrives := time.Now().Add(linkTrip / 2); done.Before(arrives) {
			done = arrives
		}
		taken, end := g.e.Stats.Checkpoints.Pages.Load(), lsn+uint64(len(entry))
		done = done.Add(time.Duration(len(entry))*time.Second/linkBytesPerSecond + time.Duration(taken-pages)*pageTakes)
		pages = taken
		if end < g.e.Stats.LSN.Load() { // a secondary acknowledges only whole checkpoints
			return
		}
		g.secondary.answer(done.Add(linkTrip/2), func() { _ = g.e.Ack(end, end) })
	})
	if err == nil {
		_, err = g.e.Gate(lockstep.Acked)
	}
	return err
}

func (g *databases) measureKind(b *testing.B) {
	commit := func(b *testing.B, n, total int) {
		clients := g.clients[postgresServer.name][:n]
		commitAll(b, clients, max(total/4, 3*n)) // warms the caches up
		defer g.countCheckpoints(b)()
		begun := time.Now()
		g.passes(b, clients, total)
		if held, _ := g.e.Stats.Way.answers.since(begun); len(held) > 0 {
			added, _ := quantiles(held)
			b.ReportMetric(float64(added), "added-ns")
		}
	}
	for _, n := range []int{1, 32} {
		b.Run(fmt.Sprint("postgres/clients=", n), func(b *testing.B) { commit(b, n, max(commitsEach, roundsEach*n)) })
	}
	b.Run("postgres/busy", func(b *testing.B) { // one client, in a guest that is never idle
		if err := g.sh("nice -n 19 sh -c 'while :; do :; done' & echo $! >/tmp/busy"); err != nil {
			b.Fatal(err)
		}
		commit(b, 1, commitsEach/2)
		if err := g.sh("kill $(cat /tmp/busy)"); err != nil {
			b.Fatal(err)
		}
	})
	b.Run("compile", func(b *testing.B) {
		compile := func() {
			if err := g.sh("/soak/compile"); err != nil {
				b.Fatal(err)
			}
		}
		compile() // reads the compiler from the disk
		defer g.countCheckpoints(b)()
		g.tally(b, func() int {
			const n = 3
			begun := time.Now()
			for range n * b.N {
				compile()
			}
			b.ReportMetric(float64(time.Since(begun))/float64(n*b.N), "passed-ns/op")
			return n * b.N
		})
	})
}

// countCheckpoints reports those that are taken until done is called.
func (g *databases) countCheckpoints(b *testing.B) (done func()) {
	s := &g.e.Stats.Checkpoints
	count, pages, logged, compared := s.Count.Load(), s.Pages.Load(), s.Logged.Load(), s.Compared.Load()
	s.Pauses.forget()
	return func() {
		if n := float64(s.Count.Load() - count); n > 0 {
			b.ReportMetric(n, "checkpoints")
			b.ReportMetric(float64(s.Pages.Load()-pages)/n, "pages/checkpoint")
			b.ReportMetric(float64(s.Logged.Load()-logged)/n, "logged/checkpoint")
			b.ReportMetric(float64(s.Compared.Load()-compared)/n, "compared/checkpoint")
			b.ReportMetric(float64(s.Pauses.Median()), "pause-ns")
		}
	}
}
