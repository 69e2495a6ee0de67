package vmproc

import (
	"net"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/duet-ft/duet/ftlink/pair"
	"github.com/duet-ft/duet/ftlink/wire"
	"github.com/duet-ft/duet/hvd/driver"
	"github.com/duet-ft/duet/hvd/event"
	"github.com/duet-ft/duet/hvd/internal/offload"
	"github.com/duet-ft/duet/hvd/volume"
)

// network is the way to the peer and to the VM's clients; driver.Network.
type network struct{ p *Process }

var _ driver.Network = network{}

// Beat implements driver.Network.
func (n network) Beat(m pair.Message) {
	n.p.volumeLost.Store(m.VolumeLost)
	n.p.complain(n.p.pulse.beat(m, time.Now()))
}

// Announce implements driver.Network.
func (n network) Announce() {
	if g := n.p.guest(); g != nil {
		g.rim.announcer.begin(g.ctx, trustedFor)
	}
}

// forwardFor is how long packets are sent after a VM that has left; its new host announces
// it four times meanwhile.
const forwardFor = 1500 * time.Millisecond

// forward sends the packets that come in for a VM that has left after it, for a
// while. Some may come twice then, which networks do.
func (p *Process) forward(r *rim, to driver.Stream) {
	after := func(in event.Entry) { p.sendAfter(to, in) }
	r.after.Store(&after)
	r.mu.Lock()
	t := r.tap
	r.tap = nil
	r.mu.Unlock()
	p.trail.begin(t)
	time.AfterFunc(forwardFor, func() { p.complain(p.trail.end(t)) })
}

// sendAfter sends a packet after the VM, but for the VM's own broadcasts, which
// come from its new host. One that can't be sent is lost, as on a busy wire.
func (p *Process) sendAfter(to driver.Stream, in event.Entry) {
	own := func(n volume.NICDef) bool { return sentBy(in.Data, n.MAC) }
	if !in.Kind.IsFrame() || slices.ContainsFunc(p.def.NICs(), own) || p.stations.sent(in.Data) {
		return
	}
	for _, frame := range offload.Split(offload.OfWord(in.ID), in.Data) {
		_ = to.Send(wire.Frame{Type: wire.TypePacket, Payload: frame})
	}
}

// sentBy says that an Ethernet frame has that source address.
func sentBy(frame []byte, mac string) bool {
	const at, end = 6, 12 // of the source address
	return len(frame) >= end && strings.EqualFold(net.HardwareAddr(frame[at:end]).String(), mac)
}

// trail is where packets of a VM that left still come in.
type trail struct {
	mu  sync.Mutex
	tap net.Conn // or nil
}

func (t *trail) begin(on net.Conn) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.tap = on
}

// end closes the tap if packets still come in by it; with nil, whichever it is.
func (t *trail) end(on net.Conn) error {
	t.mu.Lock()
	now := t.tap
	if now == nil || on != nil && on != now {
		t.mu.Unlock()
		return nil
	}
	t.tap = nil
	t.mu.Unlock()
	return now.Close()
}
