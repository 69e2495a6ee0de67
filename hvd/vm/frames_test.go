package vm

import (
	"bytes"
	"net/netip"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/duet-ft/duet/ftlink/tenfold"
	"github.com/duet-ft/duet/hvd/board"
	"github.com/duet-ft/duet/hvd/event"
	"github.com/duet-ft/duet/hvd/internal/offload"
	"github.com/duet-ft/duet/hvd/internal/offload/offloadtest"
	"github.com/duet-ft/duet/hvd/virtio"
	"github.com/duet-ft/duet/hvd/virtio/net"
	"github.com/duet-ft/duet/hvd/virtio/virtiotest"
)

const (
	mergeable    = virtio.FeatureVersion1 | 1<<15
	virtioHeader = 12
)

// testCard is a network card's driver.
type testCard struct {
	b       *board.Board
	slot    uint64
	station offloadtest.Station
	rx      *virtiotest.Ring
	buffers uint64            // address
	at      map[uint16]uint64 // of the buffers that are posted
}

func (c *testCard) ReadMem(off uint32, size int) uint64 {
	return c.b.MMIORead(0xfe000000+c.slot*virtio.MemSize+uint64(off), size)
}

func (c *testCard) WriteMem(off uint32, size int, v uint64) {
	c.b.MMIOWrite(0xfe000000+c.slot*virtio.MemSize+uint64(off), size, v)
}

// refill returns what the card has received, headers included, and fills its ring.
func (c *testCard) refill() (got []byte) {
	for _, u := range c.rx.Used() {
		got = append(got, c.rx.M.Bytes()[c.at[u.Head]:][:u.Len]...)
	}
	for c.rx.Free() > 0 {
		c.buffers = c.buffers&^(1<<20-1) | (c.buffers+4096)&(1<<20-1)
		head, _ := c.rx.Add(nil, []virtio.Segment{{Addr: c.buffers, Len: 4096}})
		c.at[head] = c.buffers
	}
	return got
}

// twoCards makes a primary with two cards whose drivers take these features. The second card is in
// a VLAN.
func twoCards(t testing.TB, features uint64, send func(uint64, []byte)) (*Engine, [2]*testCard) {
	nics := []board.NIC{{MAC: [6]byte{2, 1}}, {MAC: [6]byte{2, 2}, VLAN: 20}}
	m, _ := pacedMachine(t, board.Config{NICs: nics, Offloads: true})
	var cards [2]*testCard
	for i, slot := range []uint64{2, 22} {
		ring := func(n uint64) *virtiotest.Ring { return virtiotest.NewRing(t, m.Memory, uint64(i+1)<<16+n*0x3000, 256) }
		station := offloadtest.Station{MAC: nics[i].MAC, IP: netip.MustParseAddr("192.0.2.1")}
		cards[i] = &testCard{m.Board, slot, station, ring(0), uint64(i+1) << 20, map[uint16]uint64{}}
		virtiotest.Start(t, cards[i], features, 0x40, cards[i].rx, ring(1), ring(2))
		cards[i].refill()
	}
	e := New(m, discard{}, Config{})
	if err := e.Record(send); err != nil {
		t.Fatal(err)
	}
	return e, cards
}

var remoteStation = offloadtest.Station{MAC: [6]byte{2, 9}, IP: netip.MustParseAddr("192.0.2.9")}

func deliverAt(t testing.TB, e *Engine, now time.Time) {
	t.Helper()
	if err := e.replaying().deliver(now); err != nil {
		t.Fatal(err)
	}
}

// A millisecond of 10 Gbit/s comes at one position. The log gets only what the guest gets, the rest
// waits, and holds up no other card.
func TestFramesWaitForBuffers(t *testing.T) {
	const burst = 812
	e, cards := twoCards(t, mergeable, nil)
	now := time.Now()
	var want, got []byte
	for i := range burst {
		_, frame := offloadtest.TCP(remoteStation, cards[0].station, bytes.Repeat([]byte{byte(i)}, 1400))
		want = append(append(want, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 1, 0), frame...)
		e.Input(event.Entry{Kind: event.Frame, Data: frame})
	}
	_, other := offloadtest.TCP(remoteStation, cards[1].station, nil)
	e.Input(event.Entry{Kind: event.Frame, Data: board.Tagged(other, 20)})
	for round := 1; round <= 4; round++ {
		deliverAt(t, e, now)
		got = append(got, cards[0].refill()...)
		if logged := e.replaying().primary.Log.Entries[event.Frame]; logged != 1+uint64(min(256*round, burst)) {
			t.Fatalf("%d frames are logged in round %d", logged, round)
		}
	}
	if !bytes.Equal(got, want) || !bytes.HasSuffix(cards[1].refill(), other) || e.Stats.FramesLost.Load() != 0 {
		t.Errorf("the guest got %d bytes of %d; %d frames are lost", len(got), len(want), e.Stats.FramesLost.Load())
	}
}

func TestWaitingFramesAreBounded(t *testing.T) {
	const sent = 200
	e, cards := twoCards(t, mergeable|net.Offloads, nil)
	now := time.Now()
	for range sent {
		e.Input(FrameInput(offloadtest.TCP(remoteStation, cards[0].station, make([]byte, 60_000))))
		deliverAt(t, e, now)
	}
	logged, waiting := e.replaying().primary.Log.Entries[event.Frame], uint64(len(e.frames[0].waiting))
	if e.frames[0].bytes > maxFrameBytes/2 || waiting == 0 || logged+waiting+e.Stats.FramesLost.Load() != sent {
		t.Errorf("%d frames are logged, %d wait, %d are lost", logged, waiting, e.Stats.FramesLost.Load())
	}
	cards[0].refill()
	deliverAt(t, e, now.Add(maxFrameWait+1))
	if len(cards[0].refill()) > 0 || e.Stats.FramesLost.Load() != sent-logged || e.frames[0].bytes != 0 {
		t.Errorf("stale frames are delivered or kept; %d are lost", e.Stats.FramesLost.Load())
	}
}

