package backup

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"
)

func TestNarrow(t *testing.T) {
	for name, c := range map[string]struct {
		backups string // origin:UUID, oldest first; the pair is north
		wanted  Wanted
		newest  int // -1: refused
	}{
		"another site":           {"north:x south:y", Wanted{"X", true}, 0},
		"a rehearsal":            {"north:x south:x", Wanted{"x", true}, 0},
		"a deleted VM":           {"north:x south:y", Wanted{}, 0},
		"a name of two VMs":      {"north:x north:y", Wanted{"x", true}, 0},
		"both deleted":           {"north:x north:y", Wanted{}, -1},
		"after a disaster":       {"south:x south:x", Wanted{}, 1},
		"a standby site":         {"south:x south:x", Wanted{"x", true}, 1},
		"two foreign pairs":      {"south:x west:x", Wanted{}, -1},
		"only a stranger's":      {"south:y", Wanted{"x", true}, -1},
		"a stranger's beside it": {"south:y", Wanted{"x", false}, 0},
		"made by hand":           {"north:x :x", Wanted{"x", true}, 1},
		"a damaged manifest":     {"north:x north: south:", Wanted{"x", true}, 1},
	} {
		var all []Candidate
		for i, text := range strings.Fields(c.backups) {
			origin, uuid, _ := strings.Cut(text, ":")
			id := fmt.Sprintf("%s-%s%06x", time.Unix(1e9, 0).UTC().Format(idTime), originTag(origin), i)
			all = append(all, Candidate{ID: id, UUID: uuid, Own: origin == "north"})
		}
		list, err := c.wanted.Narrow(all)
		if c.newest < 0 && (!errors.Is(err, ErrAmbiguous) || !strings.Contains(err.Error(), all[0].ID)) ||
			c.newest >= 0 && (err != nil || list[len(list)-1] != all[c.newest]) {
			t.Errorf("%s: %v, %v", name, list, err)
		}
	}
}
