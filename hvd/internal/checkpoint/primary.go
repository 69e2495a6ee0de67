package checkpoint

import (
	"time"

	"github.com/duet-ft/duet/hvd/board"
)

const (
	// Period is the time between two checkpoints that nobody waits for, unless pauses are long. Nobody
	// outside can tell it, since all output brings one about; it only keeps that one small.
	Period = 200 * time.Millisecond
	// A busy guest runs runFactor times as long as its last pause before the next one. If output
	// waits, it runs only shortFactor times as long for the first shortPause of that: else one busy
	// processor would hold up the answers of all the others.
	runFactor, shortFactor, shortPause = 9, 2, time.Millisecond
	// A guest that has halted waits for more requests for this part of a pause, so that clients who
	// were answered together are answered together again.
	lingerShare = 8

	// A guest stops when it has written some number of pages between these two. The rest of MaxPages
	// is for what its processors and devices write until they have stopped.
	leastFullPages, mostFullPages = 2048, 12 << 10
	fullEffectBytes               = 32 << 20

	// frameHeader is how much of a frame the secondary needs to learn its sender: up to a VLAN tag.
	frameHeader = 18
)

// Primary decides about the checkpoints of one log. One of them is under way at a time:
//
//	Due --> Take --> Packed --> Acked --> Due
//
// They have numbers from 1 on, and the gate counts in these: the LSN of a checkpoint isn't known
// until it is packed.
type Primary struct {
	maxLag time.Duration

	taken, acked uint64 // numbers
	end          uint64 // LSN behind the last one that was packed
	packed       bool   // that is the last one that was taken

	effects []board.Effect  // for the next one
	bytes   int             // that they count
	senders map[sender]bool // that they name
	wanted  bool
	fed     time.Time // when the guest last got something to do, or its clients did

	last      Pause
	pages     int // of the last one
	fullPages int
}

type sender struct {
	kind board.EffectKind
	mac  [6]byte
	vlan uint16
}

// Pause is how a guest stood for a checkpoint.
type Pause struct {
	From, Until time.Time
	Idle        bool // all its processors had halted
}

// NewPrimary begins a log. Checkpoints are kept so small that they take about maxLag at most until
// they are acknowledged.
func NewPrimary(now time.Time, maxLag time.Duration) *Primary {
	return &Primary{
		maxLag: maxLag, packed: true, last: Pause{From: now, Until: now}, fullPages: leastFullPages,
		senders: map[sender]bool{},
	}
}

// Next is the number of the checkpoint that explains what the guest does now.
func (p *Primary) Next() uint64 { return p.taken + 1 }

// Note has the next checkpoint carry what the secondary needs of an effect. The data of a disk
// request must not change.
func (p *Primary) Note(x board.Effect) {
	switch x.Kind {
	case board.DiskRequest:
		if !x.Request.Told { // it is in the state of its device until it is done
			return
		}
	case board.Frame, Received:
		header := make([]byte, frameHeader)
		copy(header, x.Data)
		from := sender{x.Kind, [6]byte(header[6:]), board.VLANOf(header)}
		if p.senders[from] {
			return
		}
		p.senders[from], x = true, board.Effect{Kind: x.Kind, Data: header}
		from.kind ^= board.Frame ^ Received // the same station on the other side is news again
		delete(p.senders, from)
	case board.Console, Resized:
		x.Data = append([]byte(nil), x.Data...)
	default:
		return
	}
	p.effects = append(p.effects, x)
	p.bytes += effectSize + len(x.Data) + len(x.Request.Data)
}

// Want says that somebody waits for the next checkpoint.
func (p *Primary) Want() { p.wanted = true }

// Full reports whether a guest that has written so many pages must stand still until the next
// checkpoint is taken. That slows down one which writes faster than the link carries.
func (p *Primary) Full(pages int) bool { return pages >= p.fullPages || p.bytes >= fullEffectBytes }

// UnderWay reports whether the last checkpoint isn't acknowledged yet.
func (p *Primary) UnderWay() bool { return p.acked < p.taken }

// Fed notes that the guest has got an input, or that answers are about to leave.
func (p *Primary) Fed(at time.Time) {
	if at.After(p.fed) {
		p.fed = at
	}
}

// WasIdle reports whether the guest had halted at the last checkpoint. It is the best guess for a
// machine that can't say whether it has halted now.
func (p *Primary) WasIdle() bool { return p.last.Idle }

// Due is the time for the next checkpoint, once none is UnderWay, of a guest that has written so
// many pages. One that is idle has given all the answers that it can, and loses nothing by a pause.
func (p *Primary) Due(pages int, idle bool) time.Time {
	pause := p.last.Until.Sub(p.last.From)
	switch {
	case p.Full(pages):
		return p.last.Until
	case !p.wanted:
		return p.last.Until.Add(max(runFactor*pause, Period))
	}
	run := min(runFactor*pause-(runFactor-shortFactor)*min(pause, shortPause), Period)
	if idle {
		run = min(run, max(0, p.fed.Add(pause/lingerShare).Sub(p.last.Until)))
	}
	return p.last.Until.Add(run)
}

// Take completes the next checkpoint, whose machine was captured in a pause.
func (p *Primary) Take(c *Checkpoint, pause Pause) {
	c.Effects, p.effects, p.bytes = p.effects, nil, 0
	clear(p.senders)
	p.taken++
	p.packed, p.wanted, p.last, p.pages = false, false, pause, c.Logged
}

// Packed notes the LSN behind that checkpoint, before its last entry is sent. As only whole
// ones are acknowledged, any greater LSN stands for the next one.
func (p *Primary) Packed(end uint64) { p.end, p.packed = end, true }

// Acked takes the LSN up to which the secondary has applied the log, and returns the number of the
// last checkpoint that it has.
func (p *Primary) Acked(now time.Time, lsn uint64) uint64 {
	if p.UnderWay() && p.packed && lsn >= p.end {
		p.acked, p.fed = p.taken, now
		if took := now.Sub(p.last.Until); p.pages >= p.fullPages/2 { // a smaller one shows only latency
			fit := int(float64(p.pages) * float64(p.maxLag) / float64(max(took, 1)))
			p.fullPages = min(max(fit, leastFullPages), 2*p.fullPages, mostFullPages)
		}
	}
	return p.acked
}
