package driver

import (
	"errors"
	"fmt"
	"slices"

	"github.com/duet-ft/duet/ftlink/pair"
	"github.com/duet-ft/duet/ftlink/session"
	"github.com/duet-ft/duet/ftlink/wire"
)

// Link is a copy's end of the link to its peer. It belongs to the goroutine that reads from the link, and tells the loop what the
// protocol has to know. Up, frames and Down come in this order for each stream.
type Link struct {
	loop    Loop
	inbound Inbound
	status  *Published
	level   pair.Level
	trouble func(error)
	say     func(line string)
	reports *reports

	unfit   uint64 // incarnation of a process with which no state transfer can succeed; 0: none is known
	now     *channel
	arrival *arrival // on it, or nil
}

// arrival is a state transfer that arrives.
type arrival struct {
	seed    pair.Seed
	machine Arrival
	state   []byte
}

// NewLink returns the end of another link.
func (d *Driver) NewLink() *Link {
	c := &d.cfg
	return &Link{loop: c.Loop, inbound: c.Host, status: c.Status, level: c.Level, trouble: c.Trouble, say: c.Say, reports: d.reports}
}

// Up takes a new stream, and says whether it is of use. A stream to a process that can't follow this copy, or be followed by it, isn't:
// the protocol doesn't learn of it.
func (l *Link) Up(s Stream) bool {
	c := &channel{stream: s}
	l.now = c
	who := s.Peer().Incarnation
	if who == l.unfit {
		return false
	}
	l.loop(func(d *Driver) {
		d.channel = c
		d.Step(pair.LinkUp{Incarnation: who})
	})
	return true
}

// Via takes which path the stream goes over from now on.
func (l *Link) Via(p pair.Path) { l.loop.tell(pair.LinkVia{Path: p}) }

// Down takes the end of the stream, and why it came. A state transfer that was under way is over: a receiver drops here what it has, and
// the protocol gives the seeding up on either host.
func (l *Link) Down(err error) {
	c := l.now
	l.now = nil
	l.drop()
	if t := c.sends(); errors.Is(err, session.ErrBye) && t != nil && !t.taken.Load() { // the peer is Unfit
		l.unfit = c.stream.Peer().Incarnation
		l.trouble(fmt.Errorf("state transfer: %w", err))
	} else if !errors.Is(err, session.ErrClosed) {
		l.say(fmt.Sprintf("link: %v", err))
	}
	l.loop(func(d *Driver) {
		if d.channel == c {
			d.channel = nil
		}
		d.Step(pair.LinkDown{})
	})
}

// drop gives up what arrives.
func (l *Link) drop() {
	if a := l.arrival; a != nil {
		l.arrival = nil
		a.machine.Drop()
	}
}

// Frame takes a frame of the stream.
func (l *Link) Frame(f wire.Frame) {
	err := l.frame(f)
	if err == nil {
		return
	}
	if no := Unfit(""); errors.As(err, &no) {
		l.unfit = l.now.stream.Peer().Incarnation
		l.now.stream.Close(string(no))
		return
	}
	l.say("link: " + err.Error())
	l.now.stream.Abort(err)
}

func (l *Link) frame(f wire.Frame) error {
	switch f.Type {
	case wire.TypeAck, wire.TypeControl, wire.TypeHave, wire.TypeWant:
		return l.toPrimary(l.now.sends(), f)
	case wire.TypeLog:
		lsn, log, err := wire.ParseLog(f, nil)
		if err != nil {
			return err
		}
		if l.arrival != nil {
			return fmt.Errorf("%w: log before the state is complete", wire.ErrFrame)
		}
		return l.now.log(lsn, log)
	case wire.TypeBlocks:
		return l.blocks(f.Payload)
	case wire.TypePacket:
		l.inbound.Packet(f.Payload)
		return nil
	}
	return l.transfer(f)
}

// toPrimary takes what a secondary sends. t is nil once the protocol has ended the transfer and its log: an acknowledgement that comes
// after that changes nothing.
func (l *Link) toPrimary(t *Transfer, f wire.Frame) error {
	switch f.Type {
	case wire.TypeAck:
		received, verified, err := wire.ParseAck(f)
		if err != nil || t == nil {
			return err
		}
		return t.acknowledged(received, verified)
	case wire.TypeControl:
		c, err := wire.ParseControl(f)
		if err != nil {
			return err
		}
		if c.Points != nil && t != nil {
			t.points.Store(*c.Points)
		}
		if c.Answers != nil && t != nil {
			t.answers.Store(*c.Answers)
		}
		if c.Resizes != nil && t != nil {
			t.resizes.Store(*c.Resizes)
		}
		if c.Checkpoints != nil && t != nil {
			t.reader.Store(c.Checkpoints)
		}
		if c.Recalled != nil && t != nil {
			if p, ok := t.leader.(Promiser); ok {
				p.Recalled(*c.Recalled)
			}
		}
		if c.Divergence != nil {
			l.inbound.Diverged(l.now.stream, *c.Divergence)
		}
	case wire.TypeHave:
		switch {
		case t == nil:
			return nil
		case t.have == nil:
			return fmt.Errorf("%w: pages that nobody asked for", wire.ErrFrame)
		}
		whole, err := t.have.take(f.Payload)
		if whole {
			l.loop(func(d *Driver) { d.sendState(t) })
		}
		return err
	case wire.TypeWant:
		return giveBlocks(t, f.Payload)
	}
	return nil
}

