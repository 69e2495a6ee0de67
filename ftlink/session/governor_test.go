package session

import (
	"testing"
	"time"
)

// world is a model of a sender's surroundings. Rates are in MB/s.
type world struct {
	link, sender float64
	plain        float64 // what processors and receiver manage without packing
	packed       float64 // and with it
	ratio        float64 // of packed to plain bytes
}

// run returns the share of so many periods in which g packs.
func (w world) run(g *governor, periods int) float64 {
	packing := 0
	for range periods {
		rate, ratio := w.plain, 1.0
		if g.linkRate != 0 {
			rate, ratio = w.packed, w.ratio
			packing++
		}
		rate = min(rate, w.sender, w.link/ratio)
		bytes := rate * 1e6 * governEvery.Seconds()
		busy := time.Duration(float64(governEvery) * rate * ratio / w.link)
		g.next(period{governEvery, uint64(bytes), uint64(bytes * ratio), busy, busy}, 4)
	}
	return float64(packing) / float64(periods)
}

// Packing doesn't start for one slow period, and ends as soon as the link shows that it is fast.
func TestGovernorAfterAHiccup(t *testing.T) {
	hiccup, fast := world{10, 5000, 2000, 800, 0.3}, world{1250, 5000, 400, 300, 0.3}
	var g governor
	for slow, want := range []float64{0, 0, 0.1} {
		fast.run(&g, 1)
		hiccup.run(&g, slow)
		if got := fast.run(&g, 10); got != want {
			t.Errorf("after %d slow periods it packs %v of the time, want %v", slow, got, want)
		}
	}
}

func TestGovernor(t *testing.T) {
	slow := world{125, 5000, 2000, 800, 0.3}
	for name, c := range map[string]struct {
		world
		least, most float64
	}{
		"1 Gbit/s":                  {slow, 0.95, 1},
		"1 Gbit/s, noise":           {world{125, 5000, 2000, 4000, 1}, 0.01, 0.05},
		"1 Gbit/s, starved packers": {world{125, 5000, 2000, 100, 0.3}, 0.01, 0.05},
		"1 Gbit/s, little to send":  {world{125, 50, 2000, 800, 0.3}, 0, 0},
		"10 Gbit/s":                 {world{1250, 5000, 2000, 800, 0.3}, 0, 0},
		"10 Gbit/s, slow receiver":  {world{1250, 5000, 400, 300, 0.3}, 0, 0},
	} {
		for _, before := range []int{0, 10} { // periods of packing on a slow link
			var g governor
			slow.run(&g, before)
			c.run(&g, probeAfter)
			if got := c.run(&g, 1000); got < c.least || got > c.most {
				t.Errorf("%s, after %d periods: packs %.3f of the time, want %v to %v", name, before, got, c.least, c.most)
			}
			if slow.run(&g, longestRest); slow.run(&g, 100) < 0.95 {
				t.Errorf("%s: doesn't pack again on a slow link", name)
			}
		}
	}
}
