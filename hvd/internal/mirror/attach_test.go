package mirror

import (
	"strings"
	"testing"
	"time"
)

func TestFailedDiskBacksOff(t *testing.T) {
	var f fault
	now := time.Now()
	for _, c := range []struct {
		name        string
		times       int
		apart, want time.Duration
	}{
		{"tried each second while no host serves", 20, time.Second, firstRetry},
		{"failing again after its pause", 3, time.Minute, 8 * firstRetry},
		{"after progress in its resync", 5, time.Minute, 8 * firstRetry},
		{"for hours", 20, lastRetry + time.Second, lastRetry},
		{"after a day without a fault", 1, 24 * time.Hour, firstRetry},
	} {
		for range c.times {
			now = now.Add(c.apart)
			f = f.next(c.name, now, strings.Contains(c.name, "progress"))
		}
		if f.pause != c.want {
			t.Errorf("%s: a pause of %v, want %v", c.name, f.pause, c.want)
		}
	}
}