func TestWaitingFramesFollowASwitchover(t *testing.T) {
	e, cards := twoCards(t, mergeable, nil)
	_, frame := offloadtest.TCP(remoteStation, cards[0].station, nil)
	for range 260 {
		e.Input(event.Entry{Kind: event.Frame, Data: frame})
	}
	deliverAt(t, e, time.Now())
	if left := e.Left(); len(left) != 4 {
		t.Errorf("%d frames are left, want 4", len(left))
	}
}

// A driver with offloads gets a large frame whole, and one without gets its segments.
func TestLargeFrameReachesEitherDriver(t *testing.T) {
	for _, features := range []uint64{net.Offloads, 0} {
		e, cards := twoCards(t, mergeable|features, nil)
		h, frame := offloadtest.TCP(remoteStation, cards[1].station, bytes.Repeat([]byte("payload"), 9000))
		e.Input(FrameInput(h.Moved(4), board.Tagged(frame, 20)))
		deliverAt(t, e, time.Now())
		want := make([]byte, virtioHeader)
		h.Put(want, frame)
		want = append(want, frame...)
		want[10] = 16 // buffers
		if features == 0 {
			want = nil
			for _, s := range offload.Split(h, frame) {
				want = append(append(want, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 1, 0), s...)
			}
		}
		if got := cards[1].refill(); !bytes.Equal(got, want) || e.Stats.LargeFrames.Load() != min(features, 1) {
			t.Errorf("features %#x: got %d bytes, want %d", features, len(got), len(want))
		}
	}
}

// Each long frame is sent from the buffer that it came in, and the log is the same for that.
func TestLongFramesAreLoggedInPlace(t *testing.T) {
	var batches [][]byte
	e, cards := twoCards(t, mergeable|net.Offloads, func(_ uint64, b []byte) { batches = append(batches, b) })
	var inputs []event.Entry
	for _, size := range []int{60_000, 30_000, 100, 50_000} {
		inputs = append(inputs, FrameInput(offloadtest.TCP(remoteStation, cards[0].station, bytes.Repeat([]byte{byte(size)}, size))))
		e.Input(inputs[len(inputs)-1])
	}
	e.replaying().marked = time.Now().Add(time.Hour) // so that no mark is due between the frames
	deliverAt(t, e, time.Now())
	if err := e.replaying().flush(time.Now(), true); err != nil || len(batches) != 3 {
		t.Fatalf("%d batches, %v", len(batches), err)
	}
	for i, in := range inputs[:2] {
		if &batches[i][bytes.Index(batches[i], in.Data)] != &in.Data[0] {
			t.Errorf("frame %d was copied", i)
		}
	}
	log, decoder := bytes.Join(batches, nil), event.NewDecoder(event.Base{})
	for _, want := range inputs {
		got, n, err := decoder.Next(log)
		if err != nil || got.ID != want.ID || !bytes.Equal(got.Data, want.Data) {
			t.Fatalf("the log has %v with %d bytes, want %d; %v", got.Kind, len(got.Data), len(want.Data), err)
		}
		log = log[n:]
	}
}

// BenchmarkAtSizeReceive takes a TCP stream of text over a socket like the warden's to the guest's
// ring and the log. The baseline does that for large frames and nothing else.
func BenchmarkAtSizeReceive(b *testing.B) {
	const size, frames = 45 * offloadtest.Segment, 1000
	sockets, err := unix.Socketpair(unix.AF_UNIX, unix.SOCK_SEQPACKET, 0)
	if err != nil {
		b.Fatal(err)
	}
	defer unix.Close(sockets[0])
	defer unix.Close(sockets[1])
	e, cards := twoCards(b, mergeable|net.Offloads, func(uint64, []byte) {})
	h, frame := offloadtest.TCP(remoteStation, cards[0].station, tenfold.Fill(b, make([]byte, size), "rows"))
	buf := make([]byte, len(frame))
	measure := func(take func()) float64 {
		return tenfold.Best(tenfold.Thread, func() {
			for range frames {
				if _, err := unix.Write(sockets[0], frame); err != nil {
					b.Fatal(err)
				}
				_, _ = unix.Read(sockets[1], buf) // the count of frames shows a failure
				take()
				for _, u := range cards[0].rx.Used() {
					cards[0].rx.Add(nil, []virtio.Segment{{Addr: cards[0].at[u.Head], Len: 4096}})
				}
			}
		})
	}
	for b.Loop() {
		bare := measure(func() {
			_ = e.replaying().primary.Input(event.Entry{Kind: event.Offloaded, ID: h.Word(), Data: buf})
			e.replaying().primary.Log.Take()
		})
		whole := measure(func() {
			e.Input(FrameInput(h, buf))
			deliverAt(b, e, time.Now())
			_ = e.replaying().flush(time.Now(), true)
		})
		if got := e.Stats.LargeFrames.Load(); got == 0 || e.Stats.FramesLost.Load() > 0 || len(e.Left()) > 0 {
			b.Fatalf("only %d frames have reached the guest", got)
		}
		b.ReportMetric(whole/bare, "x-large-frames")
		b.ReportMetric(whole/size/frames*1e9, "ns/B")
	}
}
