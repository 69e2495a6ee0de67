package session

import (
	"crypto/tls"
	"errors"
	"fmt"
	"time"

	"github.com/duet-ft/duet/ftlink/wire"
)

// takenEvery is after how many bytes a side tells how much it has taken.
const takenEvery = 256 << 10

// leg is one connection that carries a stream for a while.
type leg struct {
	net    *batched
	tls    *tls.Conn
	reader *wire.Reader
	path   Path
	meter  meter // only for who writes
}

var errOver = errors.New("that stream has ended here")

// A stream changes its leg in four steps, so that each frame arrives once, and in
// order:
//
//	dialler    makes a connection, lets go of the old leg, and says in its hello how
//	           much it has taken
//	acceptor   lets go of the old leg, says the same, and goes on: it sends again
//	           what the dialler hasn't taken
//	dialler    hears that, and goes on likewise
//
// Who has let go takes no more frames, until it goes on. So what it said stays true.
// A leg with a lower number than the present one is a connection that was given up.

// letGo takes the stream off its leg, for the next one, and returns how many bytes of
// frames have been taken. The stream ends if there is none in time: the peer may have
// died just now.
func (c *Conn) letGo(number uint64, patience time.Duration) (received uint64, err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	switch {
	case c.err != nil || c.closing:
		return 0, errOver
	case number <= c.number:
		return 0, fmt.Errorf("connection %d of the stream comes after its connection %d", number, c.number)
	}
	c.number = number
	if old := c.leg; old != nil {
		c.old = old // closed later: its end would look like the death of this process
		time.AfterFunc(patience, func() { c.expire(old) })
	}
	c.leg, c.left = nil, false
	return c.received, nil
}

// expire ends a stream that has had no leg since that one.
func (c *Conn) expire(old *leg) {
	c.mu.Lock()
	over := c.leg == nil && c.old == old
	c.mu.Unlock()
	if over {
		c.Abort(fmt.Errorf("%w: no path to the peer works", ErrLost))
	}
}

// goOn puts the stream on a leg, and sends again what the peer hasn't taken.
func (c *Conn) goOn(l *leg, number, taken uint64) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.err != nil || number != c.number {
		return errOver
	}
	again, err := c.sent.back(taken)
	if err != nil {
		return err
	}
	c.out = append(again, c.out...)
	c.gone, c.written = c.sent.dropped, c.sent.dropped
	c.leg, c.packing = l, false
	c.closeOld()
	c.changed.Broadcast()
	c.work.Signal()
	return nil
}

func (c *Conn) closeOld() {
	if c.old != nil {
		_ = c.old.net.Close() // what the peer is to know goes over the new leg
		c.old = nil
	}
}
