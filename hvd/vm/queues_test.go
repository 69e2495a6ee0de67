package vm

import (
	"context"
	"errors"
	"runtime"
	"testing"
	"time"

	"github.com/duet-ft/duet/hvd/board"
	"github.com/duet-ft/duet/hvd/event"
	"github.com/duet-ft/duet/hvd/lockstep"
	"github.com/duet-ft/duet/hvd/machine"
	"github.com/duet-ft/duet/hvd/vdisk"
	"github.com/duet-ft/duet/hvd/virtio/blk"
)

func TestInboxIsBoundedButForDisks(t *testing.T) {
	var b inbox
	b.init(&doorbell{}, 0)
	for i := range maxQueued {
		if !b.put(event.Entry{Kind: event.Frame}) {
			t.Fatalf("frame %d of %d was refused", i, maxQueued)
		}
	}
	if b.put(event.Entry{Kind: event.Frame}) {
		t.Error("a frame was taken beyond the limit")
	}
	if !b.put(event.Entry{Kind: event.DiskDone}) {
		t.Error("a disk's completion was refused")
	}
	if !b.put(event.Entry{Kind: event.VsockReset}) {
		t.Error("the reset of the vsock was refused")
	}
	if got := len(b.take(0)); got != maxQueued+2 {
		t.Errorf("%d inputs, want %d", got, maxQueued+2)
	}
	if _, waiting := b.waiting(); waiting {
		t.Error("something waits after all was taken")
	}
	if b.put(event.Entry{Kind: event.Frame, Data: make([]byte, maxQueuedBytes+1)}) {
		t.Error("a frame of too many bytes was taken")
	}
}

// TestVsockWaitsForRoom expects that no packet gets past what the device can take, counting those on their way to it.
func TestVsockWaitsForRoom(t *testing.T) {
	var b inbox
	b.init(&doorbell{}, 10)
	packet := func(n int) event.Entry { return event.Entry{Kind: event.Vsock, Data: make([]byte, n)} }
	if !b.put(packet(6)) || b.put(packet(5)) || !b.put(packet(4)) || b.put(packet(1)) {
		t.Error("the queue doesn't hold exactly what the device has room for")
	}
	if !b.put(event.Entry{Kind: event.Frame, Data: make([]byte, 100)}) {
		t.Error("a frame waits for the vsock")
	}
	b.take(13) // the driver has taken 3 bytes; 10 are on their way
	if b.put(packet(4)) || !b.put(packet(3)) {
		t.Error("packets that were taken don't count")
	}
	ended, cancel := context.WithCancel(t.Context())
	cancel()
	b.take(3)
	if b.offer(ended, packet(1)) {
		t.Error("a packet was taken without room, after the end")
	}
	came := make(chan bool)
	go func() { came <- b.offer(t.Context(), packet(8)) }()
	for done := false; !done; {
		b.take(8) // again and again, as the loop does
		select {
		case ok := <-came:
			done = true
			if !ok {
				t.Error("a packet was refused although there is room")
			}
		default:
			runtime.Gosched()
		}
	}
}

func TestLag(t *testing.T) {
	l := lagMeter{bell: make(chan struct{}, 1)}
	if l.now() != 0 {
		t.Error("there is a lag before anything was sent")
	}
	begun := time.Now()
	l.sent(10)
	l.ack(9)
	if got := l.now(); got > time.Since(begun) || got == 0 {
		t.Errorf("lag %v, want the age of the batch", got)
	}
	l.ack(10)
	if l.now() != 0 {
		t.Error("there is a lag after all was executed")
	}
	if len(l.bell) != 1 {
		t.Error("nobody is told of acknowledgements")
	}
}

// TestThrottle: acknowledgements that leave the secondary far behind don't end a stop, and something that is to be done does.
func TestThrottle(t *testing.T) {
	e := bare(&engine{do: make(chan func(), 1)})
	e.primary = &lockstep.Primary[board.Effect]{}
	e.lag.bell = make(chan struct{}, 1)
	e.lag.pace.MaxLag = 30 * time.Millisecond
	e.lag.reset()
	ctx := context.Background()
	if e.throttle(ctx, time.Now()) {
		t.Error("stands still, and nothing is under way")
	}
	begun := time.Now()
	e.lag.pace.Sent(begun.Add(-time.Second), 10)
	e.lag.ack(9)
	if !e.throttle(ctx, begun) || time.Since(begun) < 40*time.Millisecond || e.Stats.Throttled.Load() != 1 {
		t.Errorf("stood for %v, %d times", time.Since(begun), e.Stats.Throttled.Load())
	}
	if !e.standsOn() {
		t.Error("a stop ends by itself")
	}
	e.do <- func() {}
	if e.standsOn() {
		t.Error("stands still although there is something to do")
	}
	<-e.do
	e.lag.ack(10)
	if e.standsOn() {
		t.Error("stands still although the secondary has executed all")
	}
}

