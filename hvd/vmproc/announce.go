package vmproc

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/duet-ft/duet/hvd/event"
)

const (
	// Announcements are repeated at growing gaps for a minute: a switch port with classic spanning
	// tree drops them for up to 50 s after it has come up.
	announceFor      = time.Minute
	firstAnnounceGap = 50 * time.Millisecond
	maxAnnounceGap   = 4 * time.Second
	// trustedFor is how long a copy that has just won the VM announces without asking the gate.
	trustedFor = 1500 * time.Millisecond
	// announceBurst is how many frames leave each millisecond, so that no queue overflows.
	announceBurst = 32
)

// announcer tells switches where a guest's addresses are.
type announcer struct {
	frames func() [][]byte
	send   func(frame []byte)
	ask    func() // has the guest announce itself, too
	// gate returns when a frame of the guest's could leave. A primary that was cut off may have
	// lost the VM without knowing it, and must not draw its traffic back.
	gate func(context.Context) error

	mu           sync.Mutex
	stop         context.CancelFunc // of the series under way
	young        context.Context    // ends when that series begins its second round
	trustedUntil time.Time
}

func newAnnouncer(r *rim) *announcer {
	return &announcer{
		frames: func() [][]byte { return r.p.announcements(r.cards) },
		send:   r.send,
		gate:   viewed{r.g}.Barrier,
		ask: func() {
			if r.g.made.Board.NICs != nil { // the log of an older machine must have no such entry
				r.g.Input(event.Entry{Kind: event.Announce})
			}
		},
	}
}

// begin starts a series of announcements in place of the last one. Those in the time that is
// trusted, by this call or an earlier one, don't wait for the gate.
func (a *announcer) begin(ctx context.Context, trusted time.Duration) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.stop != nil {
		a.stop()
	}
	now := time.Now()
	trusted = max(trusted, a.trustedUntil.Sub(now))
	a.trustedUntil = now.Add(trusted)
	ctx, a.stop = context.WithCancel(ctx)
	young, repeats := context.WithCancel(ctx)
	a.young = young
	go a.repeat(ctx, now, trusted, repeats)
}

// reclaim is begin, unless a round is about to leave anyway. So frequent draws neither multiply the
// announcements, nor keep sending them to the end of the gate's queue.
func (a *announcer) reclaim(ctx context.Context) {
	a.mu.Lock()
	soon := a.young != nil && a.young.Err() == nil
	a.mu.Unlock()
	if !soon {
		a.begin(ctx, 0)
	}
}

// repeat sends a series. It calls repeats before each round but the first.
func (a *announcer) repeat(ctx context.Context, begun time.Time, trusted time.Duration, repeats func()) {
	defer repeats()
	wait := func(d time.Duration) bool {
		select {
		case <-ctx.Done():
		case <-time.After(d):
		}
		return ctx.Err() == nil
	}
	for gap := firstAnnounceGap; ; gap = min(4*gap, maxAnnounceGap) {
		if time.Since(begun) >= trusted && a.gate(ctx) != nil {
			return
		}
		if gap > firstAnnounceGap {
			repeats()
		}
		for burst := range slices.Chunk(a.frames(), announceBurst) {
			for _, f := range burst {
				a.send(f)
			}
			if !wait(time.Millisecond) {
				return
			}
		}
		if gap < maxAnnounceGap { // later answers would pass for signs of life of a guest that hangs
			a.ask()
		}
		if time.Since(begun) >= announceFor || !wait(gap) {
			return
		}
	}
}
