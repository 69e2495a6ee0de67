package iscsi

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/duet-ft/duet/hvd/internal/pdu"
)

// Gate stands between the target and an initiator that isn't trusted, such as the process of a VM. It logs in for that initiator, so the
// initiator needs no password. It passes on only the commands that a [Grant] permits, and ends the connection at the first other one. Its methods
// may be called concurrently.
type Gate struct {
	cfg     Config
	refused func(error)

	entering sync.Mutex // one login at a time
	mu       sync.Mutex
	rights   rights
	open     *conduit // or nil
	number   uint64   // of the newest passage
}

// Blocks are a range of the logical unit.
type Blocks struct{ First, Count uint64 }

// Grant is what an initiator may do through a Gate. It may always ask about the unit and its reservations, sync, and register its own port.
type Grant struct {
	BlockSize int      // in bytes
	Own       []Blocks // it reads and writes these,
	Public    []Blocks // and reads these
	// Ports are those as which it may log in.
	Ports []Port
	// Rivals returns the other ports that it may preempt, given who is registered.
	Rivals func([]Registration) []Port
	// Ousts says whether it may end the session of a port that isn't one of Ports.
	Ousts func(Port) bool
}

// ErrNotGranted says that a Gate has refused something.
var ErrNotGranted = errors.New("not granted")

// NewGate makes a gate to the unit that cfg names; its Initiator and ISID aren't used. refused is told of each command that is refused.
func NewGate(cfg Config, g Grant, refused func(error)) (*Gate, error) {
	cfg.Initiator = g.Ports[0].Initiator
	cfg, err := cfg.complete()
	return &Gate{cfg: cfg, refused: refused, rights: rights{Grant: g, lun: encodeLUN(cfg.LUN)}}, err
}

// SetOwn replaces Grant.Own, also for the passage that is open.
func (g *Gate) SetOwn(own []Blocks) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.rights.Own = own
}

// at is the configuration for a login. It fails for a portal that isn't the unit's.
func (g *Gate) at(l Login) (Config, error) {
	cfg := g.cfg
	cfg.Initiator, cfg.ISID = l.Initiator, l.ISID
	if !slices.Contains(cfg.portals(), l.Portal) {
		return cfg, fmt.Errorf("portal %.60q: %w", l.Portal, ErrNotGranted)
	}
	return cfg, checkName("initiator", l.Initiator)
}

// own says that a login is for one of Grant.Ports.
func (g *Gate) own(l Login) bool {
	return slices.ContainsFunc(g.rights.Ports, func(p Port) bool { return p.Initiator == l.Initiator && p.ISID == l.ISID })
}

// Enter is the gate's half of Entrance.Enter. It relays between the target and inside, which it closes in the end. number names the passage for
// Path and Cut.
func (g *Gate) Enter(ctx context.Context, l Login, inside net.Conn) (t Terms, number uint64, err error) {
	defer func() {
		if err != nil {
			inside.Close()
		}
	}()
	cfg, err := g.at(l)
	if err != nil {
		return t, 0, err
	}
	if !g.own(l) {
		return t, 0, fmt.Errorf("a login as %s: %w", l.Initiator, ErrNotGranted)
	}
	g.entering.Lock()
	defer g.entering.Unlock()
	g.Close()
	st, err := connect(ctx, cfg, l.Portal, false)
	if err != nil {
		return t, 0, err
	}
	r := &conduit{gate: g, inside: inside, target: st, check: newInspector(&g.rights, st.p)}
	g.mu.Lock()
	g.open, g.number = r, g.number+1
	number = g.number
	g.mu.Unlock()
	r.both.Go(r.outward)
	r.both.Go(r.inward)
	return st.terms(), number, nil
}

// Replace implements Entrance.
func (g *Gate) Replace(ctx context.Context, l Login) (group int, err error) {
	cfg, err := g.at(l)
	if err != nil {
		return unknownGroup, err
	}
	if !g.own(l) && !g.rights.Ousts(Port{Initiator: l.Initiator, ISID: l.ISID}) {
		return unknownGroup, fmt.Errorf("to end the session of %s: %w", l.Initiator, ErrNotGranted)
	}
	return replace(ctx, cfg, l.Portal)
}

