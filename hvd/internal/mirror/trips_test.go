package mirror

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"io"
	"net"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/duet-ft/duet/ftlink/session"
	"github.com/duet-ft/duet/ftlink/wire"
	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/internal/mirror/core"
	"github.com/duet-ft/duet/hvd/internal/pdu"
	"github.com/duet-ft/duet/hvd/internal/target"
)

// steppedPair is two processes whose frames cross the link only when the test lets them. It runs
// in a synctest bubble whose clock stands still, so each count is exact.
type steppedPair struct {
	t                *testing.T
	leader, follower *steppedHost
	frames           int // delivered so far
}

type steppedHost struct {
	*handler
	drive *countingDisk

	mu      sync.Mutex
	queue   [][]byte
	aborted bool
}

func (h *steppedHost) SendMirror(head, data []byte) error {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.queue = append(h.queue, slices.Concat(head, data))
	return nil
}

func (h *steppedHost) Abort(error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.aborted = true
}

func (h *steppedHost) Path() session.Path { return session.Direct }

// countingDisk counts what is done to the volume.
type countingDisk struct {
	*steppedDisk
	counting sync.Mutex
	calls    diskCalls
	results  chan error // unless nil, each durable write of the volume waits for its result
}

type diskCalls struct{ writes, durableWrites, flushes int }

func (d *countingDisk) count(n *int, off int64) {
	d.counting.Lock()
	defer d.counting.Unlock()
	if off >= DataOffset {
		*n++
	}
}

func (d *countingDisk) WriteAt(b []byte, off int64) (int, error) {
	d.count(&d.calls.writes, off)
	return d.steppedDisk.WriteAt(b, off)
}

func (d *countingDisk) WriteDurably(b []byte, off int64) error {
	d.count(&d.calls.durableWrites, off)
	if d.results != nil && off >= DataOffset {
		if err := <-d.results; err != nil {
			return err
		}
	}
	return d.steppedDisk.WriteDurably(b, off)
}

func (d *countingDisk) Flush() error {
	d.count(&d.calls.flushes, DataOffset)
	return nil
}

func (d *countingDisk) Close() error { return nil }

// withSteppedPair calls f with a mirrored pair.
func withSteppedPair(t *testing.T, name string, f func(*testing.T, *steppedPair)) {
	t.Run(name, func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			p := &steppedPair{t: t, leader: newSteppedHost(t, 1), follower: newSteppedHost(t, 2)}
			p.leader.up(p.leader)
			p.follower.up(p.follower)
			if p.settle(); p.leader.view().Role != core.Leading || !p.leader.leads() {
				t.Fatalf("the leader is %+v", p.leader.view())
			}
			f(t, p)
		})
	})
}

func newSteppedHost(t *testing.T, number byte) *steppedHost {
	names := []string{1: "a", 2: "b"}
	header := core.Header{
		Volume: core.ID{9}, Disk: core.ID{number}, Partner: core.ID{3 - number}, Voter: core.ID{1},
		State: core.Paired, Term: 1, Size: target.Reserved + mib, BlockSize: 512,
	}
	p := &process{
		Config: Config{Volume: header.Volume, Heartbeat: time.Hour},
		self:   names[number], partner: names[3-number], started: time.Now(), changed: make(chan struct{}),
	}
	h := &steppedHost{handler: &handler{process: p}, drive: &countingDisk{steppedDisk: newSteppedDisk(header)}}
	clear(h.drive.data[core.StoreOffset:])
	listed := api.LocalDisk{Bytes: int64(len(h.drive.data))}
	if err := p.attach(t.Context(), found{h.drive, listed, core.Stored{Header: header}}); err != nil {
		t.Fatal(err)
	}
	ctx, stop := context.WithCancel(context.Background())
	go p.steer(ctx)
	t.Cleanup(func() {
		stop()
		p.closeDisk()
		p.do(func(*core.Node) { p.hangUp(errHungUp) })
	})
	return h
}

