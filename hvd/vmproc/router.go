package vmproc

import (
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/duet-ft/duet/ftlink/wire"
	"github.com/duet-ft/duet/hvd/event"
	"github.com/duet-ft/duet/hvd/internal/detour"
	"github.com/duet-ft/duet/hvd/internal/offload"
)

// maxBacklog is how many bytes may wait on the stream before a guest's frame is dropped. Sending
// would block at twice that, and hold up the log and its acknowledgements.
const maxBacklog = 8 << 20

// frameStream is the stream to the peer: a session.Conn.
type frameStream interface {
	Send(wire.Frame) error
	Pending() int
}

// router moves the guest's frames between its port and the peer's, as detour.Policy decides. Any
// goroutine may call its methods, and none of them waits for the network.
type router struct {
	begun time.Time         // what the policy's times are counted from
	log   func(line string) // it must not block

	// Frames of a live guest take no lock.
	live atomic.Pointer[rim]         // nil unless the guest is live
	via  atomic.Pointer[frameStream] // nil unless it is on a detour

	mu      sync.Mutex
	policy  detour.Policy
	port    *port       // nil without a guest
	stream  frameStream // nil while there is none
	sent    *wire.Port  // on that stream; nil: nothing yet
	greeted bool        // the peer has reported its port on that stream
}

// change calls f under the lock, and carries out what follows from it.
func (r *router) change(f func(now time.Duration)) {
	r.mu.Lock()
	defer r.mu.Unlock()
	now := time.Since(r.begun)
	f(now)
	step := r.policy.Step(now)
	if r.stream != nil && (r.sent == nil || *r.sent != step.Port) {
		state := step.Port
		report, _ := wire.Control{Port: &state}.Frame() // it is far below the limit
		if offer(r.stream, report) {
			r.sent = &state
		}
	}
	if detouring := r.via.Load() != nil; detouring != step.Port.Detour {
		if step.Port.Detour {
			r.via.Store(new(r.stream))
			r.log("detour: this host's port has no carrier, so the VM's frames use the secondary's")
		} else {
			r.via.Store(nil)
			r.log("detour: ended")
		}
		r.announce()
	}
	relay(r.stream, step.Relay)
	if step.Draw {
		r.log("the primary is silent or has no carrier, so this host announces the VM's addresses")
		go draw(r.port, r.stream)
	}
}

// announce has a live guest's addresses announced, by whichever port it uses now.
func (r *router) announce() {
	if live := r.live.Load(); live != nil {
		live.announcer.begin(live.g.ctx, 0)
	}
}

// reclaim is announce for a guest whose addresses the peer may have drawn.
func (r *router) reclaim() {
	if live := r.live.Load(); live != nil {
		live.announcer.reclaim(live.g.ctx)
	}
}

func (r *router) tick() { r.change(func(time.Duration) {}) }

// heard takes a heartbeat of a peer whose guest is live.
func (r *router) heard() { r.change(r.policy.Heard) }

// follow makes t a secondary's port.
func (r *router) follow(t *port) {
	r.change(func(now time.Duration) {
		r.port = t
		r.live.Store(nil)
		r.policy.Follow(now)
	})
}

// goLive makes t a live guest's port, and gives the guest the frames that were kept for it.
func (r *router) goLive(t *port, to *rim) {
	r.change(func(now time.Duration) {
		r.port = t
		for _, in := range r.policy.GoLive(now) {
			to.input(in)
		}
		r.live.Store(to)
	})
}

// halt takes that t is closed.
func (r *router) halt(t *port) {
	r.change(func(time.Duration) {
		if r.port == t {
			r.port = nil
			r.live.Store(nil)
			r.policy.Halt()
		}
	})
}

// uplink takes the state of t's way to the switches. A change is announced, since Linux announces
// only a bond's own addresses.
func (r *router) uplink(t *port, carrier, changed bool) {
	r.change(func(time.Duration) {
		if r.port == t {
			r.policy.Carrier(carrier)
		}
	})
	if changed {
		r.announce()
	}
}

// received takes a frame from t's tap.
func (r *router) received(t *port, in event.Entry) {
	if live := r.live.Load(); live != nil {
		live.input(in)
		return
	}
	class := t.p.stations.classify(t.cards, in.Data)
	r.change(func(now time.Duration) {
		if live := r.live.Load(); live != nil {
			live.input(in)
		} else if r.port == t {
			r.policy.Receive(now, in, class)
		}
	})
}

// relayLeft sends the new primary the inputs that this guest didn't take before a switchover.
func (r *router) relayLeft(inputs []event.Entry) {
	r.change(func(time.Duration) { relay(r.stream, inputs) })
}

// linkUp takes a new stream to the peer.
func (r *router) linkUp(s frameStream) {
	r.change(func(time.Duration) {
		r.stream, r.sent, r.greeted = s, nil, false
		r.policy.LinkUp()
	})
}

// linkDown takes the end of the stream. The peer may have drawn the addresses unnoticed, as when
// this host's port was deaf, and it relays nothing any more.
func (r *router) linkDown() {
	r.change(func(time.Duration) {
		if r.greeted {
			r.reclaim()
		}
		r.stream, r.greeted = nil, false
		r.policy.LinkDown()
	})
}

// take handles a frame of the stream, and reports whether it was the router's.
func (r *router) take(f wire.Frame) bool {
	switch f.Type {
	case wire.TypeDetour:
		r.mu.Lock()
		t := r.port
		r.mu.Unlock()
		if t != nil {
			t.offer(f.Payload)
		}
		return true
	case wire.TypeControl:
		c, err := wire.ParseControl(f)
		if err != nil || c.Port == nil {
			return false
		}
		r.change(func(time.Duration) {
			if !r.greeted { // the outage may have outlasted the announcements of linkDown
				r.reclaim()
			}
			r.greeted = true
			r.policy.Peer(*c.Port)
		})
		return true
	}
	return false
}

// send puts a frame of the live guest on the network, by t or by the peer's port. The caller has
// applied the output rule, and either broker applies the filter. It reports whether there is a port.
func (r *router) send(t *port, h offload.Header, frame []byte) bool {
	via := r.via.Load()
	if via == nil {
		return t.send(h, frame)
	}
	payload := append(make([]byte, offload.Size, offload.Size+len(frame)), frame...)
	h.Put(payload, frame)
	offer(*via, wire.Frame{Type: wire.TypeDetour, Payload: payload})
	return true
}

// offer sends f unless it would have to wait. A frame that isn't sent is lost, as on a busy wire.
func offer(to frameStream, f wire.Frame) bool {
	return to != nil && to.Pending() < maxBacklog && to.Send(f) == nil
}

// relay sends the primary the frames among some inputs.
func relay(to frameStream, inputs []event.Entry) {
	for _, in := range inputs {
		if !in.Kind.IsFrame() {
			continue
		}
		for _, frame := range offload.Split(offload.OfWord(in.ID), in.Data) {
			offer(to, wire.Frame{Type: wire.TypePacket, Payload: frame})
		}
	}
}

// draw announces the guest's addresses from a secondary's port. The primary gets a copy by the
// stream, because the queue of its tap may overflow while it hangs.
func draw(t *port, primary frameStream) {
	announcements := t.p.announcements(t.cards)
	if len(announcements) == 0 { // All cards are disconnected.
		return
	}
	for burst := range slices.Chunk(announcements, announceBurst) {
		for _, f := range burst {
			t.send(offload.Header{}, detour.Marked(f))
		}
		time.Sleep(time.Millisecond)
	}
	offer(primary, wire.Frame{Type: wire.TypePacket, Payload: detour.Marked(announcements[0])})
}
