package sim

import (
	"encoding/binary"
	"time"

	"github.com/duet-ft/duet/ftlink/pair"
	link "github.com/duet-ft/duet/ftlink/session"
	"github.com/duet-ft/duet/ftlink/wire"
	"github.com/duet-ft/duet/hvd/driver"
)

// network is the two paths between the hosts, with the log stream on one of them,
// and the network of the clients.
type network struct {
	w      *World
	cut    [1 + pair.Management][2]bool // [path][sender]
	loss   [2]int                       // percent of heartbeats
	lag    time.Duration
	stream *stream
	newest [1 + pair.Management][2]uint64 // [path][sender]: sequence number of the newest heartbeat that came
	claims int                            // host that the switch sends the VM's packets to
	dialed bool                           // a connection is being made

	arrived pool[beat]
}

func (n *network) delay() time.Duration {
	if n.w.Link > 0 {
		return n.w.Link
	}
	d := n.w.between(100*time.Microsecond, time.Millisecond)
	if n.lag > 0 && n.w.chance(20) {
		d += n.w.between(0, n.lag)
	}
	return d
}

// send carries a heartbeat over a path.
func (n *network) send(p *process, path pair.Path, m *pair.Message) {
	if n.cut[path][p.host] || n.w.chance(n.loss[path-pair.Direct]) {
		return
	}
	b := n.arrived.get(n.initBeat)
	b.from, b.path, b.message = p.host, path, *m
	n.w.after(n.delay(), b.arrive)
}

// beat is a heartbeat on its way.
type beat struct {
	from    int
	path    pair.Path
	message pair.Message
	arrive  func()
}

func (n *network) initBeat(b *beat) {
	b.arrive = func() {
		if to := n.w.hosts[1-b.from]; to != nil && !n.cut[b.path][b.from] {
			n.note(b.from, b.path, b.message.Seq)
			to.hear(b.path, b.message)
		}
		n.arrived.put(b)
	}
}

// hear gives the driver a heartbeat.
func (p *process) hear(path pair.Path, m pair.Message) {
	if p.looping || !p.awake() || p.hangs > p.w.now {
		p.call(func(d *driver.Driver) { d.Hear(path, m) })
		return
	}
	p.looping = true // as call, and makes no function of most heartbeats
	p.driver.Hear(path, m)
	p.looping = false
	p.turn()
}

// note counts heartbeats that come out of order.
func (n *network) note(sender int, path pair.Path, seq uint64) {
	newest := &n.newest[path][sender]
	if seq < *newest && seq > 1 {
		n.w.count.Overtaken++
	}
	*newest = seq
}

// toGuest carries a client's packet to where the switch thinks the VM is.
func (n *network) toGuest(o op) {
	n.w.after(n.delay(), func() {
		if p := n.w.hosts[n.claims]; p != nil {
			p.do(func() { p.frame(o) })
		}
	})
}

// toClient carries a guest's packet; the switch learns from it.
func (n *network) toClient(p *process, o op) {
	n.claims = p.host
	n.w.after(n.delay(), func() { n.w.clients[o.client].reply(o) })
}

// better is the path that a stream should take whose path is now: the direct one, unless that is cut and the other one isn't.
func (n *network) better(now pair.Path) pair.Path {
	switch whole := [2]bool{}; {
	case n.cut[pair.Direct] == whole:
		return pair.Direct
	case n.cut[pair.Management] == whole:
		return pair.Management
	}
	return now
}

// stream is one connection for seeding and the log. Frames of one direction
// arrive in order; while the path is cut they wait.
type stream struct {
	n     *network
	via   pair.Path
	ends  [2]*process
	open  [2]bool // the end hasn't closed it, and knows nothing of the other having done so
	up    [2]bool // the end's link was told of it
	read  [2]bool // the end's link has taken a frame behind the end
	last  [2]time.Duration
	stuck [2][]func(to *process) // by sender, while the path is cut
}

// end is a host's end of a stream; driver.Stream.
type end struct {
	*stream
	host int
}

var _ driver.Stream = end{}

// Peer implements driver.Stream.
func (s end) Peer() wire.Hello {
	return wire.Hello{Host: string(rune('a' + 1 - s.host)), Incarnation: s.ends[1-s.host].incarnation}
}

// Send implements driver.Stream.
func (s end) Send(f wire.Frame) error {
	if !s.open[s.host] {
		return link.ErrLost
	}
	s.send(s.host, func(to *process) { to.take(f) })
	return nil
}

// SendLog implements driver.Stream. The log isn't packed, which would take most of a history's time.
func (s end) SendLog(lsn uint64, log []byte) error {
	if !s.open[s.host] {
		return link.ErrLost
	}
	payload := append(binary.LittleEndian.AppendUint64(make([]byte, 0, 8+len(log)), lsn), log...)
	f, cost := wire.Frame{Type: wire.TypeLog, Payload: payload}, s.ends[s.host].load.cost
	s.send(s.host, func(to *process) {
		if to.w.Speed > 0 {
			to.w.atIn(to.takes(cost), to, func() { s.deliver(to.host, func(to *process) { to.take(f) }) })
			return
		}
		to.take(f)
	})
	return nil
}

// SendAck implements driver.Stream.
func (s end) SendAck(received, verified uint64) error {
	return s.Send(wire.Frame{Type: wire.TypeAck, Payload: wire.AppendAck(make([]byte, 0, wire.HeaderSize+16), received, verified)[wire.HeaderSize:]})
}

// take gives a frame to the link.
func (p *process) take(f wire.Frame) {
	if p.w.bugs.ackAfterSeal && f.Type == wire.TypeLog && p.machine.Role() == pair.Claiming {
		if lsn, log, err := wire.ParseLog(f, nil); err == nil {
			_ = end{p.stream, p.host}.SendAck(lsn+uint64(len(log)), p.engine.replay.told)
		}
	}
	if p.w.bugs.dropsEarly && f.Type == wire.TypeLog && p.machine.Role() == pair.Yielding {
		return
	}
	p.link.Frame(f)
}

