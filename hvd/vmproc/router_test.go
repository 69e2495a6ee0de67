package vmproc

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/vishvananda/netlink"

	"github.com/duet-ft/duet/ftlink/wire"
	"github.com/duet-ft/duet/hvd/board"
	"github.com/duet-ft/duet/hvd/event"
	"github.com/duet-ft/duet/hvd/internal/offload"
	"github.com/duet-ft/duet/hvd/machine"
	"github.com/duet-ft/duet/hvd/tap"
	"github.com/duet-ft/duet/hvd/vm"
)

// routedHost is a VM process with its router and a real broker, but without an engine or a pair
// protocol: the test plays those.
type routedHost struct {
	*rim
	cable  netlink.Link
	inbox  chan wire.Frame // of the stream
	lines  chan string     // of the log
	hangs  atomic.Bool     // it neither sends nor takes anything
	silent atomic.Bool     // only its heartbeats are lost
	gated  atomic.Bool     // its secondary lags, so no announcement passes the gate
}

// Send implements frameStream for the other host.
func (h *routedHost) Send(f wire.Frame) error { h.inbox <- f; return nil }

// Pending implements frameStream.
func (h *routedHost) Pending() int { return 0 }

// routedPair has a guest with a card, a second one in a VLAN, and an address that it bridges.
// Linux echoes at each of them to a client of its own.
type routedPair struct {
	a, b    *routedHost
	primary atomic.Pointer[routedHost]
	guest   []*linuxEnd
	clients []*linuxClient
}

var routedAddresses = []wire.Station{ownCard, {MAC: [6]byte{2, 0, 0, 0, 0, 2}, VLAN: 7}, container}

func newRoutedPair(t *testing.T) *routedPair {
	p := &routedPair{}
	for i, s := range routedAddresses {
		p.guest = append(p.guest, newLinuxEnd(t, s, fmt.Sprint("192.0.2.", 20+i)))
	}
	p.a, p.b = p.newHost(t, "a"), p.newHost(t, "b")
	for h, peer := range map[*routedHost]*routedHost{p.a: p.b, p.b: p.a} {
		h.p.router.linkUp(peer)
		go p.run(t.Context(), h, peer)
	}
	p.b.p.router.follow(p.b.ownPort())
	p.b.ownPort().standBy()
	p.goLive(t, p.a)
	for i, end := range p.guest {
		var l net.Listener
		succeed(t, end.inside(func() (err error) { l, err = net.Listen("tcp", ":7"); return err }))
		go func() {
			if conn, err := l.Accept(); err == nil {
				_, _ = io.Copy(conn, conn) // the client reports what is missing
			}
		}()
		go end.transmit(p.emit)
		p.clients = append(p.clients, dialFromSwitch(t, i, end.VLAN, fmt.Sprintf("192.0.2.%d:7", 20+i)))
	}
	p.request(t, "first")
	p.answered(t, "first")
	return p
}

func (p *routedPair) newHost(t *testing.T, name string) *routedHost {
	broker, cable := plugHost(t, name)
	g := newProcess(t.Context(), broker).surround(&guest{made: machine.Config{Board: board.Config{Offloads: true}}})
	h := &routedHost{rim: g.rim, cable: cable, inbox: make(chan wire.Frame, 1<<16)}
	h.lines = make(chan string, 100)
	h.p.router.log = func(line string) { h.lines <- line }
	h.cards = []board.NIC{{MAC: routedAddresses[0].MAC}, {MAC: routedAddresses[1].MAC, VLAN: 7}}
	h.announcer.ask = func() {}
	h.announcer.gate = func(ctx context.Context) error {
		waitFor(func() bool { return ctx.Err() != nil || !h.gated.Load() && !h.hangs.Load() })
		return ctx.Err()
	}
	h.deliver = func(in event.Entry) {
		for _, frame := range offload.Split(offload.OfWord(in.ID), in.Data) {
			for _, end := range p.guest {
				if !h.hangs.Load() {
					end.receive(frame)
				}
			}
		}
	}
	return h
}

// run is a host's loop and its link.
func (p *routedPair) run(ctx context.Context, h, peer *routedHost) {
	for ticks := time.Tick(tick); ctx.Err() == nil; {
		select {
		case <-ticks:
			h.p.router.tick()
			if p.primary.Load() == peer && !peer.hangs.Load() && !peer.silent.Load() {
				h.p.router.heard()
			}
		case f := <-h.inbox:
			if !h.hangs.Load() && !h.p.router.take(f) {
				h.input(vm.FrameInput(offload.Header{}, f.Payload))
			}
		}
	}
}

// emit sends a frame of the guest, which the secondary's replay makes, too.
func (p *routedPair) emit(frame []byte) {
	p.a.Sent(frame)
	p.b.Sent(frame)
	if h := p.primary.Load(); !h.hangs.Load() {
		h.send(frame)
	}
}

func (p *routedPair) goLive(t *testing.T, h *routedHost) {
	p.primary.Store(h)
	h.p.router.goLive(h.ownPort(), h.rim)
	succeed(t, h.ownPort().goLive().FramesErr)
}

