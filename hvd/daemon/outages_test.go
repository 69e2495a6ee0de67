package daemon

import (
	"strings"
	"testing"
	"time"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/daemon/internal/partner/link"
)

// TestOutages has a host whose own events and whose partner tell of outages. What the partner tells is bounded.
func TestOutages(t *testing.T) {
	h := newHost(t, goodConfig)
	d := h.startInstance(t)
	at := time.Now().Add(-time.Hour).UTC()
	d.report.Keep(
		api.Event{At: at, VM: "db", From: "primary", Role: "resolving", Cause: "the secondary is silent", What: "the secondary is silent; effects wait until the block is won"},
		api.Event{At: at.Add(time.Minute), VM: "db", From: "pairing", Role: "primary", What: "protected: PAIR(3, a, b, seed 1.1)"},
	)
	theirs := []api.Outage{{VMs: []string{"mail", "more"}, From: &at, Importance: "!", Predicate: strings.Repeat("a", 700), Text: "lies"}}
	for range 60 { // more than are kept
		theirs = append(theirs, theirs[0])
	}
	h.hear(t, link.Message{Outages: theirs})
	list := d.monitor.Outages(deadline(t))
	if len(list) != 2 || list[0].Text != "db ran without protection: host b didn't answer." || list[0].To == nil {
		t.Fatalf("own outages: %+v", list)
	}
	if o := list[1]; len(o.VMs) != 1 || o.Importance != api.ImportantRisk || len(o.Text) > 600 || !strings.HasPrefix(o.Text, "mail aaa") {
		t.Errorf("the partner's outage became %+v", o)
	}
}
