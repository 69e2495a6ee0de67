package session

import (
	"sync"
	"time"
)

const (
	// sharedRate is how many bytes of pages and state a second go over the
	// management network: a quarter of what the slowest one of a server takes,
	// 1 Gbit/s. A guest stands still for none of them, and its clients, who use the
	// same network, don't notice. The log isn't limited: they wait for it.
	sharedRate = 30_000_000
	// sharedBurst is what may go at once.
	sharedBurst = sharedRate / 20
)

// pace spreads what is sent over time. The zero value is ready.
type pace struct {
	mu   sync.Mutex
	next time.Time // when all that went has had its time
}

// take says how long n more bytes have to wait.
func (p *pace) take(now time.Time, n uint64) time.Duration {
	const burst = time.Second * sharedBurst / sharedRate
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.next.Before(now) {
		p.next = now
	}
	p.next = p.next.Add(time.Duration(n) * time.Second / sharedRate)
	return max(0, p.next.Sub(now)-burst)
}

// spread lets a sender of pages or state wait for its turn on the management network. The writer
// charges the pace, since only it knows their packed size.
func (c *Conn) spread() {
	if c.Path() == Management {
		time.Sleep(c.pace.take(time.Now(), 0))
	}
}
