package vmproc

import (
	"context"
	"crypto/ed25519"
	"crypto/sha256"
	"fmt"
	"net"
	"net/http"
	"strings"
	"sync/atomic"
	"time"

	"github.com/duet-ft/duet/ftlink/pair"
	"github.com/duet-ft/duet/ftlink/session"
	"github.com/duet-ft/duet/ftlink/wire"
	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/driver"
	"github.com/duet-ft/duet/hvd/hostcfg"
	"github.com/duet-ft/duet/hvd/internal/rawio"
	"github.com/duet-ft/duet/hvd/vcpu"
	"github.com/duet-ft/duet/hvd/warden"
)

// peerLink is who the peer is, and the link to it. It is replaced as a whole when the host is paired anew.
type peerLink struct {
	cfg   *hostcfg.Peer // nil: the host has none
	with  session.Peer
	names *strings.Replacer // of both hosts, for their numbers in the protocol
	link  *session.Link
	conn  atomic.Pointer[session.Conn] // the stream, or nil: none, or one that can carry no log
	end   context.CancelFunc
	done  chan struct{} // closed when the link has ended
}

// peerOf is the host that this one is paired with. A host without a peer runs its VMs alone: its peer is one that never answers, with a key
// that nobody has.
func (p *Process) peerOf(c warden.Host) (session.Peer, error) {
	if c.Peer == nil {
		return p.nobody(), nil
	}
	key, err := c.Peer.PublicKey()
	return session.Peer{Name: c.Peer.Name, Key: key}, err
}

// nobody is the peer of a host that has none.
func (p *Process) nobody() session.Peer {
	seed := sha256.Sum256(append([]byte("no peer of "), p.host.Key...))
	return session.Peer{Name: "~none", Key: ed25519.NewKeyFromSeed(seed[:]).Public().(ed25519.PublicKey)}
}

// newPeerLink makes a link that doesn't run yet, and whose stream goes to end.
func (p *Process) newPeerLink(c warden.Host, end *driver.Link) (*peerLink, error) {
	t := &peerLink{cfg: c.Peer, done: make(chan struct{})}
	var err error
	if t.with, err = p.peerOf(c); err != nil {
		return nil, err
	}
	self, other := p.self().String(), hostID(t.with.Key).String()
	t.names = strings.NewReplacer(self, c.Name, other, t.with.Name)
	if c.Peer == nil {
		t.names = strings.NewReplacer(self, c.Name, "host "+other, "the other host")
	}
	silence := session.DefaultSilence
	if vcpu.Emulated() {
		silence = emulatedSilence
	}
	deputy, err := p.warden.Deputy(t.with.Key)
	if err != nil {
		return nil, err
	}
	t.link, err = session.New(session.Config{
		Self: session.Identity{Name: c.Name}, Deputy: deputy, HostSigner: p.warden, Sockets: p.warden, Peer: t.with,
		Slot: p.def.Slot, VM: p.def.UUID, Incarnation: p.incarnation,
		Direct:     session.PathConfig{Interface: c.Direct},
		Management: session.PathConfig{Interface: hostcfg.Bridge}, Silence: silence,
		Handler: &handler{p: p, t: t, end: end},
		IO:      func(c net.Conn) session.IO { return rawio.New(c) },
	})
	return t, err
}

// run runs the link until ctx ends or cut is called.
func (t *peerLink) run(ctx context.Context) {
	ctx, t.end = context.WithCancel(ctx)
	go func() {
		defer close(t.done)
		t.link.Run(ctx)
	}()
}

// name has an event say hosts by their names, since people read it.
func (t *peerLink) name(e pair.Event) pair.Event {
	e.What, e.Cause = t.names.Replace(e.What), t.names.Replace(e.Cause)
	for name, value := range e.Values.All() {
		e.Values = e.Values.With(name, t.names.Replace(value))
	}
	return e
}

// cut closes the link and waits until it has ended.
func (t *peerLink) cut() {
	t.end()
	<-t.done
}

// handler takes what the link brings. end belongs to the goroutine that reads the stream.
type handler struct {
	p   *Process
	t   *peerLink
	end *driver.Link
}

var _ session.Handler = (*handler)(nil)

// Up implements session.Handler.
func (h *handler) Up(c *session.Conn) {
	h.t.conn.Store(c)
	if !h.end.Up(c) {
		h.t.conn.Store(nil)
		return
	}
	h.p.router.linkUp(c)
}

// Via implements session.Handler.
func (h *handler) Via(_ *session.Conn, path session.Path) { h.end.Via(path) }

// Frame implements session.Handler.
func (h *handler) Frame(_ *session.Conn, f wire.Frame) {
	if !h.p.router.take(f) {
		h.end.Frame(f)
	}
}

// Down implements session.Handler.
func (h *handler) Down(_ *session.Conn, err error) {
	h.t.conn.Store(nil)
	h.p.router.linkDown()
	h.end.Down(err)
}

// Heartbeat implements session.Handler.
func (h *handler) Heartbeat(path session.Path, payload []byte) {
	m, err := pair.Decode(payload)
	if err != nil {
		h.p.say(err.Error())
		return
	}
	h.p.news.hear(time.Now())
	if m.Role.Live() {
		h.p.router.heard()
	}
	if len(h.p.calls) > cap(h.p.calls)/2 {
		return // the loop waits for something, and others need the room
	}
	h.p.call(func(d *driver.Driver) { d.Hear(path, m) })
}

// Trouble implements session.Handler. A host that has no peer has none.
func (h *handler) Trouble(err error) {
	if h.t.cfg != nil {
		h.p.say("link: " + err.Error())
	}
}

// meet gives a guest that runs here alone the peer that the host is paired with now.
func (p *Process) meet(d *driver.Driver) error {
	c, err := p.warden.Host()
	if err != nil {
		return err
	}
	old := p.peer.Load()
	with, err := p.peerOf(c)
	if err != nil {
		return err
	}
	if with.Name == old.with.Name && with.Key.Equal(old.with.Key) {
		return nil
	}
	fresh, err := p.newPeerLink(c, d.NewLink())
	if err != nil {
		return err
	}
	if err := d.Meet(hostID(with.Key)); err != nil {
		return fmt.Errorf("VM %s can't have another peer now: %w", p.def.Name, err)
	}
	p.say(fmt.Sprintf("link: the peer was host %s, and is host %s from now on", old.with.Name, with.Name))
	old.cut()
	p.peer.Store(fresh)
	fresh.run(p.life)
	return nil
}

// servePeer has the loop look who the host is paired with.
func (p *Process) servePeer(w http.ResponseWriter, r *http.Request) {
	done := make(chan error, 1)
	p.call(func(d *driver.Driver) { done <- p.meet(d) })
	select {
	case err := <-done:
		if err != nil {
			refuse(w, http.StatusConflict, api.ReasonPartnerKept, err.Error())
			return
		}
		api.WriteJSON(w, p.status())
	case <-r.Context().Done(): // it happens all the same
	}
}