// trip waits until both hosts are idle, and lets the frames cross that they have sent by then.
// It reports whether there were any.
func (p *steppedPair) trip() bool {
	synctest.Wait()
	before := p.frames
	for to, queue := range map[*steppedHost][][]byte{p.follower: p.leader.take(), p.leader: p.follower.take()} {
		for _, b := range queue {
			p.frames++
			to.Frame(nil, wire.Frame{Type: wire.TypeMirror, Payload: b})
		}
	}
	synctest.Wait()
	return p.frames > before
}

func (h *steppedHost) take() (queue [][]byte) {
	h.mu.Lock()
	defer h.mu.Unlock()
	queue, h.queue = h.queue, nil
	return queue
}

func (p *steppedPair) settle() {
	for p.trip() {
	}
}

// rawInitiator sends one command at a time.
type rawInitiator struct {
	*steppedPair
	out     *pdu.Sender
	answers chan pdu.Header // closed when the session ends
	cmdSN   uint32
}

var rawFraming = pdu.Framing{MaxData: target.MaxTransfer}

// login returns an initiator of that host, whose chunk is marked already.
func (p *steppedPair) login(h *steppedHost) *rawInitiator {
	var conn io.ReadWriteCloser
	if h == p.leader {
		near, far := net.Pipe()
		conn = near
		go h.target().Serve(far)
	} else {
		conn = h.current.tunnels.dial()
	}
	p.t.Cleanup(func() { conn.Close() })
	c := &rawInitiator{steppedPair: p, out: pdu.NewSender(conn), answers: make(chan pdu.Header, 1)}
	go func() {
		defer close(c.answers)
		var h pdu.Header
		for in := pdu.NewReceiver(conn); rawFraming.ReadHeader(in, &h) == nil && rawFraming.ReadData(in, &h, make([]byte, h.DataLen())) == nil; {
			c.answers <- h
		}
	}()
	keys := pdu.Keys{{Key: "InitiatorName", Value: h.self}, {Key: "TargetName", Value: TargetName(h.Volume)}}
	c.send(pdu.Header{pdu.OpLoginRequest | pdu.FlagImmediate, 0x87}, keys.Encode())
	c.await()
	c.start(writeCDB(0), random(4096))
	c.await()
	p.settle()
	p.frames, p.leader.drive.calls, p.follower.drive.calls = 0, diskCalls{}, diskCalls{}
	return c
}

const flagFUA = 0x08

// These CDBs are for the volume's first 4 KiB.
func writeCDB(flags byte) []byte { return []byte{0x2a, flags, 8: 8} }

var readCDB, flushCDB = []byte{0x28, 8: 8}, []byte{0x35}

func (c *rawInitiator) send(h pdu.Header, data []byte) {
	if err := errors.Join(rawFraming.Write(c.out, &h, data), c.out.Flush()); err != nil {
		c.t.Fatal(err)
	}
}

func (c *rawInitiator) start(cdb, data []byte) {
	h := pdu.Header{pdu.OpSCSICommand, pdu.FlagFinal | pdu.FlagRead}
	if data != nil {
		h[1] = pdu.FlagFinal | pdu.FlagWrite
	}
	binary.BigEndian.PutUint32(h[20:], 4096)
	binary.BigEndian.PutUint32(h[24:], c.cmdSN)
	copy(h[32:], cdb)
	c.cmdSN++
	c.send(h, data)
}

// await returns the one-way trips until the answer has arrived.
func (c *rawInitiator) await() (trips int) {
	c.t.Helper()
	for synctest.Wait(); len(c.answers) == 0; trips++ {
		if !c.trip() {
			c.t.Fatal("no answer comes")
		}
	}
	if h := <-c.answers; h[3] != 0 {
		c.t.Fatalf("the answer is % x", h)
	}
	return trips
}

func (c *rawInitiator) wantNoAnswer(why string) {
	c.t.Helper()
	if c.settle(); len(c.answers) > 0 {
		c.t.Fatal("an answer has arrived, although " + why)
	}
}

