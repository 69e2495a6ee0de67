package login

import (
	"net/netip"
	"time"
)

const (
	// Tries is how many passwords an address may try at once, and TryEvery how soon it gets another try: some 8,600 a day,
	// and a password has 80 random bits unless somebody chose it.
	Tries    = 10
	TryEvery = 10 * time.Second
	// maxAddresses bounds how many addresses are remembered. They are neighbours': a TCP handshake proves an address.
	maxAddresses = 1024
)

// Limiter slows down guessing, for each address by itself: a flood from one locks out nobody else. The zero value is ready.
type Limiter struct {
	// free is, by address, when it will have all its tries again.
	free map[netip.Prefix]time.Time
}

// Try takes one of an address' tries, or says how long it must wait for the next.
func (l *Limiter) Try(now time.Time, from netip.Addr) (wait time.Duration) {
	if wait = l.wait(now, from); wait > 0 {
		return wait
	}
	key := Network(from)
	free := l.free[key]
	if free.Before(now) {
		free = now
	}
	l.makeRoom(now)
	if l.free == nil {
		l.free = map[netip.Prefix]time.Time{}
	}
	l.free[key] = free.Add(TryEvery)
	return 0
}

// wait is how long an address must wait for its next try; 0 if it has one.
func (l *Limiter) wait(now time.Time, from netip.Addr) time.Duration {
	return max(0, max(0, l.free[Network(from)].Sub(now))-(Tries-1)*TryEvery)
}

// Forget gives an address all its tries again.
func (l *Limiter) Forget(from netip.Addr) { delete(l.free, Network(from)) }

// makeRoom removes the addresses that have all their tries, or else the one that is next to.
func (l *Limiter) makeRoom(now time.Time) {
	if len(l.free) < maxAddresses {
		return
	}
	var next netip.Prefix
	for key, free := range l.free {
		if !free.After(now) {
			delete(l.free, key)
		} else if at, ok := l.free[next]; !ok || free.Before(at) {
			next = key
		}
	}
	if len(l.free) >= maxAddresses {
		delete(l.free, next)
	}
}

// Network is what one machine may choose its address from: of IPv6 the last 64 bits.
func Network(a netip.Addr) netip.Prefix {
	a = a.Unmap().WithZone("")
	bits := a.BitLen()
	if a.Is6() {
		bits = 64
	}
	p, _ := a.Prefix(bits) // the zero Addr gives the zero Prefix
	return p
}
