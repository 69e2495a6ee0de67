package session

import (
	"bytes"
	"math/rand/v2"
	"runtime"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/duet-ft/duet/ftlink/tenfold"
	"github.com/duet-ft/duet/ftlink/wire"
)

// onPath starts both sides, and returns the dialler's stream on a path where it stays.
func onPath(t *testing.T, a, b Config, ha *recorder, p Path) (*Link, *Conn) {
	t.Helper()
	start(t, b)
	until(t, "beta listens", func() bool { return listens(b) })
	la := unguided(t, a)
	c := ha.want(t, "up").conn
	b.Handler.(*recorder).want(t, "up")
	if p != Direct {
		move(t, la, c, p)
	}
	return la, c
}

func move(t *testing.T, l *Link, c *Conn, to Path) {
	t.Helper()
	if _, err := l.connect(t.Context(), l.path(to), c); err != nil {
		t.Fatal(err)
	}
}

// limitRate has the kernel pace the stream's leg to so many bytes a second, like a slow link.
func limitRate(t testing.TB, c *Conn, rate int) {
	t.Helper()
	must(t, control(c.present().net.out.(netIO).raw, func(fd int) error {
		return unix.SetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_MAX_PACING_RATE, rate)
	}))
}

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// beforePacking has f called by each packer before it packs a chunk.
func beforePacking(c *Conn, f func()) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.pack = func(k *chunk) *chunk {
		f()
		return k.packed()
	}
}

// rowsOfPages is the plain payload of a Pages frame that compresses well.
func rowsOfPages(t *testing.T) []byte {
	rows := tenfold.Fill(t, make([]byte, wire.PageSize), "rows")
	payload, err := wire.AppendPlainPages(nil, upTo(64), func(int) []byte { return rows })
	must(t, err)
	return payload
}

func upTo(n int) []int {
	numbers := make([]int, n)
	for i := range numbers {
		numbers[i] = i
	}
	return numbers
}

// A link that isn't the limit carries plain frames: its sender or its receiver is slow.
func TestNothingIsPackedOnAFastLink(t *testing.T) {
	const frames = 200
	payload := rowsOfPages(t)
	for name, ahead := range map[string]int{"slow sender": 1, "slow receiver": frames} {
		t.Run(name, func(t *testing.T) {
			a, b, ha, hb := configs()
			a.Stall = patient
			room, work := make(chan struct{}, ahead), time.NewTicker(5*time.Millisecond)
			defer work.Stop()
			var packed, got atomic.Int64
			hb.frame = func(_ *Conn, f wire.Frame) {
				if len(f.Payload) < len(payload) {
					packed.Add(1)
				}
				<-work.C
				got.Add(1)
				<-room
			}
			_, c := onPath(t, a, b, ha, Direct)
			for i := range frames {
				room <- struct{}{}
				switch i % 3 {
				case 0:
					must(t, c.Send(wire.Frame{Type: wire.TypePages, Payload: payload}))
				case 1:
					must(t, c.SendLog(0, payload))
				case 2:
					must(t, c.GiveLog(0, payload))
				}
			}
			until(t, "all has arrived", func() bool { return got.Load() == frames })
			if n := packed.Load(); n > 0 {
				t.Errorf("%d of %d frames were packed", n, frames)
			}
		})
	}
}

// A slow link gets packed frames, which several goroutines make at once, and never the sender's.
func TestSlowLinkIsPackedInParallel(t *testing.T) {
	payload := rowsOfPages(t)
	for name, send := range map[string]func(*Conn) error{
		"pages":     func(c *Conn) error { return c.Send(wire.Frame{Type: wire.TypePages, Payload: payload}) },
		"log":       func(c *Conn) error { return c.SendLog(0, payload) },
		"given log": func(c *Conn) error { return c.GiveLog(0, payload) },
	} {
		t.Run(name, func(t *testing.T) {
			a, b, ha, hb := configs()
			var packed atomic.Bool
			hb.frame = func(_ *Conn, f wire.Frame) { packed.Store(packed.Load() || len(f.Payload) < len(payload)/2) }
			_, c := onPath(t, a, b, ha, Direct)
			limitRate(t, c, 20e6)
			var packers atomic.Int64
			both := make(chan struct{})
			beforePacking(c, func() {
				stack := make([]byte, 4<<10)
				if bytes.Contains(stack[:runtime.Stack(stack, false)], []byte("testing.tRunner")) {
					t.Error("the sender packs")
				}
				if packers.Add(1) == 2 {
					close(both)
				}
				<-both
			})
			defer time.AfterFunc(patient, func() { c.Abort(ErrLost) }).Stop()
			for !packed.Load() {
				must(t, send(c))
			}
		})
	}
}

