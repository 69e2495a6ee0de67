package main

import (
	"io"

	"github.com/duet-ft/duet/hvd/api"
)

// showCheckpoints prints what a VM with checkpoints has in place of lockstep's figures.
func showCheckpoints(w io.Writer, v api.VM) {
	row(w, "lockstep only", "recordings, which this VM therefore can't make")
	c := v.Checkpoints
	if c == nil {
		return
	}
	row(w, "log", "%d bytes", v.Counters.LogBytes)
	row(w, "checkpoints", "%d, of %d pages on average", c.Count, c.Pages/max(1, c.Count))
	if v.Live && c.PauseMedianMS > 0 { // only a primary pauses
		row(w, "checkpoint pause", "%.2f ms, 99 %% below %.2f ms", c.PauseMedianMS, c.PauseP99MS)
		row(w, "slowed down", "%d %% of the last 10 seconds", c.SlowedPercent)
	}
}
