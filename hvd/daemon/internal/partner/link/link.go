// Package link keeps the hosts' own session, beside those of their VMs: it says that the partner is there and is the right one. Each host tells the
// other how it is, and may have it do things.
//
// # Place
//
// The daemon has one Link, over which all its parts call the partner. ftlink/wire has the messages.
// Package partner forwards operations as calls, and v020 has the calls of release 0.2.0.
//
// # Threads
//
//	Run: for each partner a session --> Up --> tell: how this host is, each 2 s; its outages, each 20 s; its fitness
//	                                --> Frame: state and outages are kept; an outcome is handed over; a call is answered aside
//	                                --> Down
package link

import (
	"cmp"
	"context"
	"crypto/ed25519"
	"errors"
	"fmt"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/duet-ft/duet/ftlink/session"
	"github.com/duet-ft/duet/ftlink/wire"
	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/daemon/internal/journal"
	"github.com/duet-ft/duet/hvd/hostcfg"
)

const (
	// silence is for how long the direct link may be silent until the session leaves it. Nobody waits for it.
	silence = 2 * time.Second
	// tellEvery is how often a host tells its partner how it is.
	tellEvery = 2 * time.Second
	// outagesEvery is with which of those it tells its outages, and maxOutages how many, the last ones.
	outagesEvery = 10
	maxOutages   = 50
)

// Config is what a Link needs.
type Config struct {
	Self session.Identity
	// Settings are host.json's with what pairing added, as of now.
	Settings func() *hostcfg.Config
	// Dial runs the session until ctx ends; the function Dial.
	Dial   func(ctx context.Context, cfg session.Config) error
	Report *journal.Reporter
	Host   Host
}

// Host is this host, as its partner sees it.
type Host interface {
	// Self is how this host is.
	Self(ctx context.Context) api.Partner
	// OwnOutages are those that this host's events show.
	OwnOutages() []api.Outage
	// Learned is told how the partner is, before State shows that.
	Learned(now api.Partner)
}

// Link is the hosts' own session. Its methods may be called concurrently.
type Link struct {
	cfg    Config
	caller atomic.Pointer[caller] // nil without a session
	parts  []byte                 // of the body that is arriving; the handler's
	calls  map[string]served      // by name; fixed before Run
	relink chan struct{}          // the partner is another

	fitness        atomic.Pointer[wire.Fitness] // this host's
	fitnessChanged chan struct{}

	mu    sync.Mutex
	state State
}

// State is what a link knows of the partner.
type State struct {
	Session  string       // "ok", what is wrong, or empty without a partner
	Reason   api.Reason   // what is wrong, for programs; empty: only Session tells
	Since    *time.Time   // when that began
	Path     session.Path // that the session takes, or took last
	Protocol int          // the partner's version of the link, as of the last session
	// Partner is what the partner told last, and Outages those of the VMs that it ran. Nil: it hasn't told yet. Nobody changes them.
	Partner *api.Partner
	Outages []api.Outage
	// Fitness is the partner's last report in this session, which came at FitnessAt; else zero.
	Fitness   wire.Fitness
	FitnessAt time.Time
}

// Up says that there is a session.
func (s State) Up() bool { return s.Session == "ok" }

// set changes Session and Reason, and Since if the session has come or gone.
func (s *State) set(state string, why api.Reason) {
	if s.Since == nil || s.Up() != (state == "ok") {
		now := time.Now().UTC()
		s.Since = &now
	}
	if s.Session, s.Reason = state, why; state == "" {
		s.Since = nil
	}
}

// New makes a link without a session: Run makes it.
func New(cfg Config) *Link {
	l := &Link{cfg: cfg, calls: map[string]served{}, relink: make(chan struct{}, 1), fitnessChanged: make(chan struct{}, 1)}
	Serve(l, echo, func(context.Context, VM) (any, error) { return nil, nil })
	return l
}

// State returns what is known now.
func (l *Link) State() State {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.state
}

// Partner is the partner's name, or empty.
func (l *Link) Partner() string {
	if peer := l.cfg.Settings().Peer; peer != nil {
		return peer.Name
	}
	return ""
}

// PartnerKey returns the partner's key in hexadecimal, or "" without a partner.
func (l *Link) PartnerKey() string { return cmp.Or(l.cfg.Settings().Peer, &hostcfg.Peer{}).Key }

// Fingerprint returns the one that a client of the partner's API pins, or "" without a partner.
func (l *Link) Fingerprint() string {
	if peer := l.cfg.Settings().Peer; peer != nil {
		return api.Fingerprint(Key(peer))
	}
	return ""
}

// change changes the state.
func (l *Link) change(do func(s *State)) {
	l.mu.Lock()
	defer l.mu.Unlock()
	do(&l.state)
}

// Relink begins anew, with whoever is the partner now.
func (l *Link) Relink() {
	select {
	case l.relink <- struct{}{}:
	default:
	}
}

// Dial runs a session by ftlink/session.
func Dial(ctx context.Context, cfg session.Config) error {
	s, err := session.New(cfg)
	if err != nil {
		return err
	}
	s.Run(ctx)
	return nil
}

