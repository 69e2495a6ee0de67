package mirror

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/duet-ft/duet/ftlink/session"
	"github.com/duet-ft/duet/ftlink/wire"
	"github.com/duet-ft/duet/hvd/internal/mirror/core"
)

// The kinds of Mirror frame beside core's.
const (
	kindReport  = 0x80 + iota // a report, in JSON
	kindServing               // one byte: whether the sender's target takes connections
	kindScrub                 // asks the leader for a scrub
	kindOpen                  // these four are a tunnel's, and begin with its number: see tunnel.go
	kindData
	kindCredit
	kindClose
	kindPeek   // a peek, in JSON; release 0.3.0 skips it, and those that follow
	kindPeeked // its answer
	kindRepair // asks the leader to rewrite a core.Extent, in JSON
	kindSurvey // asks the partner to read its disk's size again
	kindHeld   // a tunnel's; it only follows a core.DurableWrite, which release 0.3.0 never gets
)

var errHungUp = errors.New("this host's disk has left the mirror")

// frameConn is what a stream needs of a session.Conn.
type frameConn interface {
	SendMirror(head, data []byte) error
	Abort(error)
	Path() session.Path
}

// stream is one connection to the partner's process.
type stream struct {
	conn    frameConn
	tunnels tunnels

	// These are guarded by process.mu.
	state    *core.Message // the partner's latest
	report   report
	serving  bool
	told     []byte                     // this host's latest report
	peeks    map[uint64]chan []diskCopy // that wait for their answers
	lastPeek uint64
}

func (s *stream) send(head, data []byte) {
	_ = s.conn.SendMirror(head, data) // it fails when the stream has ended, and Down follows
}

func (s *stream) sendJSON(kind byte, v any) {
	b, _ := json.Marshal(v) // nothing in the link's types can fail
	s.send([]byte{kind}, b)
}

func (p *process) sessionConfig() session.Config {
	cfg := p.Session
	cfg.Slot, cfg.VM, cfg.Handler = session.MirrorSlot, p.Volume.String(), &handler{process: p}
	cfg.Silence = max(session.DefaultSilence, time.Duration(p.SuspectAfter)*p.Heartbeat)
	return cfg
}

// handler is the session.Handler.
type handler struct {
	*process
	current *stream // from Up to Down; process.stream forgets it as soon as it is given up
}

// Up implements session.Handler.
func (h *handler) Up(c *session.Conn) { h.up(c) }

func (h *handler) up(c frameConn) {
	s := &stream{conn: c, peeks: map[uint64]chan []diskCopy{}}
	s.tunnels.init(s.send, h.self < h.partner)
	h.current = s
	h.stamp(&h.heard)
	h.do(func(n *core.Node) {
		h.stream.Store(s)
		if n != nil {
			n.Connected()
		}
		h.tellServing()
		h.wake()
	})
}

// Down implements session.Handler.
func (h *handler) Down(_ *session.Conn, err error) {
	h.do(func(*core.Node) {
		if h.stream.Load() == h.current {
			h.disconnect(err)
		}
	})
}

// hangUp gives up the stream, if there is one. p.mu is held.
func (p *process) hangUp(why error) {
	if s := p.stream.Swap(nil); s != nil {
		p.say(fmt.Sprintf("no link to host %s: %v", p.partner, why))
		if why == errHungUp {
			p.hungUp = time.Now()
		}
		s.conn.Abort(why)
		s.tunnels.closeAll()
		p.wake()
	}
}

// disconnect is hangUp, and tells the node.
func (p *process) disconnect(why error) {
	p.hangUp(why)
	if n := p.node(); n != nil {
		n.Disconnected()
	}
}

// Frame implements session.Handler. It never waits for a disk or an initiator.
func (h *handler) Frame(_ *session.Conn, f wire.Frame) {
	var err error
	switch s, b := h.current, f.Payload; {
	case f.Type != wire.TypeMirror || len(b) == 0:
		err = fmt.Errorf("%w: %v", wire.ErrFrame, f.Type)
	case b[0] < kindReport:
		err = h.receive(s, b)
	case b[0] >= kindOpen && b[0] <= kindClose, b[0] == kindHeld:
		err = s.tunnels.receive(b, h.serveTunnel)
	default:
		h.do(func(*core.Node) { err = h.hear(s, b[0], b[1:]) })
	}
	if err != nil {
		h.current.conn.Abort(err)
	}
}

// receive gives the node a message. The copy of its data is mostly aligned as the disk needs it.
func (p *process) receive(s *stream, b []byte) error {
	m, err := core.ParseMessage(b)
	if err != nil {
		return err
	}
	m.Data = bytes.Clone(m.Data)
	p.do(func(n *core.Node) {
		if m.IsState() {
			s.state = &m
			p.noteMeeting(s)
		}
		switch {
		case p.stream.Load() != s:
		case n != nil:
			p.deliver(n, m)
		case !m.IsState():
			p.hangUp(errHungUp)
		}
	})
	return nil
}