// TestDoAfterItsEnd: what a caller has given up isn't begun any more, for others have undone it.
func TestDoAfterItsEnd(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	for range 100 {
		e := bare(&engine{do: make(chan func(), 1), over: make(chan struct{})})
		e.lag.bell = make(chan struct{}, 1)
		err := e.Do(ctx, func(*machine.Machine) error {
			t.Error("done all the same")
			return nil
		})
		if !errors.Is(err, context.Canceled) {
			t.Errorf("got %v", err)
		}
		for len(e.do) > 0 {
			(<-e.do)()
		}
	}
}

func TestFeed(t *testing.T) {
	e := bare(&engine{})
	e.feed.bell = &e.bell
	var consumed []uint64
	feed := func(lsn uint64) {
		t.Helper()
		if err := e.Feed(lsn, []byte{1, 2}); err != nil {
			t.Fatal(err)
		}
	}
	taken := func(want int, end bool) {
		t.Helper()
		if chunks, closed := e.feed.Take(); len(chunks) != want || closed != end {
			t.Errorf("%d batches, closed %t, want %d, %t", len(chunks), closed, want, end)
		}
	}
	ask := func() { e.AskConsumed(func(lsn uint64) { consumed = append(consumed, lsn) }) }
	feed(0)
	ask()
	feed(2) // the primary lives on, and there is always more
	if e.feed.Consumed() != nil {
		t.Error("all counts as executed while a batch waits")
	}
	taken(1, false)
	if f := e.feed.Consumed(); f == nil {
		t.Error("nobody is told that all is executed")
	}
	if e.feed.Consumed() != nil {
		t.Error("somebody is told twice")
	}
	feed(4)
	taken(0, false) // this copy may be live in a moment, and nobody has relied on that log
	if got := e.Limit(); got != 2 {
		t.Errorf("log may be acknowledged up to LSN %d, and is executed up to 2", got)
	}
	e.GoOn()
	if got := e.Limit(); got < 6 {
		t.Errorf("log may be acknowledged up to LSN %d only", got)
	}
	taken(2, false)
	ask() // nothing is here
	feed(6)
	taken(0, false)
	if err := e.Feed(2, make([]byte, lockstep.MaxIntake+1)); !errors.Is(err, lockstep.ErrBehind) {
		t.Errorf("too much log: %v, want ErrBehind", err)
	}
	e.Consume()
	feed(8) // comes after the end
	taken(0, true)
	e.GoOn()
	taken(1, true)
	taken(0, true)
}

func TestDelays(t *testing.T) {
	var s Stats
	if m, p := s.Delays(); m != 0 || p != 0 {
		t.Errorf("delays %v, %v of nothing", m, p)
	}
	for i := range 2000 { // more than the ring holds
		s.Way.Held.Note(time.Duration(i))
	}
	if m, p := s.Delays(); m != 2000-512 || p != 2000-1024+1024*99/100 {
		t.Errorf("median %d, 99th percentile %d", m, p)
	}
	s.Way.Held.forget()
	s.Way.Held.Note(7)
	if m, p := s.Delays(); m != 7 || p != 7 {
		t.Errorf("median %d, 99th percentile %d after the gate has changed", m, p)
	}
}

// TestFullBehindFlush: a guest that goes on sending while its flush waits for the volume is stopped, and goes on when all has left.
func TestFullBehindFlush(t *testing.T) {
	rim := &testRim{Server: &vdisk.Server{}} // which isn't live, so that nothing is written
	e := bare(&engine{rim: rim})
	for _, r := range []blk.Request{{Op: blk.OpDiscard, Len: blk.SectorSize, Told: true}, {Op: blk.OpFlush, Told: true}} {
		rim.Made(board.Effect{Kind: board.DiskRequest, Request: r})
	}
	said := 0
	for n := range maxHeld + 1 {
		if e.full() {
			t.Fatalf("the guest is stopped after %d effects", n)
		}
		rim.Say(func() { said++ })
	}
	if !e.full() || said > 0 {
		t.Errorf("the volume is away: stopped is %t, and %d effects have left", e.full(), said)
	}
	rim.Trim(1)
	if e.full() || said != maxHeld+1 {
		t.Errorf("the volume has the change: stopped is %t, and %d effects have left", e.full(), said)
	}
}

