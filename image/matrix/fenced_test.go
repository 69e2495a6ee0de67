package matrix

import (
	"testing"
	"time"

	"github.com/duet-ft/duet/ftlink/pair"
	"github.com/duet-ft/duet/hvd/api"
)

func TestOnlyAClaimAfterRejoiningExcusesAWrite(t *testing.T) {
	rejoined := api.Event{At: time.Unix(10, 0), Reason: pair.ReasonCopyComplete}
	claims := api.Event{At: time.Unix(20, 0), Reason: pair.ReasonClaiming}
	for name, c := range map[string]struct {
		events  []api.Event
		wroteAt int64
		want    bool
	}{
		"its disk heartbeat":  {[]api.Event{rejoined, claims}, 20, true},
		"a late write":        {[]api.Event{rejoined, claims}, 9, false},
		"a secondary's write": {[]api.Event{rejoined}, 20, false},
		"it never rejoined":   {[]api.Event{claims}, 20, false},
	} {
		if got := claimsAfterRejoining(c.events, time.Unix(c.wroteAt, 0)); got != c.want {
			t.Errorf("%s: excused: %v", name, got)
		}
	}
}
