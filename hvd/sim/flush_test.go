package sim

import (
	"errors"
	"testing"
	"time"

	"github.com/duet-ft/duet/ftlink/pair"
	"github.com/duet-ft/duet/image/tier"
)

// slowFailover plays a world with the product's timings whose flushes take a minute. After five
// minutes of that, a host dies for good.
func slowFailover(seed uint64, b bugs) error {
	w := newWorld(seed, Options{Long: true, OneAtATime: true, Keep: []Step{}, bugs: b})
	defer w.close()
	w.play(5 * time.Second)
	live, standby := w.protected()
	if live == nil || standby == nil {
		return errors.New("not protected")
	}
	w.volume.flushTakes, w.volume.slowFlush = time.Minute, time.Hour
	w.play(w.faultTime + time.Second) // the repair would start a dead host again
	if p, _ := w.protected(); p != live {
		w.fail("the slow volume has ended the protection")
	}
	[]*process{live, standby}[seed%2].kill(true)
	for acked, end := 0, w.now+30*time.Minute; w.err == nil && (acked == 0 || w.count.Acknowledged < acked+3); {
		if w.play(w.now + time.Second); w.copyIn(pair.Alone) != nil && acked == 0 {
			acked = w.count.Acknowledged
		}
		if w.now > end {
			w.fail("clients aren't served: %v, %v", w.hosts[0], w.hosts[1])
		}
	}
	if w.count.LeasesWaived > 0 && !w.volume.lio() {
		w.fail("the lease is waived, although the counter can be written at once")
	}
	return w.err
}

func TestFailoverWhileFlushesTakeAMinute(t *testing.T) {
	tier.In(t, "slow")
	const seeds = 16
	for seed := range uint64(seeds) {
		if err := slowFailover(seed, bugs{}); err != nil {
			t.Errorf("seed %d: %v", seed, err)
		}
	}
	for name, b := range map[string]bugs{
		"a swap has a time limit":                 {swapTimesOut: true},
		"the counter isn't written during a swap": {counterRests: true},
		"the lease is never waived":               {keepsLease: true},
	} {
		var err error
		for seed := uint64(0); seed < seeds && err == nil; seed++ {
			err = slowFailover(seed, b)
		}
		if t.Logf("%s: %v", name, err); err == nil {
			t.Errorf("the mutation %q isn't found", name)
		}
	}
}
