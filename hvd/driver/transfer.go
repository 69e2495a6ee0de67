package driver

import (
	"cmp"
	"errors"
	"sync"
	"sync/atomic"

	"github.com/duet-ft/duet/ftlink/pair"
	"github.com/duet-ft/duet/ftlink/session"
	"github.com/duet-ft/duet/ftlink/wire"
	"github.com/duet-ft/duet/hvd/lockstep"
	"github.com/duet-ft/duet/hvd/transfer"
)

// Transfer is a state transfer from here, and the log behind it:
//
//	SeedBegin  what the peer needs to know to make a machine
//	    <----  Control, with Points and Answers, and Have frames up to an empty one: what the peer has of the memory
//	Pages      of memory, as often as they change
//	State      the machine's rest, in pieces
//	SeedEnd
//	Log        from LSN 0
//
// The log begins while the last of the state is on its way, so it waits here until then. After a switchover there is a log only.
type Transfer struct {
	seed    pair.Seed
	leader  Leader
	stream  Stream
	reports *reports
	have    *have
	points  atomic.Bool // the peer finds points in the guest
	answers atomic.Bool // the peer knows disks that answer at once
	resizes atomic.Bool // the peer knows disks that grow
	reader  atomic.Pointer[wire.CheckpointReader]
	taken   atomic.Bool // the peer has taken the state

	mu      sync.Mutex
	through bool // the state is sent
	waiting []lockstep.Piece
	bytes   int // of all log before that
}

// MaxWaiting bounds the log that waits for the end of the state, in bytes. The peer takes no more.
const MaxWaiting = lockstep.MaxIntake

// ErrTooBusy is what Live.Seed reports, perhaps wrapped, for a transfer that doesn't converge.
var ErrTooBusy = errors.New("the state transfer was given up")

// Stream is where pages of memory go.
func (t *Transfer) Stream() Stream { return t.stream }

// Points says that the peer can follow a log with points between two exits. It is known before the state is sent.
func (t *Transfer) Points() bool { return t.points.Load() }

// Answers says that the peer can follow a guest whose disks answer changes when they are made. It is known before the state is sent.
func (t *Transfer) Answers() bool { return t.answers.Load() }

// Resizes says that the peer can follow a guest whose disks grow. It is known before the state is sent.
func (t *Transfer) Resizes() bool { return t.resizes.Load() }

// Checkpoints says which of them the peer reads. It is known before the state is sent.
func (t *Transfer) Checkpoints() wire.CheckpointReader {
	return *cmp.Or(t.reader.Load(), new(wire.CheckpointReader))
}

// Known says that the peer has a page of memory with this content already. The first round asks
// for the pages in rising order. After the last one the hashes are dropped, and no page is known.
func (t *Transfer) Known(page int, content []byte) bool {
	known := t.have.known(page, content)
	if page == t.have.limit-1 {
		t.have.sums = nil
	}
	return known
}

// State sends the machine's rest, and lets the log go.
func (t *Transfer) State(state []byte) error {
	t.have.sums = nil // in case Known was never asked for the last page
	for len(state) > 0 {
		n := min(len(state), wire.StatePiece)
		if err := t.stream.Send(wire.Frame{Type: wire.TypeState, Payload: state[:n]}); err != nil {
			return err
		}
		state = state[n:]
	}
	if err := t.stream.Send(wire.Frame{Type: wire.TypeSeedEnd, Payload: []byte("{}")}); err != nil {
		return err
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.bytes > MaxWaiting {
		return lockstep.ErrBehind
	}
	t.through = true
	for _, p := range t.waiting {
		if err := t.sendLog(p.LSN, p.Bytes); err != nil {
			return err
		}
	}
	t.waiting = nil
	return nil
}

// Log sends a batch of the log, which the transfer keeps. A stream that broke shows elsewhere.
func (t *Transfer) Log(lsn uint64, batch []byte) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.through {
		_ = t.sendLog(lsn, batch)
		return
	}
	if t.bytes += len(batch); t.bytes > MaxWaiting {
		t.waiting = nil
		t.stream.Abort(lockstep.ErrBehind)
		return
	}
	t.waiting = append(t.waiting, lockstep.Piece{LSN: lsn, Bytes: batch})
}

// logKeeper is a Stream that can send a batch without copying it, if nobody writes to it again.
type logKeeper interface {
	GiveLog(lsn uint64, log []byte) error
}

var _ logKeeper = (*session.Conn)(nil)

func (t *Transfer) sendLog(lsn uint64, batch []byte) error {
	if s, ok := t.stream.(logKeeper); ok {
		return s.GiveLog(lsn, batch)
	}
	return t.stream.SendLog(lsn, batch)
}

// acknowledged lets go of what the secondary has.
func (t *Transfer) acknowledged(received, verified uint64) error {
	t.taken.Store(true)
	if err := t.leader.Ack(received, verified); err != nil {
		return err
	}
	t.reports.note(pair.Progress{Seed: t.seed, Received: received, Verified: verified})
	return nil
}

// startSeed begins to send the guest's state to the peer.
func (d *Driver) startSeed(seed pair.Seed) {
	d.toSeed = nil
	if d.guest.stage == booting {
		d.toSeed = &seed // once there is something to send
		return
	}
	l, c := d.guest.live, d.channel
	if l == nil || c == nil {
		d.Step(pair.Faulted{Fault: pair.SeedFailed})
		return
	}
	begin := l.Begin()
	begin.Seed = seed
	frame, err := begin.Frame()
	if err != nil {
		d.broken(err)
		return
	}
	d.carrier = c
	c.lead(&Transfer{
		seed: seed, leader: l, stream: c.stream, reports: d.reports,
		have: newHave(begin.Salt, int(begin.Memory/transfer.PageSize)),
	})
	if c.stream.Send(frame) != nil {
		d.Step(pair.Faulted{Fault: pair.SeedFailed})
	}
}

// sendState sends the state, once the peer has said what it has of it.
func (d *Driver) sendState(t *Transfer) {
	if d.guest.stage != live || d.carrier == nil || d.carrier.sends() != t {
		return // the transfer was given up
	}
	loop := d.cfg.Loop
	d.guest.live.Seed(t, func(err error) {
		if err == nil {
			return
		}
		fault := pair.SeedFailed
		if errors.Is(err, ErrTooBusy) {
			fault = pair.TooBusy
		}
		loop(func(d *Driver) {
			if d.carrier != nil && d.carrier.sends() == t {
				d.Step(pair.Faulted{Fault: fault})
			}
		})
	})
}

// endSeed ends a state transfer and the log behind it, on either side.
func (d *Driver) endSeed() {
	d.toSeed = nil
	d.cut()
	c := d.carrier
	if c == nil || c.sends() == nil {
		return
	}
	c.lead(nil)
	if l := d.guest.live; l != nil {
		if err := l.EndLog(); err != nil {
			d.broken(err)
		}
	}
}

// cut ends the stream to the peer, with all that it carries. The link makes another one.
func (d *Driver) cut() {
	if c := d.channel; c != nil {
		c.stream.Abort(session.ErrClosed)
	}
}