// giveBlocks answers a secondary that can't read what the log refers to.
func giveBlocks(t *Transfer, payload []byte) error {
	disk, id, err := wire.ParseWant(payload)
	if err != nil || t == nil {
		return err
	}
	data, ok := t.leader.Referred(disk, id)
	if !ok {
		return fmt.Errorf("%w: it wants what request %d of disk %d has read, which it holds", wire.ErrFrame, id, disk)
	}
	return t.stream.Send(wire.Frame{Type: wire.TypeBlocks, Payload: wire.AppendBlocks(nil, disk, id, data)})
}

// blocks takes the primary's answer to Follower.Want.
func (l *Link) blocks(payload []byte) error {
	disk, id, data, err := wire.ParseBlocks(payload)
	if err != nil {
		return err
	}
	if l.arrival != nil {
		return fmt.Errorf("%w: disk data before the state is complete", wire.ErrFrame)
	}
	f := l.now.follower()
	if f == nil || f.sealed.Load() {
		return nil
	}
	return f.replica.Give(disk, id, slices.Clone(data))
}

// transfer takes a part of the peer's state.
func (l *Link) transfer(f wire.Frame) error {
	if f.Type == wire.TypeSeedBegin {
		return l.begin(f)
	}
	a := l.arrival
	if a == nil {
		return nil // it belongs to a transfer that was given up here
	}
	switch f.Type {
	case wire.TypePages:
		return wire.DecodePages(f.Payload, a.machine.Page)
	case wire.TypeState:
		if len(a.state)+len(f.Payload) > wire.MaxState {
			return fmt.Errorf("%w: more than %d bytes of state", wire.ErrFrame, wire.MaxState)
		}
		a.state = append(a.state, f.Payload...)
	case wire.TypeSeedEnd:
		return l.complete(a)
	}
	return nil
}

// begin makes a machine for what arrives, if this host can follow the other one.
func (l *Link) begin(f wire.Frame) error {
	b, err := wire.ParseSeedBegin(f)
	if err != nil {
		return err
	}
	if role := l.status.Get().Role; role.Live() {
		return fmt.Errorf("%w: a state for a copy that is live (%v)", wire.ErrFrame, role)
	}
	l.drop()
	m, err := l.inbound.Receive(b, l.now.stream)
	if err != nil {
		return err
	}
	l.arrival = &arrival{seed: b.Seed, machine: m}
	l.loop.tell(pair.SeedBegin{Seed: b.Seed})
	return nil
}

// complete restores the machine and hands it to the loop. What comes next on the stream is its log.
func (l *Link) complete(a *arrival) error {
	l.arrival = nil
	c := l.now
	f := &Follower{seed: a.seed, level: l.level, stream: c.stream, reports: l.reports}
	r, err := a.machine.Restore(a.state, f)
	if err != nil {
		l.loop.tell(pair.Faulted{Fault: pair.SeedFailed})
		return err
	}
	f.replica = r
	if err := c.follow(f); err != nil {
		r.Halt()
		return err
	}
	l.loop(func(d *Driver) { d.arrived(c, a.seed, r) })
	return nil
}

// arrived takes a guest whose state is whole, if the protocol still waits for it.
func (d *Driver) arrived(c *channel, seed pair.Seed, r Replica) {
	if d.Role() != pair.Receiving || d.cfg.Machine.CurrentSeed() != seed || !d.change(following, r, nil) {
		r.Halt()
		return
	}
	d.cfg.Trouble(nil)
	d.carrier = c
	d.replay(r)
	d.Step(pair.Seeded{Seed: seed})
}

// replay has a replica execute its log.
func (d *Driver) replay(r Replica) {
	loop := d.cfg.Loop
	r.Replay(func(err error) {
		loop(func(d *Driver) {
			if d.guest.replica == r && !ownEnd(err) { // that is for the primary to report
				d.ended(err)
			}
		})
	})
}
