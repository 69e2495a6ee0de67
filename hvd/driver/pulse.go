package driver

import (
	"sync/atomic"
	"time"

	"github.com/duet-ft/duet/ftlink/pair"
)

const (
	// Heartbeat is the protocol's.
	Heartbeat = 50 * time.Millisecond
	// Overdue is when a heartbeat is sent without the loop: the loop's own come
	// within a heartbeat and a tick.
	Overdue = Heartbeat * 3 / 2
	// Vouch is how long the loop may take for one step before this copy counts as
	// hung, and falls silent. Destroying a large guest takes a good second.
	Vouch = 2 * time.Second
)

// Pulse sends this copy's heartbeats. The loop gives it what to say; while the
// loop carries out something that takes long (it waits for the guest to stop, or
// frees its memory), the pulse says the last thing again, so that the peer
// doesn't take work for death. That is no more than a message that was long on
// its way, which the protocol allows for. A loop that hangs isn't vouched for.
//
// Times are those of Config.Now. Any goroutine may call its methods.
type Pulse struct {
	last   atomic.Pointer[pair.Message] // the loop's newest
	sent   atomic.Uint64                // the newest message's number
	sentAt atomic.Int64
	turned atomic.Int64 // when the loop began its present step
}

// Beat sends a message of the loop's by send. The pulse numbers messages anew, because
// its own are among them.
func (p *Pulse) Beat(m pair.Message, now time.Duration, send func(pair.Message) error) error {
	p.last.Store(&m)
	return p.transmit(now, send)
}

// Turn notes that the loop goes round.
func (p *Pulse) Turn(now time.Duration) { p.turned.Store(int64(now)) }

// Due is the earliest time at which Repeat has something to do.
func (p *Pulse) Due() time.Duration { return time.Duration(p.sentAt.Load()) + Overdue }

// Repeat sends the last message again if it is time to. It is to be called at Due, and from then on several times a heartbeat.
func (p *Pulse) Repeat(now time.Duration, send func(pair.Message) error) error {
	if p.last.Load() == nil || now < p.Due() || now-time.Duration(p.turned.Load()) > Vouch {
		return nil
	}
	return p.transmit(now, send)
}

// transmit takes the number first: so no message is older than one with a lower
// number, whichever thread is held up where. The peer drops what comes late.
func (p *Pulse) transmit(now time.Duration, send func(pair.Message) error) error {
	seq := p.sent.Add(1)
	p.sentAt.Store(int64(now))
	m := *p.last.Load()
	m.Seq = seq
	return send(m)
}
