package eventtext

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/datadriven"

	"github.com/duet-ft/duet/ftlink/pair"
	"github.com/duet-ft/duet/hvd/api"
)

// TestOutages reads lines of "time VM from > role what" and lists what an owner is told.
func TestOutages(t *testing.T) {
	datadriven.RunTest(t, "testdata/outages", func(t *testing.T, d *datadriven.TestData) string {
		var hosts [][]api.Outage
		for _, part := range strings.Split(d.Input, "\n---\n") {
			host, rest, _ := strings.Cut(part, "\n")
			partner := map[string]string{"anna": "bert", "bert": "anna"}[host]
			var events []api.Event
			for _, line := range strings.Split(rest, "\n") {
				events = append(events, parseEvent(t, host, line))
			}
			hosts = append(hosts, Outages(events, partner))
		}
		var b strings.Builder
		for _, o := range Join(hosts...) {
			at := func(t *time.Time) string {
				if t == nil {
					return "?"
				}
				return t.Format("15:04")
			}
			fmt.Fprintf(&b, "%s to %s, %s: %s\n", at(o.From), at(o.To), o.Importance, o.Text)
		}
		return b.String()
	})
}

func parseEvent(t *testing.T, host, line string) api.Event {
	t.Helper()
	fields := strings.SplitN(line, " ", 3)
	at, err := time.Parse("15:04", fields[0])
	if err != nil {
		t.Fatal(err)
	}
	e := api.Event{Host: host, At: at, VM: strings.Trim(fields[1], "-"), What: fields[2]}
	if from, rest, ok := strings.Cut(fields[2], " > "); ok {
		e.From = from
		e.Role, e.What, _ = strings.Cut(rest, " ")
		if cause, _, ok := strings.Cut(e.What, "; effects"); ok {
			e.Cause = cause
		}
	}
	return e
}

// FuzzOutages has journals of any content: there is an end to each outage, and none ends before it began.
func FuzzOutages(f *testing.F) {
	f.Add([]byte(`[{"at":"2026-01-02T15:04:05Z","vm":"db","from":"primary","role":"resolving","cause":"the secondary is silent","what":"x"},
		{"at":"2026-01-02T15:05:05Z","vm":"db","from":"resolving","role":"standby","what":"the copy crashed"},
		{"at":"2026-01-02T15:05:06Z","what":"hvd started, version 1"}]`))
	f.Fuzz(func(t *testing.T, journal []byte) {
		var events []api.Event
		if json.Unmarshal(journal, &events) != nil {
			return
		}
		for i := 1; i < len(events); i++ {
			if events[i].At.Before(events[i-1].At) {
				return // a journal is in the order of times
			}
		}
		own := Outages(events, "b")
		for _, o := range Join(own, own) {
			if o.Text == "" || o.From != nil && o.To != nil && o.To.Before(*o.From) {
				t.Errorf("%+v", o)
			}
		}
	})
}

// TestIdleOutages: a VM that waits for its turn, or hangs, doesn't do its work.
func TestIdleOutages(t *testing.T) {
	var events []api.Event
	for i, e := range []api.Event{
		{Reason: api.ReasonStartWaits},
		{Reason: api.ReasonStartWaits},
		{Reason: api.ReasonTurnCame},
		{Reason: api.ReasonGuestHung},
		{Reason: api.ReasonGuestGoesOn},
		{Reason: api.ReasonGuestHung},
		{From: "stopping", Role: "standby"},
		{Reason: api.ReasonGuestHung},
	} {
		for _, e.VM = range []string{"db", "web"} {
			e.At = time.Date(2026, 3, 4, i, 0, 0, 0, time.UTC)
			events = append(events, e)
		}
	}
	var got []string
	for _, o := range Join(Outages(events, "b")) {
		got = append(got, fmt.Sprint(o.From.Hour(), " ", o.To != nil, " ", o.Text))
	}
	const want = "0 true db and web waited for their turn to start.|3 true db and web hung.|5 true db and web hung.|7 false db and web hang."
	if strings.Join(got, "|") != want {
		t.Errorf("%q", got)
	}
}

