package hostcfg

import (
	"fmt"
	"time"
)

// The bounds of StallLimitMS. The lower one suspects after three heartbeats. The upper one stays
// below the 3 s after which a host without state starts a VM from its disk.
const minStallMS, maxStallMS = 50, 2000

// Stall is StallLimitMS as a duration.
func (c *Config) Stall() time.Duration { return time.Duration(c.StallLimitMS) * time.Millisecond }

func (c *Config) checkStall() error {
	if ms := c.StallLimitMS; ms != 0 && (ms < minStallMS || ms > maxStallMS) {
		return fmt.Errorf("stall_limit_ms %d is not between %d and %d", ms, minStallMS, maxStallMS)
	}
	return nil
}
