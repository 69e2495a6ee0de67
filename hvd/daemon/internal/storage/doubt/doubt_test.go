package doubt

import (
	"slices"
	"testing"
	"time"
)

// TestAcknowledgesOnlyWhatWasSeen has a second error meet an acknowledgement while the hosts are
// apart, on a clock that has gone back.
func TestAcknowledgesOnlyWhatWasSeen(t *testing.T) {
	now := time.Unix(1e9, 0)
	a := Ledger{}.Raise("a", now, []string{"db"})
	b := Ledger{}.Merge(a).Acknowledge()
	if _, _, open := a.Merge(b).Open(); open {
		t.Error("the partner's acknowledgement doesn't count")
	}
	a = a.Raise("a", now.Add(-time.Hour), []string{"web"})
	for _, l := range []Ledger{a.Merge(b), b.Merge(a)} {
		if since, vms, open := l.Open(); !open || !since.Equal(now) || !slices.Equal(vms, []string{"db", "web"}) {
			t.Errorf("open %t since %v for %v", open, since, vms)
		}
	}
	if _, vms, _ := a.Acknowledge().Raise("a", now, []string{"mail"}).Open(); !slices.Equal(vms, []string{"mail"}) {
		t.Errorf("a new error names %v", vms)
	}
}