// Run keeps the session to whoever is the partner, until ctx ends.
func (l *Link) Run(ctx context.Context) {
	for ctx.Err() == nil {
		peer := l.cfg.Settings().Peer
		l.change(func(s *State) { s.Partner, s.Outages, s.Protocol = nil, nil, 0 }) // by another partner
		life, end := context.WithCancel(ctx)
		var running sync.WaitGroup
		if peer == nil {
			l.set("", "")
		} else {
			l.set(fmt.Sprintf("no session yet to host %s", peer.Name), api.ReasonPartnerDown)
			running.Go(func() {
				if err := l.cfg.Dial(life, l.sessionWith(peer)); err != nil {
					l.set(api.OneLine(err.Error()), reasonOf(err))
				}
			})
		}
		select {
		case <-ctx.Done():
		case <-l.relink:
		}
		end()
		running.Wait()
	}
}

// Key is a partner's public key.
func Key(peer *hostcfg.Peer) ed25519.PublicKey {
	key, err := peer.PublicKey()
	if err != nil {
		panic(err) // hostcfg has checked it
	}
	return key
}

func (l *Link) sessionWith(peer *hostcfg.Peer) session.Config {
	key := Key(peer)
	return session.Config{
		Self: l.cfg.Self, Peer: session.Peer{Name: peer.Name, Key: key},
		Slot: session.HostSlot, VM: wire.HostsVM, Role: func() string { return wire.HostRole }, Silence: silence,
		Direct:     session.PathConfig{Interface: cmp.Or(l.cfg.Settings().Direct, hostcfg.UsualDirect)},
		Management: session.PathConfig{Interface: hostcfg.Bridge},
		Handler:    &handler{Link: l, peer: peer.Name, key: session.Fingerprint(key)},
	}
}

// reasonOf is the reason code of a session's error. The error may say no more than that nothing comes from the partner.
func reasonOf(err error) api.Reason {
	var dial *net.OpError
	if errors.Is(err, session.ErrLost) || errors.Is(err, session.ErrNoSign) || errors.As(err, &dial) && dial.Op == "dial" {
		return api.ReasonPartnerDown
	}
	return ""
}

// set notes how the session is: State.Session and Reason.
func (l *Link) set(state string, why api.Reason) {
	l.change(func(s *State) { s.set(state, why) })
	if state != "" && state != "ok" {
		l.cfg.Report.LogChange("session", "session: "+state)
	}
}

// handler is a session with one partner. Trouble may be called at any time; Up, Via, Frame and Down come one after the other.
type handler struct {
	*Link
	peer string
	key  string             // its fingerprint
	end  context.CancelFunc // ends telling and calls; nil without a session
}

// Conn is what a Link uses of a session.Conn.
type Conn interface {
	Peer() wire.Hello
	Send(wire.Frame) error
	SendPages(pages []int, page func(int) []byte) error
	Flush() error
	Abort(error)
}

// Up implements session.Handler.
func (h *handler) Up(c *session.Conn) { h.Open(c) }

// Open begins a session on any connection, such as one in memory.
func (h *handler) Open(c Conn) {
	h.change(func(s *State) { s.Protocol = c.Peer().Version })
	if c.Peer().Role == wire.HostRole {
		var ctx context.Context
		ctx, h.end = context.WithCancel(context.Background())
		h.caller.Store(&caller{conn: c, ended: ctx.Done()}) // first, so that a host which shows the session can call
		go h.tell(ctx, c)
		go h.tellFitness(ctx, c)
	}
	h.set("ok", "")
	h.cfg.Report.Emit(api.EventPartner, api.ReasonPartnerUp, "", "peer", h.peer, "key", h.key)
}

// Via implements session.Handler.
func (h *handler) Via(_ *session.Conn, p session.Path) {
	before := h.State().Path
	h.change(func(s *State) { s.Path = p })
	switch {
	case p == session.Management:
		h.cfg.Report.Emit(api.EventLink, api.ReasonCableDown, "", "peer", h.peer)
	case before == session.Management:
		h.cfg.Report.Emit(api.EventLink, api.ReasonCableUp, "", "peer", h.peer)
	}
}

// Frame implements session.Handler.
func (h *handler) Frame(c *session.Conn, f wire.Frame) {
	if err := h.hear(h.peer, f); err != nil {
		c.Abort(err)
	}
}

// Down implements session.Handler.
func (h *handler) Down(_ *session.Conn, err error) {
	h.change(func(s *State) { s.Fitness, s.FitnessAt = wire.Fitness{}, time.Time{} })
	if h.end != nil {
		h.caller.Store(nil)
		h.end()
		h.end, h.parts = nil, nil
	}
	if errors.Is(err, session.ErrClosed) {
		return
	}
	h.set(api.OneLine(err.Error()), reasonOf(err))
	h.cfg.Report.Emit(api.EventPartner, api.ReasonPartnerDown, "", "peer", h.peer, "error", err)
}

// Heartbeat implements session.Handler: liveness is the stream's.
func (h *handler) Heartbeat(session.Path, []byte) {}

// Trouble implements session.Handler. With one path in trouble the session may go on over the other.
func (h *handler) Trouble(err error) {
	line, why := api.OneLine(err.Error()), reasonOf(err)
	h.change(func(s *State) { // in one step, as the session may come up just now
		if !s.Up() {
			s.set(line, why)
		}
	})
	h.cfg.Report.LogChange("session", "session: "+line)
}