func TestShutdownOutages(t *testing.T) {
	at := func(hour int) time.Time { return time.Date(2026, 3, 4, hour, 0, 0, 0, time.UTC) }
	begins := api.Event{At: at(1), Reason: api.ReasonShutdownBegins, Values: api.Values{}.With("detail", "no power")}
	parked := api.Event{At: at(2), VM: "db", Reason: pair.ReasonParked, From: "stopping", Role: "standby"}
	boots := api.Event{At: at(3), Reason: api.ReasonHostStarted}
	starts := api.Event{At: at(4), VM: "db", Reason: pair.ReasonStarting, CauseReason: pair.ReasonParked, From: "standby", Role: "starting"}
	follows := api.Event{At: at(5), VM: "db", From: "standby", Role: "secondary"}
	hour := func(t *time.Time) any {
		if t == nil {
			return "?"
		}
		return t.Hour()
	}
	const text = " db was shut down with its host: no power."
	for name, c := range map[string]struct {
		a, b []api.Event
		want string
	}{
		"still down":         {[]api.Event{begins, parked, boots}, nil, "2-?" + text},
		"same host":          {[]api.Event{begins, parked, boots, starts}, nil, "2-4" + text},
		"other host":         {[]api.Event{begins, parked}, []api.Event{starts}, "2-4" + text},
		"first host returns": {[]api.Event{begins, parked, follows}, []api.Event{starts}, "2-4" + text},
		"first host is off":  {nil, []api.Event{starts}, "?-4 db was shut down with its host."},
	} {
		got := ""
		for _, o := range Join(Outages(c.a, "b"), Outages(c.b, "a")) {
			got += fmt.Sprintf("%v-%v %s", hour(o.From), hour(o.To), o.Text)
		}
		if got != c.want {
			t.Errorf("%s: %q, want %q", name, got, c.want)
		}
	}
}

// The host that ran the guest has the exact event, and its partner has a verdict seconds later.
func TestCrashIsOneOutage(t *testing.T) {
	at := time.Date(2026, 3, 4, 5, 6, 0, 0, time.UTC)
	runs := api.Event{At: at.Add(9 * time.Second), VM: "db", From: "fencing", Role: "solo"}
	over := api.Event{At: at.Add(8 * time.Second), VM: "db", Reason: api.ReasonOutageOver}
	crashed := api.Event{At: at, VM: "db", Reason: api.ReasonGuestCrashed, CauseReason: api.ReasonTripleFault, Values: api.ValuesOf("detail", "oops")}
	down := api.Event{At: at.Add(4 * time.Second), VM: "db", Reason: api.ReasonIsDown, Values: api.ValuesOf("detail", "stays off: it fails at boot")}
	got := Join(Outages([]api.Event{crashed, runs}, "b")[:1], Outages([]api.Event{down, over}, "a"))
	if len(got) != 1 || got[0].Text != "db was down: it had a triple fault: oops." || got[0].To.Sub(*got[0].From) != 9*time.Second {
		t.Errorf("%+v", got)
	}
}

func TestMarkRepeats(t *testing.T) {
	var events []api.Event
	var want string
	for _, line := range []string{
		"0 a mirror-degraded x risk", "1 a mirror-disk-failed a risk", "1 b mirror-degraded x detail", "2 b mirror-disk-failed b risk",
		"3 b mirror-degraded x risk", "4 a mirror-resyncing 5min risk", "5 b mirror-resyncing 4min detail",
		"6 a partner-down x risk", "6 b partner-down x risk", "60 a mirror-degraded x risk",
	} {
		e, second, importance := api.Event{Importance: risk}, int64(0), ""
		if _, err := fmt.Sscan(line, &second, &e.Host, &e.Reason, &e.What, &importance); err != nil {
			t.Fatal(err)
		}
		e.At = time.Unix(second, 0)
		events, want = append(events, e), want+importance+" "
	}
	MarkRepeats(events)
	got := ""
	for _, e := range events {
		got += e.Importance + " "
	}
	if got != want {
		t.Errorf("got %s\nwant %s", got, want)
	}
}
