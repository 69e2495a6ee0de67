package daemon

import (
	"encoding/json"
	"fmt"
	"net/http"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/daemon/internal/journal"
	"github.com/duet-ft/duet/hvd/daemon/internal/partner/v020"
)

// TestEventsOfPair asks one host for the events of both, of which the partner's need many frames.
func TestEventsOfPair(t *testing.T) {
	const stored = 600
	a, b := pairOf(t)
	log, from := journal.Open(filepath.Join(b.dir, "events.log"), func(error) {}), time.Now().Add(-time.Minute)
	var want []string
	for i := range stored { // pages end among events of one time
		want = append(want, fmt.Sprintf("event %0100d", i))
		log.Add(api.Event{At: from.Add(time.Duration(i/50) * time.Second), Host: "b", VM: "old", What: want[i]})
	}
	log.Close()
	d := a.startInstance(t)
	endB := b.start(t)
	onA := inSession(t, a)
	read := func(query string) (lines []string, hosts map[string]bool) {
		answer, err := onA.Send(deadline(t), http.MethodGet, "/v1/events?"+query)
		if err != nil {
			t.Fatal(err)
		}
		defer answer.Body.Close()
		var list []api.Event
		if err := json.NewDecoder(answer.Body).Decode(&list); err != nil {
			t.Fatal(err)
		}
		if !slices.IsSortedFunc(list, func(x, y api.Event) int { return x.At.Compare(y.At) }) {
			t.Errorf("%s: not in the order of their times", query)
		}
		hosts = map[string]bool{}
		for _, e := range list {
			lines, hosts[e.Host] = append(lines, e.What), true
		}
		return lines, hosts
	}
	a.eventually(t, "all of the partner's events, once", func() bool { // a slow partner gives fewer
		lines, _ := read("pair=true&vm=old")
		_, hosts := read("pair=true")
		return slices.Equal(lines, want) && len(hosts) == 2
	})
	if _, hosts := read(""); len(hosts) != 1 || !hosts["a"] {
		t.Errorf("without pair=true: events of %v", hosts)
	}
	paged, err := v020.Events(deadline(t), d.link, time.Time{})
	if err != nil || len(paged) < stored || !slices.EqualFunc(paged[:stored], want, func(e api.Event, what string) bool { return e.What == what }) {
		t.Errorf("in the pages of 0.2.0: %d events, %v", len(paged), err)
	}
	endB()
	if _, hosts := read("pair=true"); len(hosts) != 1 || !hosts["a"] {
		t.Errorf("without the partner: events of %v", hosts)
	}
}