// While a packer is stuck, senders go on and nothing overtakes it, even across a change of leg.
func TestFramesWaitBehindAPacker(t *testing.T) {
	a, b, ha, hb := configs()
	la, c := onPath(t, a, b, ha, Management)
	began, release := make(chan struct{}, 1), make(chan struct{})
	beforePacking(c, func() {
		began <- struct{}{}
		<-release
	})
	page := tenfold.Fill(t, make([]byte, wire.PageSize), "rows")
	must(t, c.SendPages([]int{0}, func(int) []byte { return page }))
	<-began
	must(t, c.SendAck(1, 1)) // so little waits that the sender tries to write it all
	move(t, la, c, Direct)
	if n := c.Pending(); n < len(page) {
		t.Errorf("%d bytes are pending while %d are being packed", n, len(page))
	}
	close(release)
	if err := c.Flush(); err != nil || c.Pending() != 0 {
		t.Errorf("flush: %v, %d bytes pending", err, c.Pending())
	}
	for _, want := range []wire.Type{wire.TypePages, wire.TypeAck} {
		if e := hb.want(t, "frame"); e.typ != want {
			t.Errorf("%v comes in place of %v", e.typ, want)
		}
	}
}

// Every byte of the log arrives once and in order while the stream changes between a leg that
// packs and one that doesn't.
func TestMoveWhilePacking(t *testing.T) {
	const moves = 20
	rows := tenfold.Fill(t, make([]byte, 4<<20), "rows")
	a, b, ha, hb := configs()
	var got, packed atomic.Uint64
	hb.frame = func(_ *Conn, f wire.Frame) {
		lsn, log, err := wire.ParseLog(f, nil)
		if at := lsn % (2 << 20); err != nil || lsn != got.Load() || !bytes.Equal(log, rows[at:][:len(log)]) {
			t.Errorf("%d bytes at LSN %d behind %d: %v", len(log), lsn, got.Load(), err)
		}
		got.Store(lsn + uint64(len(log)))
		packed.Add(uint64(f.Flags & wire.FlagZstd))
	}
	la, c := onPath(t, a, b, ha, Direct)
	var sending sync.WaitGroup
	var moved atomic.Bool
	var lsn uint64
	sending.Go(func() {
		for r := rand.New(rand.NewPCG(1, 1)); !moved.Load(); {
			n := 1 + r.IntN(1<<r.IntN(20))
			send := []func(uint64, []byte) error{c.SendLog, c.GiveLog}[r.IntN(2)]
			if err := send(lsn, rows[lsn%(2<<20):][:n:n]); err != nil {
				t.Error(err)
				return
			}
			lsn += uint64(n)
		}
	})
	for range moves / 2 {
		before := packed.Load()
		move(t, la, c, Management)
		until(t, "packed frames arrive", func() bool { return packed.Load() > before+3 })
		move(t, la, c, Direct)
	}
	moved.Store(true)
	sending.Wait()
	if err := c.Flush(); err != nil || c.Pending() != 0 {
		t.Errorf("flush: %v, %d bytes pending", err, c.Pending())
	}
	until(t, "all has arrived", func() bool { return got.Load() == lsn })
}

// The management network's pace is charged with what pages take on the wire.
func TestPaceCountsPackedBytes(t *testing.T) {
	a, b, ha, _ := configs()
	_, c := onPath(t, a, b, ha, Management)
	later := time.Now().Add(time.Hour)
	// This stops the pace's clock, after the sender has had its turn.
	beforePacking(c, func() { c.pace.take(later, 0) })
	f := wire.Frame{Type: wire.TypePages, Payload: rowsOfPages(t)}
	must(t, c.Send(f))
	must(t, c.Flush())
	size := len(wire.Pack(nil, wire.Append(nil, f)))
	if got, want := c.pace.next.Sub(later), time.Duration(size)*time.Second/sharedRate; got != want {
		t.Errorf("charged %v, want %v", got, want)
	}
}

// GiveLog refers to a large batch, unless that would keep much more memory alive.
func TestGiveLogCopiesLittle(t *testing.T) {
	for _, x := range []struct {
		size, room int
		refers     bool
	}{{64 << 10, 128 << 10, true}, {inlineMost, inlineMost, false}, {64 << 10, 256 << 10, false}, {maxGiven + 1, maxGiven + 1, false}} {
		c, log := newConn(nil, &traffic{}, wire.Hello{}), make([]byte, x.size, x.room)
		must(t, c.GiveLog(0, log))
		if k := c.out[0]; (k.log != nil && &k.log[0] == &log[0]) != x.refers {
			t.Errorf("%+v: it does the opposite", x)
		}
	}
}
