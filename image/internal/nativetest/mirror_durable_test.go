package nativetest

import (
	"testing"

	"github.com/duet-ft/duet/image/pairlab"
	"github.com/duet-ft/duet/image/tier"
)

// TestReleasedMirrorKeepsCommits has a new host's guest commit with FUA on a mirror whose other half
// is release 0.3.0. That knows no durable write, so each commit must flush its disk.
func TestReleasedMirrorKeepsCommits(t *testing.T) {
	tier.In(t, "native")
	t.Parallel()
	const old, current = "a", "b"
	for name, leader := range map[string]string{"old-follows": current, "old-leads": old} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			d := startBadDay(t, pairlab.Config{Target: pairlab.Mirror, HostNative: map[string]string{old: releasedProgram(t, "host")}})
			follower := d.Peer(leader)
			check(t, errorOf(d.WaitMirrored(d.ctx)), errorOf(d.WaitProtected(d.ctx)), d.Kill(follower))
			check(t, d.Keep(d.ctx, "alone"), d.Restart(d.ctx, follower))
			if got, err := d.WaitMirrored(d.ctx); got != leader || err != nil {
				t.Fatalf("host %s leads: %v", got, err)
			}
			d.protectedOn(leader)
			if leader == old {
				check(t, d.API(current).PartnerAct(d.ctx, pairlab.Guest, "switchover"))
				d.protectedOn(current)
			}
			before := d.Disks(old)[0].Counts().Flushes
			d.commitBatch("durable")
			if flushes := d.Disks(old)[0].Counts().Flushes - before; flushes < batchSize {
				t.Errorf("the old host has flushed %d times for %d commits", flushes, batchSize)
			}
			check(t, d.Kill(old), d.Kill(current))
			for _, host := range pairlab.Names {
				if n := storedOf(t, d.Disks(host)[0].Path(), "durable"); n != batchSize {
					t.Errorf("after the power cut, host %s has %d of %d commits", host, n, batchSize)
				}
			}
		})
	}
}
