package vm

import (
	"bufio"
	"errors"
	"fmt"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/duet-ft/duet/hvd/event"
	"github.com/duet-ft/duet/hvd/lockstep"
	"github.com/duet-ft/duet/hvd/machine"
)

const (
	// linkTrip is what a message to the secondary and its answer take in BenchmarkCommit, and volumeTakes what the volume takes for a command.
	linkTrip    = 100 * time.Microsecond
	volumeTakes = 200 * time.Microsecond
	// commitsEach is how many transactions each way of running takes, of all clients together.
	// Many clients make at least roundsEach each, since they commit in groups.
	commitsEach, roundsEach = 128, 12
)

// BenchmarkCommit measures how long databases take for transactions that are on the disk when the
// client is told, with the guest alone and protected at both levels. It needs the guest of
// image/workload's BuildDatabases.
//
// The secondary and the volume are computers of their own, so they take time here and no processor:
// an acknowledgement comes after linkTrip, at level verified also after the time that the guest
// ran. A promised run begins there when its promise has arrived. Clients are connections of this
// process, whose work counts little.
func BenchmarkCommit(b *testing.B) {
	volume, secondary := newRemote(b), newRemote(b) // before the guest, so that they outlive it
	guest := &databases{worker: startWorker(b, "redis-cli config set appendfsync always; /soak/databases"), secondary: secondary}
	needPreciseTimers(b)
	guest.connect(b, servers...)
	guest.rim.remote.Store(volume)
	b.Run("alone", guest.measure)
	for _, level := range []lockstep.Level{lockstep.Received, lockstep.Verified} {
		if err := guest.e.Do(guest.ctx, func(m *machine.Machine) error { return guest.protect(b, m, level) }); err != nil {
			b.Fatal(err)
		}
		b.Run(map[lockstep.Level]string{lockstep.Received: "received", lockstep.Verified: "verified"}[level], guest.measure)
	}
}

// databases is a guest with several of them.
type databases struct {
	*worker
	secondary *remote
	exited    func()                   // tells the secondary's model of an exit; nil: there is none
	log       atomic.Int64             // counts the logs that the secondary has followed
	clients   map[string][]transaction // by database
}

// transaction has a client commit its nth change.
type transaction func(n int) error

// server is one of the guest's databases. open makes the nth client of a connection.
type server struct {
	name, port string
	times      int // the usual number of transactions: Redis' groups vary much, and are cheap
	open       func(conn net.Conn, n int) (transaction, error)
}

var (
	postgresServer = server{"postgres", "5432", 1, openPostgres}
	servers        = []server{{"redis", "6379", 6, openRedis}, {"sqlite", "5433", 1, openSQLite}, postgresServer}
)

// clientCounts are how many clients commit at once.
var clientCounts = []int{1, 8, 32}

// connect makes all clients. Each commits once, so that its server has read what it needs.
func (g *databases) connect(b *testing.B, to ...server) {
	g.clients = map[string][]transaction{}
	for _, db := range to {
		for n := range slices.Max(clientCounts) {
			conn, err := new(net.Dialer).DialContext(g.ctx, "tcp", net.JoinHostPort(g.rim.guest, db.port))
			if err != nil {
				b.Fatal(err)
			}
			b.Cleanup(func() { conn.Close() })
			commit, err := db.open(conn, n)
			if err == nil {
				err = commit(n)
			}
			if err != nil {
				b.Fatalf("client %d of %s: %v", n, db.name, err)
			}
			g.clients[db.name] = append(g.clients[db.name], commit)
		}
	}
}

// protect has a secondary on another computer follow the guest.
func (g *databases) protect(b *testing.B, m *machine.Machine, level lockstep.Level) error {
	for p := range m.Memory.Pages() {
		m.Memory.IsZero(p)
	}
	if err := m.LogDirty(true); err != nil {
		return err
	}
	e, ran, done := g.e, cpuTime(b, unix.RUSAGE_THREAD), time.Now()
	log, promised := g.log.Add(1), false
	execute := func() { // what this thread has since the last time, as fast
		used := cpuTime(b, unix.RUSAGE_THREAD)
		if level == lockstep.Verified {
			done = done.Add(used - ran)
		}
		ran = used
	}
	g.exited = func() {
		if promised {
			execute()
			promised = false
		}
	}
	e.cfg.Promises = level == lockstep.Verified
	err := e.Record(func(lsn uint64, batch []byte) {
		g.exited() // or it is recalled
		if arrives := time.Now().Add(linkTrip / 2); done.Before(arrives) {
			done = arrives
		}
		execute()
		promised = e.replaying().promises.made
		end, recalled := lsn+uint64(len(batch)), event.BeginsWithRecall(batch)
		answer := Recalled{Position: m.Position(), Traps: m.TrapCount()}
		g.secondary.answer(done.Add(linkTrip/2), func() {
			switch {
			case recalled:
				e.Recalled(answer)
			case g.log.Load() == log: // an acknowledgement of the log before would let everything out
				_ = e.Ack(end, end)
			}
		})
	})
	if err != nil {
		return err
	}
	e.gateMu.Lock()
	e.gate.Level = level
	e.gateMu.Unlock()
	_, err = e.Gate(lockstep.Acked)
	return err
}