// deliver is Node.Receive, after what the node must know first. p.mu is held.
func (p *process) deliver(n *core.Node, m core.Message) {
	if m.IsState() && m.Header.Volume == p.Volume && core.StoreOffset+m.Header.Size > p.survey.Bytes && !n.View().Faulty {
		p.noteFault("the volume has grown beyond its size")
		n.Fail()
	}
	n.Dispute(p.saved.Dispute.Extents)
	n.Receive(m)
}

func (p *process) hear(s *stream, kind byte, b []byte) error {
	defer p.wake()
	switch kind {
	case kindReport:
		var r report
		if err := json.Unmarshal(b, &r); err != nil {
			return err
		}
		s.report = r
		p.noteMeeting(s)
		p.noteScrubs(r)
	case kindServing:
		s.serving = bytes.Equal(b, []byte{1})
	case kindScrub:
		p.wantScrub()
	case kindPeek:
		return p.hearPeek(s, b)
	case kindPeeked:
		return s.hearPeeked(b)
	case kindRepair:
		var e core.Extent
		if err := json.Unmarshal(b, &e); err != nil {
			return err
		}
		if n := p.node(); n != nil && e.Off >= 0 && e.Off <= core.MaxSize && e.Len <= core.MaxSize {
			n.Repair(e)
		}
	case kindSurvey:
		select {
		case p.surveyWanted <- struct{}{}:
		default:
		}
	}
	return nil
}

// noteMeeting ends the wait for the partner once the node has its state, which may prove this
// host's disk stale. A stale partner announces none. p.mu is held.
func (p *process) noteMeeting(s *stream) {
	p.met = p.met || s.report.Header != nil && (s.state != nil || s.report.Disk.Stale)
}

// Release implements core.Env.
func (d *disk) Release(upTo uint64) {
	if s := d.p.stream.Load(); s != nil {
		s.tunnels.release(upTo)
	}
}

// Via implements session.Handler.
func (*handler) Via(*session.Conn, session.Path) {}

// Trouble implements session.Handler.
func (h *handler) Trouble(err error) { h.say("link: " + err.Error()) }

// Heartbeat implements session.Handler.
func (h *handler) Heartbeat(_ session.Path, payload []byte) {
	h.stamp(&h.heard)
	if len(payload) > 0 && payload[0] != 0 {
		h.stamp(&h.partnerLagged)
	}
	if l, ok := parseLoad(payload[min(1, len(payload)):]); ok {
		h.partnerLoad.Store(&l)
	} else {
		h.partnerLoad.Store(nil)
	}
}

func (p *process) stamp(t *atomic.Int64) { t.Store(int64(time.Since(p.started))) }

func (p *process) since(t *atomic.Int64) time.Duration {
	return time.Since(p.started) - time.Duration(t.Load())
}

// beat sends heartbeats, and watches the partner's silence.
func (p *process) beat(ctx context.Context, link *session.Link) {
	var sent time.Duration // the number of the tick
	for last := time.Now(); sleep(ctx, p.untilBeat()); last = time.Now() {
		if time.Since(last) > p.Heartbeat*5/2 { // what has come in meanwhile may be unread
			p.stamp(&p.awake)
		}
		if tick := time.Since(p.started) / p.Heartbeat; tick != sent {
			sent = tick
			_ = link.SendHeartbeat(*p.pulse.Load()) // only its size could be wrong
		}
		if s := p.stream.Load(); s != nil && p.suspects(s) {
			p.do(func(*core.Node) {
				if p.stream.Load() == s {
					p.disconnect(errors.New("it is silent"))
				}
			})
		}
	}
}

// untilBeat returns the time until the next heartbeat is due, or until the partner could be
// suspected. From then on that is checked twice for each heartbeat.
func (p *process) untilBeat() time.Duration {
	pause := p.untilTick()
	if p.stream.Load() == nil {
		return pause
	}
	if left := time.Duration(p.SuspectAfter)*p.Heartbeat - p.since(&p.heard); left > 0 {
		return min(pause, left)
	}
	return min(pause, p.Heartbeat/2)
}

// suspects applies the limits of ftlink/pair, so that the volume is back when a VM needs it.
func (p *process) suspects(s *stream) bool {
	silence, short := p.since(&p.heard), time.Duration(p.SuspectAfter)*p.Heartbeat
	switch {
	case min(silence, p.since(&p.awake)) <= short:
		return false
	case silence > p.Stall+2*p.Heartbeat:
		return true
	}
	return p.Unplugged != nil && s.conn.Path() == session.Direct && p.Unplugged()
}
