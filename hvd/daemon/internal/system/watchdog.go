package system

import (
	"context"

	"github.com/duet-ft/duet/hvd/alive"
	"github.com/duet-ft/duet/hvd/daemon/internal/journal"
	"github.com/duet-ft/duet/hvd/daemon/internal/supervise"
)

// FeedWatchdog sends the daemon's heartbeat to the host's watchdog in dir, until ctx ends. Before
// each beat it calls probe, so a deadlock in the daemon stops the beats and restarts the host.
// probe must not wait for the volume, the partner or the host's disk, since guests can run without
// them.
func FeedWatchdog(ctx context.Context, dir string, report *journal.Reporter, probe func()) {
	const name = "hvd"
	for again := true; again; again = supervise.Sleep(ctx, alive.BeatEvery) {
		probe()
		if err := alive.Beat(dir, name); err != nil {
			report.LogChange("alive", "the watchdog can't be told that this daemon works: "+err.Error())
		}
	}
	if err := alive.End(dir, name); err != nil {
		report.Log("the watchdog: " + err.Error())
	}
}