// Discover implements Entrance. It tells only of the gate's own target.
func (g *Gate) Discover(ctx context.Context, portal, initiator string) ([]Found, error) {
	cfg, err := g.at(Login{Portal: portal, Initiator: initiator, ISID: g.rights.Ports[0].ISID})
	if err != nil {
		return nil, err
	}
	list, err := discoverAt(ctx, cfg, portal)
	return slices.DeleteFunc(list, func(f Found) bool { return f.Target != cfg.Target }), err
}

// Reach implements Entrance.
func (g *Gate) Reach(ctx context.Context, portal string) error {
	cfg, err := g.at(Login{Portal: portal, Initiator: g.cfg.Initiator})
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, cfg.Timeout)
	defer cancel()
	return cfg.reach(ctx, portal)
}

// passage is the one with that number, or nil if another one has followed.
func (g *Gate) passage(number uint64) *conduit {
	g.mu.Lock()
	defer g.mu.Unlock()
	if number != g.number {
		return nil
	}
	return g.open
}

// Path is the gate's half of Passage.Path.
func (g *Gate) Path(number uint64) (Path, error) {
	r := g.passage(number)
	if r == nil {
		return Path{}, net.ErrClosed
	}
	p := newPath(r.target.nc)
	if p.state == nil {
		return Path{}, errors.ErrUnsupported
	}
	s, err := p.state()
	return Path{s.waits, s.acked}, err
}

// Cut is the gate's half of Passage.Cut.
func (g *Gate) Cut(number uint64) {
	if r := g.passage(number); r != nil {
		r.cut()
		r.both.Wait()
	}
}

// Close ends the passage, if there is one.
func (g *Gate) Close() {
	g.mu.Lock()
	number := g.number
	g.mu.Unlock()
	g.Cut(number)
}

// Target is the address to which the newest passage went; the zero Addr without one.
func (g *Gate) Target() netip.Addr {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.open == nil {
		return netip.Addr{}
	}
	a, _ := g.open.target.nc.RemoteAddr().(*net.TCPAddr)
	return a.AddrPort().Addr().Unmap()
}

// conduit carries the bytes of one passage.
type conduit struct {
	gate   *Gate
	inside net.Conn
	target *stream
	check  *inspector // the gate's lock guards it
	both   sync.WaitGroup
}

// cut ends both connections. Unless the initiator has logged out, the kernel drops what it hasn't sent: else writes land when the network is back.
func (r *conduit) cut() {
	r.gate.mu.Lock()
	polite := r.check.loggedOut
	r.gate.mu.Unlock()
	if l, ok := r.target.nc.(interface{ SetLinger(seconds int) error }); ok && !polite {
		_ = l.SetLinger(0) // it fails for a connection that is closed
	}
	r.target.nc.Close()
	r.inside.Close()
}

func (r *conduit) outward() {
	defer r.cut()
	err := r.carry(pdu.SinkOf(r.target.nc), pdu.SourceOf(r.inside), nil, func(b []byte) (int, error) { return r.check.outward(b, time.Now()) })
	if errors.Is(err, ErrNotGranted) {
		r.gate.refused(err)
	}
}

func (r *conduit) inward() {
	defer r.cut()
	kept, from := r.target.br.Rest()
	_ = r.carry(pdu.SinkOf(r.inside), from, kept, r.check.inward) // the initiator sees the end, and logs in again
}

// conduitSize is how many bytes a conduit reads at once. The largest PDU that is inspected whole is a list of registrations.
const conduitSize = 128 << 10

// carry copies a stream that begins with read, as far as pass lets it: pass says how many bytes at the beginning of its argument may go on.
func (r *conduit) carry(to pdu.Sink, from pdu.Source, read []byte, pass func([]byte) (int, error)) error {
	buf := make([]byte, conduitSize)
	for held := copy(buf, read); ; {
		r.gate.mu.Lock()
		n, refusal := pass(buf[:held])
		r.gate.mu.Unlock()
		if n > 0 {
			if err := to.Write(buf[:n], nil, nil); err != nil {
				return err
			}
		}
		if refusal != nil {
			return refusal
		}
		if held = copy(buf, buf[n:held]); held == len(buf) {
			return io.ErrShortBuffer
		}
		n, err := from.Read(buf[held:], nil)
		if err != nil {
			return err
		}
		held += n
	}
}
