package vmproc

import (
	"testing"
	"time"

	"github.com/duet-ft/duet/ftlink/pair"
)

// TestFailoverTimes measures failovers from the events that tell of them, as ftlink/pair does.
func TestFailoverTimes(t *testing.T) {
	type role = pair.Role
	begin := time.Unix(1000, 0)
	for _, c := range []struct {
		name, cause string
		through     []role // one each 100 ms
	}{
		{"a suspicion that was none", "", []role{pair.Secondary, pair.Consuming, pair.Secondary, pair.Standby, pair.Starting, pair.Fencing, pair.Alone}},
		{"a failover", "why 3", []role{pair.Secondary, pair.Consuming, pair.Secondary, pair.Consuming, pair.Claiming, pair.Fencing, pair.Alone}},
		{"one of a copy that diverged", "why 2", []role{pair.Secondary, pair.Diverged, pair.Consuming, pair.Claiming, pair.Fencing, pair.Alone}},
	} {
		n := &news{heard: begin}
		for i, r := range c.through[1:] {
			e := pair.Event{From: c.through[i], Role: r, What: "why " + string(rune('1'+i))}
			n.time(e, begin.Add(time.Duration(i+1)*100*time.Millisecond))
			if r == pair.Fencing {
				n.reissued(7)
				n.heard = begin.Add(time.Duration(i+1) * 100 * time.Millisecond) // changes nothing
			}
		}
		f := n.failover
		if c.cause == "" {
			if f != nil {
				t.Errorf("%s: %+v", c.name, f)
			}
			continue
		}
		live := 100 * float64(len(c.through)-1)
		if f == nil || f.Cause != c.cause || f.DetectionMS != live-300 || f.ClaimMS != live-100 || f.LiveMS != live || f.Reissued != 7 {
			t.Errorf("%s: %+v", c.name, f)
		}
	}
}
