package boottest

import (
	"flag"
	"slices"
	"testing"

	"github.com/duet-ft/duet/image/disk"
	"github.com/duet-ft/duet/image/internal/released"
	"github.com/duet-ft/duet/image/pairlab"
	"github.com/duet-ft/duet/image/tier"
	"github.com/duet-ft/duet/image/updates"
)

var (
	againstFlag = flag.String("against", "last", "run TestFailoverAgainst with this commit on one host; last is the last release")
	roundsFlag  = flag.Int("rounds", 6, "how often each of the two builds takes over in TestFailoverAgainst")
)

// takeovers are the times of one build's failovers, in ms.
type takeovers struct {
	claim, live []float64 // from the suspicion until the arbiter's block is won, and until the guest is live
	wait        []float64 // the longest that a client waited for an answer
}

// TestFailoverAgainst measures what a change costs a failover. One host runs today's sources and the other an earlier commit. They are killed in turn
// under load, so a computer that gets slower meanwhile slows both alike. After half of the rounds the builds change places, since each host has a
// core of its own. The times are printed and not judged; a lost write or connection fails.
func TestFailoverAgainst(t *testing.T) {
	tier.In(t, "nightly")
	needPair(t)
	if *againstFlag == "last" {
		*againstFlag = released.Last()
	}
	image, err := updates.ReleasedImage(t.Context(), t.TempDir(), *againstFlag)
	if err != nil {
		t.Fatal(err)
	}
	var today, earlier takeovers
	for i, host := range pairlab.Names {
		rounds := (*roundsFlag + i) / 2
		if rounds == 0 {
			continue
		}
		t.Run(*againstFlag+" on host "+host, func(t *testing.T) {
			p := startPair(t, pairlab.Config{HostImage: map[string]*disk.Image{host: image}})
			p.use(t)
			of := map[string]*takeovers{host: &earlier, p.pair.Peer(host): &today}
			for range 2 * rounds {
				p.timeFailover(t, of)
			}
		})
	}
	today.tell(t, "today's sources")
	earlier.tell(t, *againstFlag)
}

// timeFailover kills the primary's host, adds the times to those of the survivor, and starts the killed host again.
func (p *trial) timeFailover(t *testing.T, of map[string]*takeovers) {
	victim := p.losePrimary(t)
	survivor := p.pair.Peer(victim)
	vm, err := p.look(survivor)
	if err != nil || vm.Failover == nil {
		t.Fatalf("host %s doesn't tell how it took over: %v", survivor, err)
	}
	f, times := vm.Failover, of[survivor]
	times.claim = append(times.claim, f.ClaimMS-f.DetectionMS)
	times.live = append(times.live, f.LiveMS-f.DetectionMS)
	times.wait = append(times.wait, float64(p.outage.Milliseconds()))
	if err := p.pair.Restart(p.ctx, victim); err != nil {
		t.Fatal(err)
	}
	p.primary, p.dead = survivor, ""
}

func (o takeovers) tell(t *testing.T, build string) {
	for _, row := range []struct {
		what string
		ms   []float64
	}{{"from the suspicion to the arbiter's block", o.claim}, {"from the suspicion to live", o.live}, {"the longest wait of a client", o.wait}} {
		if ms := slices.Sorted(slices.Values(row.ms)); len(ms) > 0 {
			t.Logf("%s, %s: %.0f ms in the median of %.0f", build, row.what, (ms[(len(ms)-1)/2]+ms[len(ms)/2])/2, ms)
		}
	}
}
