package nativetest

import (
	"testing"

	"github.com/duet-ft/duet/image/lab/drive"
	"github.com/duet-ft/duet/image/load"
	"github.com/duet-ft/duet/image/pairlab"
	"github.com/duet-ft/duet/image/tier"
)

// TestMirrorCommitsWithoutFlush waits for a run of commits in which neither disk is flushed, and
// cuts the power of both hosts right behind it. Only FUA can have made those commits durable.
func TestMirrorCommitsWithoutFlush(t *testing.T) {
	tier.In(t, "ci")
	t.Parallel()
	const run, tries = 10, 100 // stamps and the mirror's own records cause flushes every few seconds
	ctx, pair := startPair(t, pairlab.Config{Target: pairlab.Mirror})
	check(t, errorOf(pair.WaitMirrored(ctx)))
	clients, err := load.Start(ctx, load.Config{Dial: pair.Dial, Clients: 1, Slots: 200})
	check(t, err)
	defer clients.Close()
	flushes := func() int64 { return pair.Disks("a")[0].Counts().Flushes + pair.Disks("b")[0].Counts().Flushes }
	for try, before := 0, int64(-1); flushes() != before; try++ {
		if try == tries {
			t.Fatalf("each of %d runs of %d commits has flushed a disk", tries, run)
		}
		before = flushes()
		for range run {
			check(t, clients.Answered(ctx))
		}
	}
	setFaults := func(f drive.Faults) {
		for _, host := range pairlab.Names {
			pair.Disks(host)[0].Set(f)
		}
	}
	setFaults(drive.Faults{Hang: true}) // else the second host's takeover flushes before it dies
	check(t, pair.Kill("a"), pair.Kill("b"))
	setFaults(drive.Faults{})
	check(t, pair.Boot("a"), pair.Boot("b"))
	check(t, pair.WaitHost(ctx, "a"))
	check(t, pair.StartGuest(ctx, "a"))
	clients.Cut()
	r, err := clients.Check(ctx)
	check(t, err)
	if r.Acknowledged < run || !r.OK() {
		t.Errorf("%d acknowledged writes, %d lost: %v", r.Acknowledged, r.Lost, r.Findings)
	}
}