// TestFullOfBytes: a few hundred large frames stop a guest, in the gate as behind a flush.
func TestFullOfBytes(t *testing.T) {
	rim := &testRim{Server: &vdisk.Server{}}
	e := bare(&engine{rim: rim})
	for _, r := range []blk.Request{{Op: blk.OpDiscard, Len: blk.SectorSize, Told: true}, {Op: blk.OpFlush, Told: true}} {
		rim.Made(board.Effect{Kind: board.DiskRequest, Request: r})
	}
	e.gate.Set(lockstep.Closed)
	if err := e.effects([]board.Effect{{Kind: board.Frame, Data: make([]byte, maxHeldBytes/2)}}, 1); err != nil || e.full() {
		t.Fatalf("stopped by half of the bytes; %v", err)
	}
	if rim.SayBytes(maxHeldBytes/2+1, func() {}); !e.full() {
		t.Error("the guest goes on")
	}
	if rim.Trim(1); e.full() {
		t.Error("the volume has the change, and the guest stands still")
	}
}

// counter is a machine of which only the position is asked.
type counter struct {
	lockstep.Machine[board.Effect]
	exits uint64
}

func (c *counter) Position() uint64    { return c.exits }
func (c *counter) Fingerprint() uint64 { return c.exits }

// TestBatches looks at which effects have their log sent at once.
func TestBatches(t *testing.T) {
	m, now, sent := &counter{}, time.Now(), false
	e := bare(&engine{})
	e.primary = &lockstep.Primary[board.Effect]{Machine: m, Log: lockstep.NewRecorder(event.Base{})}
	e.send, e.flushed, e.marked = func(uint64, []byte) { sent = true }, now, now
	e.cfg.defaults()
	e.gate.Set(lockstep.Acked)
	disk := func(op blk.Op, told bool) board.Effect {
		return board.Effect{Kind: board.DiskRequest, Request: blk.Request{Op: op, Told: told}}
	}
	for _, c := range []struct {
		name   string
		effect board.Effect
		later  time.Duration
		sent   bool
	}{
		{"a write that the guest was told is done", disk(blk.OpWrite, true), 0, false},
		{"its flush", disk(blk.OpFlush, true), 0, true},
		{"a write that the guest waits for", disk(blk.OpWrite, false), 0, true},
		{"a packet", board.Effect{Kind: board.Frame}, 0, true},
		{"a write that no flush follows", disk(blk.OpWrite, true), e.cfg.FlushAfter, true},
	} {
		m.exits++
		sent = false
		err := errors.Join(e.effects([]board.Effect{c.effect}, e.primary.Log.LSN()), e.flush(now.Add(c.later), false))
		if err != nil || sent != c.sent {
			t.Errorf("%s: sent is %t, %v", c.name, sent, err)
		}
	}
}

// TestEmulatedHostBatchesItsLog models a host on which a send takes far longer than an exit.
func TestEmulatedHostBatchesItsLog(t *testing.T) {
	const exits, exitTakes, sendTakes = 1000, 200 * time.Microsecond, 5 * time.Millisecond
	m, begun := &counter{}, time.Now()
	now := begun
	e := bare(&engine{})
	e.primary = &lockstep.Primary[board.Effect]{Machine: m, Log: lockstep.NewRecorder(event.Base{})}
	e.send = func(uint64, []byte) { now = now.Add(sendTakes) }
	e.cfg.Emulated()
	e.cfg.defaults()
	for range exits {
		m.exits++
		now = now.Add(exitTakes)
		e.primary.Mark()
		if err := e.flush(now, false); err != nil {
			t.Fatal(err)
		}
	}
	if took, work := now.Sub(begun), exits*exitTakes; took == work || took > 2*work {
		t.Errorf("%v of the guest's work take %v with the sends", work, took)
	}
}

// TestIdleGuestBatchesItsTicks counts the batches of a second with 250 ticks.
func TestIdleGuestBatchesItsTicks(t *testing.T) {
	const tick = 4 * time.Millisecond
	for name, c := range map[string]struct {
		runs    time.Duration
		stirred bool
		batches int
	}{"idle": {50 * time.Microsecond, false, 19}, "computing": {tick, false, 250}, "with inputs": {0, true, 250}} {
		m, now, batches := &counter{}, time.Now(), 0
		e := bare(&engine{})
		e.primary = &lockstep.Primary[board.Effect]{Machine: m, Log: lockstep.NewRecorder(event.Base{})}
		e.send, e.flushed = func(uint64, []byte) { batches++ }, now
		e.cfg.defaults()
		for range 250 {
			m.exits++
			e.primary.Mark()
			now, e.halted, e.stirred = now.Add(tick), e.halted+tick-c.runs, c.stirred
			if err := e.flush(now, false); err != nil {
				t.Fatal(err)
			}
		}
		if batches != c.batches {
			t.Errorf("%s: %d batches, want %d", name, batches, c.batches)
		}
	}
}