// Close implements driver.Stream.
func (s end) Close(string) { s.Abort(link.ErrClosed) }

// Abort implements driver.Stream.
func (s end) Abort(error) {
	p := s.ends[s.host]
	bugs, claims := &p.w.bugs, p.machine.Role() == pair.Claiming
	end := func() {
		s.reset(s.host)
		s.down(s.host, link.ErrClosed)
	}
	switch {
	case claims && bugs.ackAfterSeal:
		p.after(300*time.Millisecond, end)
	case !claims || !bugs.sealKeepsStream:
		end()
	}
}

// dial makes a new stream some time from now, if both hosts have a process and
// at least one of them has no stream.
func (n *network) dial() {
	if n.dialed {
		return
	}
	n.dialed = true
	n.w.after(n.w.between(5*time.Millisecond, 60*time.Millisecond), func() {
		n.dialed = false
		n.connect()
	})
}

func (n *network) connect() {
	a, b := n.w.hosts[0], n.w.hosts[1]
	if a == nil || b == nil || n.whole() {
		return
	}
	via := n.better(pair.Direct)
	if a.paused || b.paused || n.cut[via] != [2]bool{} {
		n.dial()
		return
	}
	if old := n.stream; old != nil && old.up != [2]bool{} { // a link knows one stream at a time
		for i := range old.ends {
			old.closed(i)
		}
		if (old.up[0] && old.ends[0].alive) || (old.up[1] && old.ends[1].alive) {
			n.dial()
			return
		}
	}
	s := &stream{n: n, ends: n.w.hosts, open: [2]bool{true, true}, via: via}
	n.stream = s
	for i, p := range s.ends {
		p.do(func() {
			if s.open[i] {
				p.stream, s.up[i] = s, true
				p.link.Up(end{s, i})
				p.link.Via(s.via)
			}
		})
	}
}

// whole says that the present stream serves the present processes.
func (n *network) whole() bool {
	s := n.stream
	return s != nil && s.open == [2]bool{true, true} && s.ends == n.w.hosts
}

// send has do run at the other end, in order.
func (s *stream) send(from int, do func(to *process)) {
	if !s.open[from] {
		return
	}
	at := max(s.last[from], s.n.w.now+s.n.delay())
	s.last[from] = at
	s.n.w.at(at, func() {
		if s.n.cut[s.via][from] || len(s.stuck[from]) > 0 {
			s.stuck[from] = append(s.stuck[from], do)
			return
		}
		s.deliver(1-from, do)
	})
}

// deliver has do run at an end, once that is awake.
func (s *stream) deliver(end int, do func(to *process)) {
	to := s.ends[end]
	if !to.awake() {
		to.do(func() { s.deliver(end, do) })
		return
	}
	switch {
	case !s.up[end]:
	case s.open[end]:
		do(to)
	case !s.read[end]: // the link was about to take it when the loop ended the stream
		s.read[end] = true
		do(to)
	}
}

// reroute looks, some time after a path broke or was repaired, whether the stream had
// better take the other one. The ends learn of it one after the other.
func (s *stream) reroute() {
	s.n.w.after(s.n.w.between(250*time.Millisecond, 700*time.Millisecond), func() {
		to := s.n.better(s.via)
		if to == s.via || s.open != [2]bool{true, true} {
			return
		}
		if s.ends[0].paused || s.ends[1].paused {
			s.reroute()
			return
		}
		s.via = to
		s.n.w.count.Detours++
		s.n.w.log("the stream goes over the %v path", to)
		for i, p := range s.ends {
			s.n.w.after(s.n.delay(), func() {
				p.do(func() {
					if s.open[i] && s.up[i] {
						p.link.Via(s.via)
					}
				})
			})
		}
		s.healed()
	})
}

// healed delivers what waited for the path.
func (s *stream) healed() {
	for from := range s.stuck {
		if s.n.cut[s.via][from] {
			continue
		}
		stuck := s.stuck[from]
		s.stuck[from] = nil
		for _, do := range stuck {
			s.deliver(1-from, do)
		}
	}
}

// reset closes the stream at one end; the other learns it in order with what
// was sent before.
func (s *stream) reset(from int) {
	if !s.open[from] {
		return
	}
	s.send(from, func(to *process) { s.closed(to.host) })
	s.open[from] = false
	s.n.dial()
}

// closed tells an end that the stream broke.
func (s *stream) closed(end int) {
	if !s.open[end] {
		return
	}
	s.open[end] = false
	s.n.dial()
	s.down(end, link.ErrLost)
}

// down tells an end's link that the stream is over, once what it reads now is through.
func (s *stream) down(end int, why error) {
	p := s.ends[end]
	p.after(s.n.w.between(0, 500*time.Microsecond), func() {
		if s.up[end] {
			s.up[end], p.stream = false, nil
			p.link.Down(why)
		}
	})
}

// cutPath breaks a path for what one host sends. A stream that is cut for long
// breaks at both ends.
func (n *network) cutPath(path pair.Path, sender int) {
	n.cut[path][sender] = true
	s := n.stream
	if s == nil {
		return
	}
	s.reroute()
	n.w.after(n.w.between(800*time.Millisecond, 1500*time.Millisecond), func() {
		if path == s.via && n.cut[path][sender] {
			for i := range s.ends {
				s.closed(i)
			}
		}
	})
}

func (n *network) healPath(path pair.Path, sender int) {
	n.cut[path][sender] = false
	if n.stream != nil {
		n.stream.healed()
		n.stream.reroute()
	}
}
