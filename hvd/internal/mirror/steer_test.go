package mirror

import (
	"testing"
	"time"
)

func TestPaceNoticesInitiators(t *testing.T) {
	var pc pace
	now, requests := time.Now(), int64(1e6)
	for _, c := range []struct {
		name        string
		every, wait int // ms between requests, and that each takes
		busy        bool
	}{
		{"heartbeats", 100, 20, false},
		{"a committer behind the comparisons", 100, 90, true},
		{"heartbeats again", 100, 20, false},
		{"a committer on a fast disk", 2, 0, true},
		{"a request that is stuck", 1000, 1000, true},
	} {
		for ms := range 1000 {
			if ms%c.every == 0 {
				requests++
			}
			now = now.Add(time.Millisecond)
			pc.observe(now, requests, ms%c.every < c.wait)
		}
		if pc.busy != c.busy {
			t.Errorf("%s: busy is %v", c.name, pc.busy)
		}
	}
}