func (p *routedPair) request(t *testing.T, text string) {
	for _, c := range p.clients {
		_, err := io.WriteString(c, text)
		succeed(t, err)
	}
}

func (p *routedPair) answered(t *testing.T, text string) {
	t.Helper()
	for i, c := range p.clients {
		got := make([]byte, len(text))
		succeed(t, c.SetReadDeadline(time.Now().Add(time.Minute)))
		if _, err := io.ReadFull(c, got); err != nil || string(got) != text {
			t.Fatalf("the client of %x has got %.20q, want %.20q: %v", routedAddresses[i], got, text, err)
		}
	}
}

// sendOnce has the clients stop or resume their retransmissions.
func (p *routedPair) sendOnce(once bool) {
	for _, c := range p.clients {
		c.once.Store(once)
	}
}

// locatedAt waits until the switch sends the frames of all addresses to a host.
func (p *routedPair) locatedAt(h *routedHost) {
	for _, s := range routedAddresses {
		waitFor(func() bool { return portOf(s.MAC) == h.cable.Attrs().Index })
	}
}

func TestLinuxClientsAreAnsweredAtTheTakeover(t *testing.T) {
	if !besideSwitch(t) {
		return
	}
	p := newRoutedPair(t)
	p.a.hangs.Store(true)
	begun := time.Now()
	p.request(t, "into the outage")
	p.locatedAt(p.b)
	var before []int64 // all at once, since each further retransmission takes twice as long
	for _, c := range p.clients {
		before = append(before, c.retransmissions.Load())
	}
	for i, c := range p.clients {
		waitFor(func() bool { return c.retransmissions.Load() > before[i] })
	}
	p.sendOnce(true)
	away := time.Since(begun)
	p.goLive(t, p.b)
	p.answered(t, "into the outage")
	t.Logf("the VM was away for %v, and the clients waited %v", away, time.Since(begun))
}

func TestLinuxClientsLoseNothingToAFalseSuspicion(t *testing.T) {
	if !besideSwitch(t) {
		return
	}
	p := newRoutedPair(t)
	p.sendOnce(true)
	p.a.gated.Store(true)
	p.a.hangs.Store(true) // a frame of the guest would bring its address back
	p.locatedAt(p.b)
	p.request(t, "while the primary is silent")
	p.a.hangs.Store(false)
	p.answered(t, "while the primary is silent")
	p.request(t, "afterwards")
	p.answered(t, "afterwards")
}

func TestIdleGuestsAddressesReturnAfterAFalseSuspicion(t *testing.T) {
	if !besideSwitch(t) {
		return
	}
	p := newRoutedPair(t)
	for _, end := range p.guest {
		succeed(t, end.tap.Close())
	}
	p.a.gated.Store(true)
	p.a.silent.Store(true)
	p.locatedAt(p.b)
	p.a.silent.Store(false)
	p.a.gated.Store(false)
	p.locatedAt(p.a)
}

func TestLinuxClientsTakeTheDetour(t *testing.T) {
	if !besideSwitch(t) {
		return
	}
	p := newRoutedPair(t)
	p.a.gated.Store(true)
	succeed(t, netlink.LinkSetDown(p.a.cable))
	begun := time.Now()
	p.request(t, "as the cable is pulled")
	p.answered(t, "as the cable is pulled")
	t.Logf("the clients waited %v, and one retransmitted %d times", time.Since(begun), p.clients[0].retransmissions.Load())
	p.locatedAt(p.b)
	if len(p.a.lines) == 0 || !strings.HasPrefix(<-p.a.lines, "detour: ") {
		t.Error("the detour isn't logged")
	}
	p.sendOnce(true)
	p.request(t, "without a cable")
	p.answered(t, "without a cable")
	p.a.gated.Store(false)

	p.sendOnce(false)
	random := make([]byte, 256<<10)
	_, _ = rand.NewChaCha8([32]byte{}).Read(random) // it never fails
	go p.request(t, string(random))
	p.answered(t, string(random))
	listener, err := tap.Open("listener", switchName)
	succeed(t, err)
	var l net.Listener
	succeed(t, p.guest[0].inside(func() (err error) { l, err = net.Listen("tcp", ":9"); return err }))
	defer l.Close()
	dialFromSwitch(t, 9, 0, "192.0.2.20:9") // a new client begins with a broadcast

	// The secondary's broker filters as the primary's does. Frames keep their order.
	claim := slices.Concat(frameFrom(ownCard)[:12], []byte{8, 6, 0, 1, 8, 0, 6, 4, 0, 2}, ownCard.MAC[:],
		net.ParseIP(protectedAddress).To4(), make([]byte, 28))
	last := append(frameFrom(ownCard), "last"...)
	heard := make(chan []byte, 1<<12)
	go pump(listener, func(frame []byte) { heard <- frame })
	p.emit(claim)
	p.emit(last)
	for frame := <-heard; !bytes.Equal(frame, last); frame = <-heard {
		if bytes.Equal(frame, claim) {
			t.Error("on a detour, the guest can claim a host's address")
		}
	}

	succeed(t, netlink.LinkSetUp(p.a.cable))
	p.locatedAt(p.a)
	p.request(t, "with the cable")
	p.answered(t, "with the cable")
}
