package writecache

import (
	"cmp"
	"time"
)

const (
	// A volume's speed is what it has written in the last ticks, the present one included.
	tick  = 10 * time.Millisecond
	ticks = 5

	// So much may be under way, and as much may wait, on a volume that is slow or was idle.
	leastCommands = 32
	leastBytes    = 4 << 20
	// deepest is how many times as much may be under way on a fast one.
	deepest = 4
)

// load is work for the volume. Scattered writes are limited by their number, streams by their size.
type load struct{ commands, bytes int }

func (a load) plus(b load) load  { return load{a.commands + b.commands, a.bytes + b.bytes} }
func (a load) minus(b load) load { return load{a.commands - b.commands, a.bytes - b.bytes} }
func (a load) below(b load) bool { return a.commands < b.commands && a.bytes < b.bytes }

func (x *Command) load() load {
	if x.Op == Sync {
		return load{}
	}
	return load{1, len(x.Data)}
}

// pace is what the volume has lately written.
type pace struct {
	now     uint64 // in ticks
	written [ticks]load
	sum     load
}

func (p *pace) add(l load) {
	p.written[p.now%ticks] = p.written[p.now%ticks].plus(l)
	p.sum = p.sum.plus(l)
}

// Clock tells the time since any fixed moment. A caller does so before Done and Answers, so that
// the volume's speed can be measured.
func (c *Cache) Clock(now time.Duration) {
	p, to := &c.pace, uint64(now/tick)
	for i := range min(to-p.now, ticks) {
		old := &p.written[(to-i)%ticks]
		p.sum, *old = p.sum.minus(*old), load{}
	}
	p.now = to
}

func (c *Cache) least() load { return load{cmp.Or(c.Limits.Depth, leastCommands), leastBytes} }

// backlogLimit is how much may wait to be sent.
func (c *Cache) backlogLimit() load {
	least, lately := c.least(), c.pace.sum
	return load{max(least.commands, lately.commands), max(least.bytes, lately.bytes)}
}

// window is how much may be under way: a tick's worth. More would only queue at the target, in
// front of reads and the arbiter, whereas here it can still be joined with its neighbours.
func (c *Cache) window() load {
	least, lately := c.least(), c.pace.sum
	fit := func(least, lately int) int { return min(max(least, lately/ticks), deepest*least) }
	return load{fit(least.commands, lately.commands), fit(least.bytes, lately.bytes)}
}
