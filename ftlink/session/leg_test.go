package session

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/duet-ft/duet/ftlink/wire"
)

// TestTail: whatever the peer has taken, what comes back is the rest.
func TestTail(t *testing.T) {
	for seed := range uint64(200) {
		r := rand.New(rand.NewPCG(seed, 0))
		var x tail
		var all []byte
		taken := 0
		for range 100 {
			switch r.IntN(4) {
			case 0, 1:
				b := make([]byte, 1+r.IntN(6000))
				for i := range b {
					b[i] = byte(r.Uint32())
				}
				k := logChunk(0, b)
				if r.IntN(4) > 0 {
					k = newChunk(len(b))
					k.b = append(k.b, b...)
				}
				b = slices.Concat(k.b, k.log)
				if !bytes.Equal(slices.Concat(x.add(nil, k)...), b) {
					t.Fatalf("seed %d: other bytes go out", seed)
				}
				all = append(all, b...)
			case 2:
				taken += r.IntN(len(all) - taken + 1)
				if err := x.taken(uint64(taken)); err != nil {
					t.Fatal(err)
				}
			case 3:
				taken += r.IntN(len(all) - taken + 1)
				again, err := x.back(uint64(taken))
				var back []byte
				for _, k := range again {
					back = append(back, k.b...)
				}
				if err != nil || !bytes.Equal(back, all[taken:]) {
					t.Fatalf("seed %d: %d bytes back of %d, %v", seed, len(back), len(all)-taken, err)
				}
				all = all[:taken]
			}
			if most := 3*(len(all)-taken) + 4*classSize(1); x.memory > most || len(all) == taken && x.memory != 0 {
				t.Fatalf("seed %d: %d bytes occupy %d", seed, len(all)-taken, x.memory)
			}
			if x.end != uint64(len(all)) {
				t.Fatalf("seed %d: %d bytes sent, want %d", seed, x.end, len(all))
			}
		}
		if err := x.taken(x.end + 1); !errors.Is(err, wire.ErrFrame) {
			t.Errorf("more taken than sent: %v", err)
		}
		if _, err := x.back(x.end + 1); !errors.Is(err, wire.ErrFrame) {
			t.Errorf("more taken than sent: %v", err)
		}
		if x.from > 0 {
			if _, err := x.back(x.from - 1); !errors.Is(err, wire.ErrFrame) {
				t.Errorf("less taken than said before: %v", err)
			}
		}
	}
}

// unguided runs the dialler's side of a link with one stream, whose path the test
// chooses.
func unguided(t *testing.T, cfg Config) *Link {
	t.Helper()
	l, err := New(cfg)
	if err != nil {
		t.Fatal(err)
	}
	c, err := l.connect(t.Context(), l.paths[0], nil)
	if err != nil {
		t.Fatal(err)
	}
	l.offer(c)
	ctx, cancel := context.WithCancel(t.Context())
	var running sync.WaitGroup
	running.Go(func() { l.serve(ctx, l.take(ctx)) })
	t.Cleanup(func() {
		cancel()
		running.Wait()
	})
	return l
}

// last marks the number of a frame behind which none come.
const last = 1 << 63

// TestMove changes the path of a stream that is busy both ways, again and again, and
// finds each frame once and in order.
func TestMove(t *testing.T) {
	const moves = 20
	a, b, ha, hb := configs()
	var counts [2]uint64
	ended := make(chan string, 100)
	for side, h := range []*recorder{ha, hb} {
		h.frame = func(_ *Conn, f wire.Frame) {
			switch n := binary.LittleEndian.Uint64(f.Payload); n {
			case counts[side]:
				counts[side]++
			case counts[side] | last:
				ended <- ""
			default:
				ended <- fmt.Sprintf("frame %d comes behind %d others", n, counts[side])
			}
		}
	}
	start(t, b)
	until(t, "beta listens", func() bool { return listens(b) })
	la := unguided(t, a)
	ca, cb := ha.want(t, "up").conn, hb.want(t, "up").conn
	var sending sync.WaitGroup
	var moved atomic.Bool
	for side, c := range []*Conn{ca, cb} {
		sending.Go(func() {
			r := rand.New(rand.NewPCG(1, uint64(side)))
			for i, end := uint64(0), false; !end; i++ {
				payload := make([]byte, 8+r.IntN(20000))
				binary.LittleEndian.PutUint64(payload, i)
				if end = moved.Load(); end {
					binary.LittleEndian.PutUint64(payload, i|last)
				}
				if err := c.Send(control1(string(payload))); err != nil {
					t.Errorf("send: %v", err)
					return
				}
			}
		})
	}
	for i := range moves {
		to := []Path{Management, Direct}[i%2]
		if _, err := la.connect(t.Context(), la.path(to), ca); err != nil {
			t.Fatalf("move %d: %v", i, err)
		}
		if ca.Path() != to {
			t.Fatalf("the stream goes over %v, want %v", ca.Path(), to)
		}
	}
	moved.Store(true)
	sending.Wait()
	for range 2 {
		if why := <-ended; why != "" {
			t.Fatal(why)
		}
	}
	if s := la.Stats(); s.Streams != 1 {
		t.Errorf("%d streams", s.Streams)
	}
}

// TestMoveGivenUp: a connection that was given up and turns up late moves nothing, nor
// does one of a stream that has ended.
func TestMoveGivenUp(t *testing.T) {
	a, b, ha, hb := configs()
	lb, _ := start(t, b)
	until(t, "beta listens", func() bool { return listens(b) })
	la := unguided(t, a)
	ca, cb := ha.want(t, "up").conn, hb.want(t, "up").conn
	if _, err := la.connect(t.Context(), la.path(Management), ca); err != nil {
		t.Fatal(err)
	}
	until(t, "both have changed the path", func() bool { return ca.Path() == Management && cb.Path() == Management })
	late := wire.Hello{Host: "alpha", Incarnation: cb.Peer().Incarnation, Leg: wire.Leg{Stream: cb.stream, Number: 1}}
	if c := lb.running(late); c != cb {
		t.Fatal("the stream isn't known")
	}
	if _, err := cb.letGo(1, patient); err == nil || cb.Path() != Management {
		t.Errorf("a late connection takes the stream: %v", err)
	}
	for _, other := range []wire.Hello{{Incarnation: late.Incarnation + 1, Leg: late.Leg}, {Incarnation: late.Incarnation, Leg: wire.Leg{Stream: 99, Number: 2}}} {
		if lb.running(other) != nil {
			t.Errorf("%+v names the stream", other)
		}
	}
	cb.mu.Lock()
	cb.stream = 99 // as if it were another
	cb.mu.Unlock()
	if _, err := la.connect(t.Context(), la.path(Direct), ca); !errors.Is(err, ErrRefused) {
		t.Errorf("move: %v", err)
	}

	// The peer dies just when it changes the path.
	if _, err := cb.letGo(50, time.Millisecond); err != nil {
		t.Fatal(err)
	}
	if e := hb.want(t, "down"); e.conn != cb || !errors.Is(e.err, ErrLost) {
		t.Errorf("down: %+v", e)
	}
}