// measure has clients commit, by one connection or several.
func (g *databases) measure(b *testing.B) {
	for _, db := range servers {
		for _, n := range clientCounts {
			var exits string
			b.Run(fmt.Sprintf("%s/clients=%d", db.name, n), func(b *testing.B) {
				clients := g.clients[db.name][:n]
				const warmUp = commitsEach / 4
				exits = g.exits(b, warmUp, func() { commitAll(b, clients, warmUp) })
				g.passes(b, clients, db.times*max(commitsEach, roundsEach*n))
			})
			if exits != "" {
				s := &g.e.Stats
				fmt.Printf("exits of %s with %d clients: %s; so far %d promises, %d recalls, %d resyncs of %d bytes\n",
					db.name, n, exits, s.Promises.Load(), s.Recalls.Load(), s.Resyncs.Load(), s.ResyncBytes.Load())
			}
		}
	}
}

// commitAll has clients make so many transactions, all of them together.
func commitAll(b *testing.B, clients []transaction, total int) {
	var all sync.WaitGroup
	errs := make([]error, len(clients))
	for c, commit := range clients {
		all.Go(func() {
			for n := c; n < total && errs[c] == nil; n += len(clients) {
				errs[c] = commit(n)
			}
		})
	}
	all.Wait()
	if err := errors.Join(errs...); err != nil {
		b.Fatal(err)
	}
}

// passes measures the time that passes for a transaction, and how often the volume and the secondary are asked for it.
func (g *databases) passes(b *testing.B, clients []transaction, total int) {
	volume, recalls := g.rim.remote.Load(), g.e.Stats.Recalls.Load()
	if g.exited != nil {
		err := g.e.Do(g.ctx, func(m *machine.Machine) error {
			m.Trace = func(machine.Step) { g.exited() }
			return nil
		})
		if err != nil {
			b.Fatal(err)
		}
	}
	g.tally(b, func() int {
		n, begun, commands, batches := 0, time.Now(), volume.asked.Load(), g.secondary.asked.Load()
		for b.Loop() {
			commitAll(b, clients, total)
			n += total
		}
		b.ReportMetric(float64(time.Since(begun).Nanoseconds())/float64(n), "passed-ns/op")
		b.ReportMetric(float64(volume.asked.Load()-commands)/float64(n), "commands/op")
		b.ReportMetric(float64(g.secondary.asked.Load()-batches)/float64(n), "batches/op")
		b.ReportMetric(float64(g.e.Stats.Recalls.Load()-recalls)/float64(n), "recalls/op")
		return n
	})
}

// openRedis makes a client of the guest's Redis, whose every change is synced.
func openRedis(conn net.Conn, _ int) (transaction, error) {
	r := newRedis(conn)
	return func(int) error {
		_, err := r.do("SET", "bench", "some sixteen bytes")
		return err
	}, nil
}

// openSQLite makes a client of a shell of SQLite's. Each has a database of its own, since a database takes one writer at a time.
func openSQLite(conn net.Conn, client int) (transaction, error) {
	answers := bufio.NewReader(conn)
	_, err := fmt.Fprintf(conn, ".open /var/tmp/commits%d\nCREATE TABLE t (n, text);\n", client)
	return func(n int) error {
		if _, err := fmt.Fprintf(conn, "INSERT INTO t VALUES (%d, 'some sixteen bytes'); SELECT changes();\n", n); err != nil {
			return err
		}
		line, err := answers.ReadString('\n')
		if err == nil && line != "1\n" {
			err = fmt.Errorf("SQLite says %q", line)
		}
		return err
	}, err
}
