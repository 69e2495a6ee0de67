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
	Every time.Duration // between the loop's heartbeats, if that isn't Heartbeat

	last   atomic.Pointer[pair.Message] // the newest that was sent, with its number
	sentAt atomic.Int64
	turned atomic.Int64 // when the loop began its present step
}

// Beat sends a message of the loop's by send. The pulse numbers messages anew, because
// its own are among them.
func (p *Pulse) Beat(m pair.Message, now time.Duration, send func(pair.Message) error) error {
	for {
		if p.number(&m, p.last.Load(), now) {
			return send(m)
		}
	}
}

// Turn notes that the loop goes round.
func (p *Pulse) Turn(now time.Duration) { p.turned.Store(int64(now)) }

// Due is the earliest time at which Repeat has something to do.
func (p *Pulse) Due() time.Duration {
	return time.Duration(p.sentAt.Load()) + max(Overdue, p.Every*3/2)
}

// Repeat sends the last message again if it is time to. It is to be called at Due, and from then on several times a heartbeat.
func (p *Pulse) Repeat(now time.Duration, send func(pair.Message) error) error {
	last := p.last.Load()
	if last == nil || now < p.Due() || now-time.Duration(p.turned.Load()) > Vouch {
		return nil
	}
	m := *last
	if !p.number(&m, last, now) {
		return nil // the loop has just sent a newer message
	}
	return send(m)
}

// number makes m the message behind last, unless another message has come behind last meanwhile. A message gets its content and its number in
// one step: so no message is older than one with a lower number, whichever thread is held up where. The peer drops what comes late.
func (p *Pulse) number(m, last *pair.Message, now time.Duration) bool {
	m.Seq = 1
	if last != nil {
		m.Seq = last.Seq + 1
	}
	if !p.last.CompareAndSwap(last, m) {
		return false
	}
	p.sentAt.Store(int64(now))
	return true
}
