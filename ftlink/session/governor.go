package session

import "time"

const (
	// governEvery is the shortest period that is judged: ten ticks of the kernel's clock at 250 Hz.
	governEvery = 40 * time.Millisecond
	// packRate is about how many bytes a second one core compresses.
	packRate = 200e6
	// leastGain is the factor by which packing has to beat the plain rate to be worth its cores.
	leastGain = 1.1
	// probeAfter is after how many periods of packing one is plain, to measure the link again.
	probeAfter = 32
	// longestRest is for how many periods at most packing isn't tried again after it didn't pay.
	longestRest = 32
)

// period is what a leg's writer has seen in some time. Its durations leave out the time in which
// the receiver's window was full.
type period struct {
	length  time.Duration
	plain   uint64        // bytes of frames written, before packing
	sent    uint64        // the same after packing
	writing time.Duration // spent in writes
	busy    time.Duration // the kernel had data that was unsent or unacknowledged
}

// linkBound says that the link was the limit. Writes also take long on a busy processor, and the
// kernel is also busy while it waits for a delayed ACK; only a slow link makes both true.
func (p period) linkBound() bool { return min(p.writing, p.busy) >= p.length/3*2 }

// pays says that more got through than the link carries plain: at the given rate, or at the rate
// it has shown meanwhile.
func (p period) pays(linkRate float64) bool {
	shown := float64(p.sent) / max(p.busy, time.Millisecond).Seconds()
	return float64(p.plain)/p.length.Seconds() >= max(linkRate, shown)*leastGain
}

// governor decides whether a leg's frames are packed. It starts when the link is the limit and is
// slower than the packers. It goes on only while more gets through than the link carries plain,
// which ends packing for data that doesn't compress, for a busy receiver or processor, and when
// there is little to send. Pure; the zero value doesn't pack.
type governor struct {
	linkRate float64 // bytes a second when packing began; 0: not packing
	packed   int     // periods since then
	rest     int     // periods at the link's limit until the next try
	backoff  int     // the last rest, 0 if packing has paid since
}

// next says whether to pack after a period, with so many packers.
func (g *governor) next(p period, packers int) bool {
	switch rate := float64(p.sent) / p.length.Seconds(); {
	case g.linkRate == 0 && (!p.linkBound() || rate*leastGain > float64(packers)*packRate):
		g.rest = max(g.rest, 1) // one slow period may be a lost packet
	case g.linkRate == 0 && g.rest > 0:
		g.rest--
	case g.linkRate == 0:
		g.linkRate, g.packed = rate, 0
	case !p.pays(g.linkRate):
		g.backoff = min(2*g.backoff+1, longestRest)
		g.linkRate, g.rest = 0, g.backoff-1
	default:
		g.backoff = 0
		if g.packed++; g.packed == probeAfter {
			g.linkRate = 0
		}
	}
	return g.linkRate != 0
}
