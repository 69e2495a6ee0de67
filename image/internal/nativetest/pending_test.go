package nativetest

import (
	"strings"
	"testing"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/image/pairlab"
	"github.com/duet-ft/duet/image/tier"
)

func TestPendingChangesSurviveAFailover(t *testing.T) {
	tier.In(t, "ci")
	t.Parallel()
	d := startBadDay(t, pairlab.Config{FreeMiB: 64})
	d.addSwap()
	check(t, d.Keep(d.ctx, "before"))
	d.c.says(1, "vm set GUEST mtu=1400", "--next-start")
	d.c.says(1, "disk create GUEST logs 1M", "--next-start")
	d.c.says(0, "vm set GUEST memory=80M mtu=1400 --next-start", "is changed", "mtu from 1500 to 1400")
	d.c.says(0, "vm set GUEST memory=80M --next-start", "is unchanged")
	d.c.says(0, "vm withdraw GUEST mtu", "no pending change of mtu")
	d.c.says(0, "disk create GUEST logs 1M --next-start", "gets disk logs at its next start")
	d.c.says(0, "disk delete GUEST swap --next-start", "disk swap (1M) is deleted")
	d.c.says(0, "vm set GUEST --next-start", `"logs"`)

	// has expects the second disk of the guest, and a number of pending changes.
	has := func(host, disk string, pending int) {
		t.Helper()
		v, err := d.API(host).VM(d.ctx, pairlab.Guest)
		check(t, err)
		if v.Pending == nil {
			v.Pending = &[]api.PendingChange{}
		}
		if (*v.Disks)[1].Name != disk || len(*v.Pending) != pending || (v.MemoryMiB == 80) != (pending == 0) {
			t.Fatalf("on host %s: %d MiB, disks %+v, pending %+v", host, v.MemoryMiB, *v.Disks, *v.Pending)
		}
	}
	_, err := d.API("a").Act(d.ctx, pairlab.Guest, "test-failover")
	check(t, err)
	d.protectedOn("b")
	has("a", "swap", 3)
	has("b", "swap", 3)
	d.c.says(0, "vm show GUEST", "pending disks.logs", "to 80M")

	j, err := d.API("a").ApplyPending(d.ctx, pairlab.Guest)
	obeyPowerButton(d.ctx, t, d.Pair, "b")
	jobsOf(d.ctx, t, d.Pair)(j, err)
	awaitOnBoth(d.ctx, t, d.Pair, pairlab.Guest, "protected")
	has("a", "logs", 0)
	has("b", "logs", 0)
	d.c.says(0, "job list", "disk swap (1M) is deleted")
	d.c.says(0, "vm apply GUEST", "no pending changes")
	if said := d.c.duet(0, "vm set "+pairlab.Guest+" memory=80M --next-start"); strings.Contains(said, "is changed") || !strings.Contains(said, "is unchanged") {
		t.Errorf("nothing is changed, but: %s", said)
	}
	d.c.says(0, "vm set GUEST mtu=1400 --next-start", "is changed")
	stopGuest(d.ctx, t, d.Pair)
	d.c.says(0, "vm apply GUEST", "mtu from 1500 to 1400")
}
