package boottest

import (
	"bufio"
	"cmp"
	"context"
	"encoding/binary"
	"fmt"
	"io"
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/duet-ft/duet/image/lab"
	"github.com/duet-ft/duet/image/pairlab"
	"github.com/duet-ft/duet/image/tier"
	"github.com/duet-ft/duet/image/workload"
)

// TestSoakPostgres moves PostgreSQL on 4 processors from host to host while clients commit: by
// switchovers, by killing the VM's process, and by killing its host.
func TestSoakPostgres(t *testing.T) {
	tier.In(t, "nightly")
	p := startPair(t, pairlab.Config{Images: databases(t), CPUs: 4})
	p.logInAlone(t, func() {
		p.usesAllCPUs(t)
		p.startPostgres(t)
	})
	db := p.startCommits(t)
	type move struct {
		name string
		do   func(from string) error
	}
	switchover := move{"switchover", func(from string) error { return p.pair.API(from).Switchover(p.ctx, pairlab.Guest) }}
	// The state transfer after a failover takes emulated hosts five minutes. Each host fails in both ways.
	moves := []move{
		{"process killed", func(from string) error { return p.pair.Host(from).KillLargest(p.ctx) }},
		switchover, switchover, switchover, switchover,
		{"host killed", p.pair.Kill},
		switchover, switchover, switchover,
	}
	for n := range cmp.Or(*failoversFlag, soakFailovers) {
		move, from := moves[n%len(moves)], p.protected(t)
		db.await(t, p)
		p.noteDivergences()
		if err := move.do(from); err != nil {
			t.Fatalf("%s: %v", move.name, err)
		}
		p.until(t, "the other host to run the guest", func() (bool, string) {
			vm, err := p.look(p.pair.Peer(from))
			return err == nil && vm.Live, pairlab.Describe(vm, err)
		})
		p.primary = p.pair.Peer(from)
		t.Logf("%d: %s on host %s; %d commits so far", n+1, move.name, from, db.await(t, p))
		if p.pair.Host(from).Off() != nil {
			if err := p.pair.Restart(p.ctx, from); err != nil {
				t.Fatal(err)
			}
		}
	}
	hasCheckpoints(p.ctx, t, p.pair, p.protected(t))
	db.stop()
	if err := context.Cause(db.failed); err != nil {
		t.Fatal(err)
	}
	p.alive(t)
	p.lookAtDivergences(t)
	if err := p.pair.Shutdown(p.ctx); err != nil {
		t.Fatal(err)
	}
	if err := p.pair.Fsck(p.ctx); err != nil {
		t.Error(err)
	}
}

// databases are the images of a pair whose guest has PostgreSQL.
func databases(t *testing.T) *pairlab.Images {
	t.Helper()
	needPair(t)
	image, err := workload.BuildDatabases(t.Context(), func(line string) { t.Log(line) })
	if err != nil {
		t.Fatal(err)
	}
	return imagesWith(t, image)
}

// startPostgres makes pgbench's database, and lets the lab's clients in.
func (p *trial) startPostgres(t *testing.T) {
	t.Helper()
	p.answers(t, "/soak/databases && echo host all all "+lab.Subnet+" trust >>/etc/postgresql/15/main/pg_hba.conf && "+
		"pg_ctlcluster 15 main reload; echo status=$?", "status=0")
}

// commits are clients of PostgreSQL. Each counts up an account of its own over one connection, so
// every answer shows whether a commit before it was lost or repeated.
type commits struct {
	done   [loadClients]atomic.Int64
	failed context.Context // its cause is the first error
	stop   func()
}

func (p *trial) startCommits(t *testing.T) *commits {
	const pause = 200 * time.Millisecond // leaves an emulated host time for state transfers
	failed, fail := context.WithCancelCause(context.Background())
	running, stop := context.WithCancel(p.ctx)
	var all sync.WaitGroup
	c := &commits{failed: failed, stop: func() { stop(); all.Wait() }}
	t.Cleanup(func() { c.stop(); fail(nil) })
	for n := range c.done {
		db := p.dialPostgres(t)
		all.Go(func() {
			defer db.Close()
			defer context.AfterFunc(running, func() { db.Close() })()
			for pairlab.Sleep(running, pause) == nil {
				got, err := db.ask("Q", fmt.Sprintf("UPDATE pgbench_accounts SET abalance = abalance + 1 WHERE aid = %d RETURNING abalance\x00", n+1))
				if want := fmt.Sprint(c.done[n].Load() + 1); got != want || err != nil {
					if err == nil || running.Err() == nil {
						fail(fmt.Errorf("client %d: commit %s returns %q, %v", n, want, got, err))
					}
					return
				}
				c.done[n].Add(1)
			}
		})
	}
	return c
}

// await waits until each client has committed a transaction that it began after the call, and
// returns the number of all commits.
func (c *commits) await(t *testing.T, p *trial) (sum int64) {
	t.Helper()
	var want [len(c.done)]int64
	for n := range want {
		want[n] = c.done[n].Load() + 2
	}
	for n, want := range want {
		p.until(t, fmt.Sprint("client ", n, " to commit"), func() (bool, string) {
			return c.failed.Err() != nil || c.done[n].Load() >= want, "it waits for an answer"
		})
		sum += c.done[n].Load()
	}
	if err := context.Cause(c.failed); err != nil {
		t.Fatal(err)
	}
	return sum
}

// postgres is a connection (PostgreSQL's documentation, chapter "Frontend/Backend Protocol").
type postgres struct {
	net.Conn
	in *bufio.Reader
}

func (p *trial) dialPostgres(t *testing.T) postgres {
	t.Helper()
	var db postgres
	p.until(t, "PostgreSQL to accept a connection", func() (bool, string) {
		var err error
		db.Conn, err = p.pair.Lab.Net.Dial(p.ctx, net.JoinHostPort(p.pair.GuestIP(), "5432"))
		return err == nil, fmt.Sprint(err)
	})
	db.in = bufio.NewReader(db.Conn)
	defer context.AfterFunc(p.ctx, func() { db.Close() })()
	const version = "\x00\x03\x00\x00"
	if _, err := db.ask("", version+"user\x00postgres\x00database\x00bench\x00\x00"); err != nil {
		t.Fatal(err)
	}
	return db
}

// ask sends a message, reads until the server is ready again, and returns the value of a row with
// one column.
func (db postgres) ask(kind, body string) (value string, err error) {
	if _, err := db.Write(append(binary.BigEndian.AppendUint32([]byte(kind), uint32(4+len(body))), body...)); err != nil {
		return "", err
	}
	for {
		var head [5]byte
		if _, err := io.ReadFull(db.in, head[:]); err != nil {
			return "", err
		}
		answer := make([]byte, binary.BigEndian.Uint32(head[1:])-4)
		if _, err := io.ReadFull(db.in, answer); err != nil {
			return "", err
		}
		switch head[0] {
		case 'D':
			value = string(answer[6:]) // behind the number of columns and the length
		case 'E':
			return "", fmt.Errorf("the server says %q", answer)
		case 'Z':
			return value, nil
		}
	}
}
