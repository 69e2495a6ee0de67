package eventtext

import (
	"strings"
	"testing"
	"time"

	"github.com/duet-ft/duet/ftlink/tenfold"
	"github.com/duet-ft/duet/hvd/api"
)

func TestTenfold(t *testing.T) {
	tenfold.Check(t, "braces in a line", 1000, func(n int) tenfold.Parse {
		e := api.Event{What: "disk " + strings.Repeat("{vm} was ", n) + "deleted"}
		return func() (int, error) { return strings.Count(Explain(e, "b").Text, "{vm}"), nil }
	})
	tenfold.Check(t, "outages in events", 100, func(n int) tenfold.Parse {
		events := hangs(n)
		return func() (int, error) { return len(Outages(events, "b")), nil }
	})
	tenfold.Check(t, "outages that both hosts tell", 200, func(n int) tenfold.Parse {
		list := Outages(hangs(n), "b")
		return func() (int, error) { return len(Join(list, list)), nil }
	})
}

// hangs are the events of a guest that hangs n times, once in an hour.
func hangs(n int) (events []api.Event) {
	for i := range n {
		at := time.Date(2026, 3, 4, i, 0, 0, 0, time.UTC)
		events = append(events, api.Event{At: at, VM: "db", Reason: api.ReasonGuestHung},
			api.Event{At: at.Add(time.Minute), VM: "db", Reason: api.ReasonGuestGoesOn})
	}
	return events
}
