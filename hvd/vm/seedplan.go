package vm

import (
	"fmt"
	"time"

	"github.com/duet-ft/duet/hvd/mem"
)

const (
	// maxLastPages bounds the last round, which is copied while the guest stands still: 32 MiB.
	maxLastPages = 8 << 10
	// lastRoundTime is how long the last round should take to send, since that counts as lag.
	lastRoundTime = 2 * time.Second
	// Below maxLastPages, up to maxRounds more rounds try to get down to fewPages.
	fewPages  = 512
	maxRounds = 8
	// roundTime is how often the brake is adjusted while much is left.
	roundTime = 5 * time.Second
	// minShare is the share of the time that a guest runs under the hardest brake.
	minShare = 1.0 / 32
	// A transfer is given up when the guest would outrun that brake for so long and so many rounds.
	outrunTime   = 10 * time.Second
	outrunRounds = 3
)

// round is what was measured in one round of a state transfer, in pages.
type round struct {
	sent    int
	written int // by the guest meanwhile, each counted once
	left    int // to be sent now
	took    time.Duration
}

// OutrunError says that a state transfer was given up because it doesn't converge.
type OutrunError struct {
	Written, Sent float64 // bytes a second
	Share         float64 // of the time, for which the guest was let run
}

func (e *OutrunError) Error() string {
	return fmt.Sprintf("at %.0f %% of its speed the guest changes %.1f MB of memory a second, and only %.1f MB a second reach the other host",
		100*e.Share, e.Written/1e6, e.Sent/1e6)
}

// plan steers a state transfer. The first round sends all pages with the guest at full speed.
// After that the guest is braked so that it adds one page to the backlog for every two that are
// sent. It is pure.
type plan struct {
	share float64 // of the time that the guest may run in the next round
	pages int     // to send in it at most
	ahead int     // pages to send until the end, by estimate

	rounds, small int // all, and those that left maxLastPages or fewer
	left, peak    int // the backlog, and the largest so far
	sent          int // since the first round
	outrun        int // rounds in a row
	outrunFor     time.Duration
	patience      time.Duration
}

// next takes a round in, and says whether to stop the guest for the last one.
func (p *plan) next(r round) (last bool, err error) {
	added := r.left - (p.left - r.sent)
	p.left, p.peak = r.left, max(p.peak, r.left)
	again := min(0.5, float64(r.written)/float64(max(1, r.sent))) // the brake allows no more
	p.ahead = int(float64(r.left) / (1 - again))
	if p.rounds++; p.rounds == 1 { // its zero pages say nothing about the link
		p.pages = maxLastPages
		p.patience = max(outrunTime, r.took/32) // a short burst shouldn't waste a long transfer
		return r.left <= fewPages, nil
	}
	seconds := max(r.took, time.Microsecond).Seconds()
	rate := float64(r.sent) / seconds
	p.pages = max(maxLastPages, min(r.left/8, int(rate*roundTime.Seconds())))
	if p.hopeless(r) {
		return false, &OutrunError{float64(r.written) / seconds * mem.PageSize, rate * mem.PageSize, p.share}
	}
	if r.left <= maxLastPages {
		p.small++
		quick := float64(r.left) <= rate*lastRoundTime.Seconds()
		last = r.left <= fewPages || p.small >= maxRounds || quick && r.left >= r.sent
		if last || quick {
			return last, nil
		}
	}
	// Writes to pages that wait anyway are no reason to brake harder. They do count against
	// releasing the brake: a guest that sweeps its memory will come to the other pages.
	switch allowed := float64(r.sent) / 2; {
	case float64(added) > allowed:
		p.share = max(minShare, p.share*allowed/float64(added))
	case float64(r.written) < allowed:
		p.share = min(1, p.share*min(2, allowed/float64(max(1, r.written))))
	}
	return false, nil
}

// hopeless says that the guest would outrun the hardest brake, or that the transfer has sent
// three times what it should need, whatever the reason.
func (p *plan) hopeless(r round) bool {
	if r.left > maxLastPages && float64(r.written)*minShare/p.share > 0.75*float64(r.sent) {
		p.outrun, p.outrunFor = p.outrun+1, p.outrunFor+r.took
	} else {
		p.outrun, p.outrunFor = 0, 0
	}
	p.sent += r.sent
	return p.outrun >= outrunRounds && p.outrunFor >= p.patience || p.sent > 6*p.peak+64*maxLastPages
}
