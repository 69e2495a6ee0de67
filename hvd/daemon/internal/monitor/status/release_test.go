package status

import (
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/duet-ft/duet/hvd/api"
)

func TestOldReleaseChangesNothingElse(t *testing.T) {
	due := time.Date(2030, 9, 15, 0, 0, 0, 0, time.UTC)
	for now, old := range map[time.Time]bool{
		time.Unix(0, 0): false, due.Add(-time.Second): false, due: true, due.AddDate(500, 0, 0): true,
	} {
		f := Facts{Now: now, Host: api.Host{Name: "a", Version: "1.4", KVM: "ok", Volume: "ok"}}
		undated := Of(f)
		f.ReleaseDate = "2030-03-15"
		s := Of(f)
		if old && !strings.HasPrefix(s.OldRelease, "Release 1.4 of 2030-03-15 ") || !old && s.OldRelease != "" {
			t.Errorf("at %v: %q", now, s.OldRelease)
		}
		s.OldRelease = ""
		if diff := cmp.Diff(undated, s); diff != "" {
			t.Errorf("at %v: %s", now, diff)
		}
	}
}
