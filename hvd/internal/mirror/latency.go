package mirror

import (
	"cmp"
	"encoding/binary"
	"math"
	"time"
)

// A disk is compared with its partner by the writes and flushes, which both execute.
const (
	judgeEvery = time.Second
	// A period is slow if the disk's latency is above slowFloor, which a healthy hard disk stays
	// below, and slowRatio times that of the partner.
	slowFloor = 50 * time.Millisecond
	slowRatio = 5
	// So many slow periods in a row are a warning, and so many others end it. One pause of less
	// than slowAfter makes at most three.
	warnAfter, forgiveAfter = 4, 5
	// The disk is dropped after so many in which its latency was above dropFloor and clients waited.
	dropAfter = 6
	dropFloor = 200 * time.Millisecond

	// workBytes of a transfer take a disk about as long as one more request.
	workBytes = 128 << 10
)

// load is what a disk has done in one period. A heartbeat carries the latest.
type load struct {
	Latency time.Duration // the mean of writes and flushes, with the queue; 0 without any
	Work    uint32        // all its requests, weighted by their size
	// Waiting says that initiators waited for the host's target in more than half of the period.
	Waiting bool
}

func (l load) append(b []byte) []byte {
	b, _ = binary.Append(b, binary.LittleEndian, l) // it fails only for other types
	return b
}

// parseLoad reports false for the heartbeats of release 0.3.0.
func parseLoad(b []byte) (l load, ok bool) {
	_, err := binary.Decode(b, binary.LittleEndian, &l)
	return l, err == nil
}

// gauge measures a mean latency by Little's law, so that requests count before they end.
type gauge struct {
	open, ended int
	waited      time.Duration
	at          time.Time
}

// add notes that requests begin or, for a negative number, end.
func (g *gauge) add(now time.Time, requests int) {
	g.waited += time.Duration(g.open) * now.Sub(g.at)
	g.open, g.ended, g.at = g.open+requests, g.ended+max(0, -requests), now
}

// take returns the mean since its last call.
func (g *gauge) take(now time.Time) time.Duration {
	g.add(now, 0)
	mean := g.waited / time.Duration(max(1, g.ended, g.open))
	g.waited, g.ended = 0, 0
	return mean
}

// meter measures a disk.
type meter struct {
	writes, all gauge
	work        int64
	mean        time.Duration // of all requests, in the last period that had any
}

func (m *meter) add(now time.Time, reads bool, bytes int64, requests int) {
	m.all.add(now, requests)
	if !reads {
		m.writes.add(now, requests)
	}
	if requests < 0 {
		m.work += 1 + bytes/workBytes
	}
}

// take ends a period.
func (m *meter) take(now time.Time) load {
	l := load{Latency: m.writes.take(now), Work: uint32(min(m.work, math.MaxUint32))}
	if mean := m.all.take(now); mean > 0 {
		m.mean = mean
	}
	m.work = 0
	return l
}

// verdict is what a disk's last periods add up to.
type verdict struct {
	slow, harmful, fine int // periods in a row
	warns               bool
	partner             time.Duration // its last latency; it has none while it waits for this disk
}

// next adds a period. One without writes changes nothing. A leader that also serves many reads may
// be slower by as much as it does more.
func (v verdict) next(own, partner load) verdict {
	v.partner = cmp.Or(partner.Latency, v.partner)
	if own.Latency == 0 || v.partner == 0 {
		return v
	}
	share := max(1, float64(own.Work)/float64(max(1, partner.Work)))
	if own.Latency < slowFloor || float64(own.Latency) < slowRatio*share*float64(v.partner) {
		return verdict{partner: v.partner, fine: v.fine + 1, warns: v.warns && v.fine+1 < forgiveAfter}
	}
	v.slow, v.harmful, v.fine = v.slow+1, v.harmful+1, 0
	if own.Latency < dropFloor || !own.Waiting && !partner.Waiting {
		v.harmful = 0
	}
	v.warns = v.warns || v.slow >= warnAfter
	return v
}

func (v verdict) drops() bool { return v.harmful >= dropAfter }
