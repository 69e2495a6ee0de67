// Package link maintains the host-to-host session, which is separate from the VMs' sessions. It
// shows that the partner is alive and authentic, and carries each host's status and calls.
//
// # Place
//
// The daemon has one Link, over which all its parts call the partner. ftlink/wire has the messages.
// Package partner forwards operations as calls, and v020 has the calls of release 0.2.0.
//
// # Threads
//
// While a session is up, one goroutine sends this host's state every 2 s and its outages every 20
// s, and another sends its fitness. Each incoming call runs in a goroutine of its own.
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

	"golang.org/x/sync/semaphore"

	"github.com/duet-ft/duet/ftlink/session"
	"github.com/duet-ft/duet/ftlink/wire"
	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/daemon/internal/journal"
	"github.com/duet-ft/duet/hvd/hostcfg"
)

const (
	// silence is how long the direct link may be silent before the session changes paths.
	silence = 2 * time.Second
	// tellEvery is how often a host sends its state to its partner.
	tellEvery = 2 * time.Second
	// Every outagesEvery-th state is followed by the host's last maxOutages outages.
	outagesEvery = 10
	maxOutages   = 50
)

type Config struct {
	Self session.Identity
	// Settings returns the current settings: host.json plus the pairing data.
	Settings func() *hostcfg.Config
	// Dial runs the session until ctx ends. Outside of tests it is the function Dial.
	Dial   func(ctx context.Context, cfg session.Config) error
	Report *journal.Reporter
	Host   Host
}

// Host is this host, as its partner sees it.
type Host interface {
	// Self returns this host's current state.
	Self(ctx context.Context) api.Partner
	// OwnOutages returns the outages derived from this host's events.
	OwnOutages() []api.Outage
	// Learned is called with the partner's new state, before State returns it.
	Learned(now api.Partner)
}

// Link is the host-to-host session. Its methods may be called concurrently.
type Link struct {
	cfg    Config
	caller atomic.Pointer[caller] // nil without a session
	parts  []byte                 // the incoming body so far; only the handler uses it
	calls  map[string]served      // by name; fixed before Run
	relink chan struct{}          // signals that the partner has changed

	fitness        atomic.Pointer[wire.Fitness] // this host's
	fitnessChanged chan struct{}

	mu    sync.Mutex
	state State
}

// State is what a link knows of the partner.
type State struct {
	Session  string       // "ok", what is wrong, or empty without a partner
	Reason   api.Reason   // the code for what is wrong, or empty if there is none
	Since    *time.Time   // when the session last came up or went down
	Path     session.Path // the current path, or the last one
	Protocol int          // the partner's protocol version in the last session
	// Partner and Outages are the partner's last reports, or nil. They must not be modified.
	Partner *api.Partner
	Outages []api.Outage
	// Fitness is the partner's last report in this session, or zero. It arrived at FitnessAt.
	Fitness   wire.Fitness
	FitnessAt time.Time
}

// Up reports whether there is a session.
func (s State) Up() bool { return s.Session == "ok" }

// set changes Session and Reason, and Since if the session has come or gone.
func (s *State) set(state string, why api.Reason) {
	if s.Since == nil || s.Up() != (state == "ok") {
		now := time.Now().UTC()
		s.Since = &now
	}
	s.Session, s.Reason = state, why
	if state == "" {
		s.Since = nil
	}
}

// New returns a link that has no session until Run is called.
func New(cfg Config) *Link {
	l := &Link{cfg: cfg, calls: map[string]served{}, relink: make(chan struct{}, 1), fitnessChanged: make(chan struct{}, 1)}
	Serve(l, echo, func(context.Context, VM) (any, error) { return nil, nil })
	return l
}

// State returns a snapshot of the link's state.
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

// Fingerprint returns the key fingerprint of the partner's API, or "" without a partner.
func (l *Link) Fingerprint() string {
	if peer := l.cfg.Settings().Peer; peer != nil {
		return api.Fingerprint(Key(peer))
	}
	return ""
}

func (l *Link) change(do func(s *State)) {
	l.mu.Lock()
	defer l.mu.Unlock()
	do(&l.state)
}

// Relink restarts the session with the partner that the settings now name.
func (l *Link) Relink() {
	select {
	case l.relink <- struct{}{}:
	default:
	}
}

// Dial runs an ftlink/session until ctx ends.
func Dial(ctx context.Context, cfg session.Config) error {
	s, err := session.New(cfg)
	if err != nil {
		return err
	}
	s.Run(ctx)
	return nil
}

// Run maintains the session with the current partner until ctx ends. Before it ends a session, it
// lets the calls under way finish.
func (l *Link) Run(ctx context.Context) {
	for ctx.Err() == nil {
		peer := l.cfg.Settings().Peer
		l.change(func(s *State) { s.Partner, s.Outages, s.Protocol = nil, nil, 0 })
		life, end := context.WithCancel(context.WithoutCancel(ctx))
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
		if c := l.caller.Load(); c != nil {
			c.finish()
		}
		end()
		running.Wait()
	}
}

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

// reasonOf returns api.ReasonPartnerDown if err only means that the partner is unreachable.
func reasonOf(err error) api.Reason {
	var dial *net.OpError
	if errors.Is(err, session.ErrLost) || errors.Is(err, session.ErrNoSign) || errors.As(err, &dial) && dial.Op == "dial" {
		return api.ReasonPartnerDown
	}
	return ""
}

// set updates State.Session and State.Reason, and logs a new error.
func (l *Link) set(state string, why api.Reason) {
	l.change(func(s *State) { s.set(state, why) })
	if state != "" && state != "ok" {
		l.cfg.Report.LogChange("session", "session: "+state)
	}
}

// handler implements session.Handler. Only Trouble may be called concurrently with the others.
type handler struct {
	*Link
	peer string
	key  string             // the partner's fingerprint
	end  context.CancelFunc // stops the senders and pending calls; nil without a session
}

// Conn is what a Link uses of a session.Conn.
type Conn interface {
	Peer() wire.Hello
	Send(wire.Frame) error
	SendPages(pages []int, page func(int) []byte) error
	Flush() error
	Abort(error)
}

func (h *handler) Up(c *session.Conn) { h.Open(c) }

// Open begins a session on any connection, such as one in memory.
func (h *handler) Open(c Conn) {
	h.change(func(s *State) { s.Protocol = c.Peer().Version })
	if c.Peer().Role == wire.HostRole {
		var ctx context.Context
		ctx, h.end = context.WithCancel(context.Background())
		// Calls must work by the time that State shows the session.
		h.caller.Store(&caller{conn: c, ended: ctx.Done(), underWay: semaphore.NewWeighted(allCalls)})
		go h.tell(ctx, c)
		go h.tellFitness(ctx, c)
	}
	h.set("ok", "")
	h.cfg.Report.Emit(api.EventPartner, api.ReasonPartnerUp, "", "peer", h.peer, "key", h.key)
}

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

func (h *handler) Frame(c *session.Conn, f wire.Frame) {
	if err := h.hear(h.peer, f); err != nil {
		c.Abort(err)
	}
}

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

// Heartbeat implements session.Handler. It does nothing, as the stream shows liveness.
func (h *handler) Heartbeat(session.Path, []byte) {}

// Trouble implements session.Handler. If one path fails, the session may continue on the other.
func (h *handler) Trouble(err error) {
	line, why := api.OneLine(err.Error()), reasonOf(err)
	h.change(func(s *State) { // check and set under one lock, as the session may be coming up
		if !s.Up() {
			s.set(line, why)
		}
	})
	h.cfg.Report.LogChange("session", "session: "+line)
}