// TestTripsOfACommit counts what a commit costs on the link and at the disks. With the round trip
// to the VM's secondary, two one-way trips make two round trips in all.
func TestTripsOfACommit(t *testing.T) {
	for _, c := range []struct {
		name          string
		follower, fua bool
		trips, frames int
		calls         diskCalls
	}{
		{"leader, FUA", false, true, 2, 2, diskCalls{durableWrites: 1}},
		{"follower, FUA", true, true, 2, 4, diskCalls{durableWrites: 1}},
		{"leader, flush", false, false, 4, 4, diskCalls{writes: 1, flushes: 1}},
		{"follower, flush", true, false, 8, 8, diskCalls{writes: 1, flushes: 1}},
	} {
		withSteppedPair(t, c.name, func(t *testing.T, p *steppedPair) {
			host, data, trips := p.leader, random(4096), 0
			if c.follower {
				host = p.follower
			}
			in := p.login(host)
			if c.fua {
				in.start(writeCDB(flagFUA), data)
			} else {
				in.start(writeCDB(0), data)
				trips += in.await()
				in.start(flushCDB, nil)
			}
			trips += in.await()
			for _, h := range []*steppedHost{p.leader, p.follower} {
				if has := bytes.HasPrefix(h.drive.data[DataOffset:], data); !has || h.drive.calls != c.calls {
					t.Errorf("host %s has the data: %t, after %+v", h.self, has, h.drive.calls)
				}
			}
			if p.settle(); trips != c.trips || p.frames != c.frames {
				t.Errorf("%d one-way trips and %d frames, want %d and %d", trips, p.frames, c.trips, c.frames)
			}
		})
	}
}

func TestCommitWaitsForBothDisks(t *testing.T) {
	for name, c := range map[string]struct{ from, slow int }{
		"from the leader, its own disk": {0, 0}, "from the leader, the other disk": {0, 1},
		"from the follower, its own disk": {1, 1}, "from the follower, the other disk": {1, 0},
	} {
		withSteppedPair(t, name, func(t *testing.T, p *steppedPair) {
			hosts := []*steppedHost{p.leader, p.follower}
			in, other, slow := p.login(hosts[c.from]), p.login(hosts[1-c.from]), hosts[c.slow].drive
			slow.results = make(chan error)
			in.start(writeCDB(flagFUA), random(4096))
			in.wantNoAnswer("a disk lacks the write")
			other.start(readCDB, nil)
			other.wantNoAnswer("a disk lacks what it has read")
			if open := p.leader.open.Load(); open != 2 {
				t.Errorf("%d requests count as in flight", open)
			}
			slow.results <- nil
			if trips := in.await(); c.from == 1 && c.slow == 1 && trips > 0 {
				t.Errorf("the answer has taken %d more trips", trips)
			}
			other.await()
		})
	}
}

func TestHeldAnswerIsDropped(t *testing.T) {
	for name, fault := range map[string]func(*steppedHost){
		"the disk fails": func(h *steppedHost) { h.drive.results <- errBroken },
		"the stream ends": func(h *steppedHost) {
			h.Down(nil, errBroken)
			h.drive.results <- nil
		},
	} {
		withSteppedPair(t, name, func(t *testing.T, p *steppedPair) {
			in := p.login(p.follower)
			p.follower.drive.results = make(chan error)
			in.start(writeCDB(flagFUA), random(4096))
			in.wantNoAnswer("the follower's disk lacks the write")
			fault(p.follower)
			if h, answered := <-in.answers; answered || !p.follower.aborted {
				t.Errorf("the stream has ended: %t; the initiator gets % x", p.follower.aborted, h)
			}
		})
	}
}

func TestCommitReachesAReplacement(t *testing.T) {
	withSteppedPair(t, "follower", func(t *testing.T, p *steppedPair) {
		in, d, data := p.login(p.leader), p.follower.disk.Load(), random(4096)
		size := p.follower.view().Size
		next := newSteppedDisk(core.Header{Size: size})
		d.fill.Store(newFill(d.twin, next, api.LocalDisk{}, NewID(), size))
		in.start(writeCDB(flagFUA), data)
		if in.await(); !bytes.HasPrefix(next.data[DataOffset:], data) {
			t.Error("the replacement lacks it")
		}
	})
}

// WriteDurably completes the target.Store of the benchmarks.
func (u unmirrored) WriteDurably(off int64, p []byte, _ io.Closer, over func()) error {
	defer over()
	return u.modelDisk.WriteDurably(p, DataOffset-target.Reserved+off)
}
