package boottest

import (
	"flag"
	"slices"
	"testing"

	"github.com/duet-ft/duet/image/disk"
	"github.com/duet-ft/duet/image/pairlab"
	"github.com/duet-ft/duet/image/updates"
)

var (
	againstFlag = flag.String("against", "", "run TestFailoverAgainst with this commit on host b")
	roundsFlag  = flag.Int("rounds", 5, "how often each host takes over in TestFailoverAgainst")
)

// TestFailoverAgainst measures what a change costs a failover. Host a runs today's sources and host b an earlier commit. They are killed in turn
// under load, so a computer that gets slower meanwhile slows both alike. The times are printed and not judged; a lost write or connection fails.
func TestFailoverAgainst(t *testing.T) {
	if *againstFlag == "" {
		t.Skip("make bench AGAINST=COMMIT runs it")
	}
	needPair(t)
	earlier, err := updates.ReleasedImage(t.Context(), t.TempDir(), *againstFlag)
	if err != nil {
		t.Fatal(err)
	}
	p := startPair(t, pairlab.Config{HostImage: map[string]*disk.Image{pairlab.Names[1]: earlier}})
	p.use(t)
	claim, live := map[string][]float64{}, map[string][]float64{}
	for range 2 * *roundsFlag {
		victim := p.losePrimary(t)
		survivor := p.pair.Peer(victim)
		vm, err := p.look(survivor)
		if err != nil || vm.Failover == nil {
			t.Fatalf("host %s doesn't tell how it took over: %v", survivor, err)
		}
		f := vm.Failover
		t.Logf("host %s: %.0f ms from the suspicion to the arbiter's block, %.0f to live", survivor, f.ClaimMS-f.DetectionMS, f.LiveMS-f.DetectionMS)
		claim[survivor] = append(claim[survivor], f.ClaimMS-f.DetectionMS)
		live[survivor] = append(live[survivor], f.LiveMS-f.DetectionMS)
		if err := p.pair.Restart(p.ctx, victim); err != nil {
			t.Fatal(err)
		}
		p.primary, p.dead = survivor, ""
	}
	for i, sources := range []string{"today's sources", *againstFlag} {
		host := pairlab.Names[i]
		t.Logf("%s, from the suspicion in ms: to the arbiter's block %.0f, to live %.0f", sources, slices.Sorted(slices.Values(claim[host])), slices.Sorted(slices.Values(live[host])))
	}
}
