package upkeep

import (
	"strings"
	"testing"
	"time"

	"github.com/duet-ft/duet/ftlink/pair"
	"github.com/duet-ft/duet/hvd/api"
)

// conduct is what a guest does in one second.
type conduct struct {
	ticks   bool
	reacts  bool // to a question, if only by turning it down
	agent   bool
	port    bool
	excused bool
	unasked bool // questions don't go out
}

var (
	works  = conduct{ticks: true, reacts: true, agent: true}
	frozen = conduct{}
)

// story is what a watch has made of a guest: the seconds at which something was ordered, 0 for never.
type story struct{ hangs, goesOn, restart, up int }

// watched plays some seconds of a guest's life, and counts the questions to its agent.
func watched(r Rules, rec *api.GuestRecord, seconds int, does func(now int) conduct) (st story, asked int) {
	var w Watch
	var s Sight
	var o Orders
	once := func(at *int, now int, is bool) {
		if is && *at == 0 {
			*at = now
		}
	}
	for now := 1; now <= seconds; now++ {
		c := does(now)
		asks := o.AskAgent && !c.unasked
		if c.ticks || asks && c.reacts {
			s.Signs++
		}
		s.Clock, s.Excused = time.Duration(now)*second, c.excused
		s.AgentAnswered, s.AgentSilent, s.PortAnswered = asks && c.agent, asks && !c.agent, o.TryPort && c.port
		if o = w.Look(s.Clock, r, s, rec); o.AskAgent {
			asked++
		}
		once(&st.hangs, now, o.Hangs)
		once(&st.goesOn, now, o.GoesOn)
		once(&st.restart, now, o.Restart)
		once(&st.up, now, rec.UpAtNS != 0)
	}
	return st, asked
}

// then is a guest that works for 100 s, and does something else until some second, and then a third thing.
func then(c conduct, until int, last conduct) func(int) conduct {
	return func(now int) conduct {
		switch {
		case now <= 100:
			return works
		case now <= until:
			return c
		}
		return last
	}
}

func TestWatch(t *testing.T) {
	always := func(c conduct) func(int) conduct { return func(int) conduct { return c } }
	for name, c := range map[string]struct {
		does func(int) conduct
		want story
	}{
		"it works":                           {always(works), story{up: 2}},
		"it freezes":                         {then(frozen, never, works), story{up: 2, hangs: 160, restart: 220}},
		"it freezes, and goes on":            {then(frozen, 200, works), story{up: 2, hangs: 160, goesOn: 201}},
		"it freezes for less than a minute":  {then(frozen, 159, works), story{up: 2}},
		"it sleeps without ticks":            {then(conduct{reacts: true, agent: true}, never, works), story{up: 2}},
		"its agent has ended":                {then(conduct{ticks: true}, never, works), story{up: 2}},
		"it sleeps, and its agent has ended": {then(conduct{reacts: true}, never, works), story{up: 2}},
		"it waits for its volume":            {then(conduct{excused: true}, 3000, works), story{up: 2}},
		"it is frozen after that wait":       {then(conduct{excused: true}, 1000, frozen), story{up: 2, hangs: 1060, restart: 1120}},
		"it can't be asked":                  {then(conduct{unasked: true}, never, works), story{up: 2}},
		"it sits in its firmware":            {always(conduct{ticks: true}), story{}},
		"it has no agent, and is silent":     {always(frozen), story{}},
	} {
		if got, _ := watched(Rules{RestartHung: 2 * time.Minute}, &api.GuestRecord{}, 3600, c.does); got != c.want {
			t.Errorf("%s: %+v, want %+v", name, got, c.want)
		}
	}
	if got, _ := watched(Rules{}, &api.GuestRecord{}, 3600, then(frozen, never, works)); got != (story{up: 2, hangs: 160}) {
		t.Errorf("a user wants no restart: %+v", got)
	}
	if got, _ := watched(Rules{}, &api.GuestRecord{Agent: true, UpAtNS: 1}, 100, always(frozen)); got.hangs != 61 {
		t.Errorf("a guest that hangs, and whose agent has answered on the other host: %+v", got)
	}
	opens := func(now int) conduct { return conduct{ticks: true, agent: true, port: now >= 50} }
	if got, _ := watched(Rules{Port: 5432}, &api.GuestRecord{}, 100, opens); got != (story{up: 50}) {
		t.Errorf("a port that opens after the agent has answered: %+v", got)
	}
}

// TestWatchIsCheap: each question is an input in the log of a guest that may be idle.
func TestWatchIsCheap(t *testing.T) {
	for c, most := range map[conduct]int{works: 1, {ticks: true}: 300 + 50} {
		if _, asked := watched(Rules{}, &api.GuestRecord{}, 3600, func(int) conduct { return c }); asked > most {
			t.Errorf("%+v is asked %d times in an hour", c, asked)
		}
	}
}

// TestLeaving: a guest that hangs as it shuts down isn't started again.
func TestLeaving(t *testing.T) {
	var w Watch
	rules, s := Rules{RestartHung: time.Minute}, Sight{Leaving: true, AgentSilent: true}
	for now := range 300 {
		if w.Look(time.Duration(now)*second, rules, s, &api.GuestRecord{Agent: true}).Restart {
			t.Fatal("it is restarted")
		}
	}
	if hung, _, in := w.Hung(rules, s); !hung || in != 0 {
		t.Errorf("hung: %t, restart in %d s", hung, in)
	}
}

// TestTries boots a guest again and again that lives for some seconds, on hosts that take turns and tell each other their records.
func TestTries(t *testing.T) {
	for name, c := range map[string]struct {
		lives int
		does  func(int) conduct
		how   api.Reason
		boots int // until it stays off
	}{
		"its kernel panics":            {15, func(int) conduct { return conduct{ticks: true} }, pair.ReasonGuestReset, Tries},
		"it has a triple fault":        {0, nil, api.ReasonTripleFault, Tries},
		"its machine crashes":          {0, nil, pair.ReasonCopyCrashed, Tries},
		"it panics when it is just up": {25, func(int) conduct { return works }, pair.ReasonGuestReset, Tries},
		"it hangs when it is just up":  {600, func(now int) conduct { return map[bool]conduct{true: works}[now < 10] }, api.ReasonGuestHung, Tries},
		"a user reboots it":            {40, func(int) conduct { return works }, pair.ReasonGuestReset, never},
		"the same without an agent":    {181, func(int) conduct { return conduct{ticks: true} }, pair.ReasonGuestReset, never},
		"it hangs after a while":       {600, then(frozen, never, works), api.ReasonGuestHung, never},
	} {
		var hosts [2]api.GuestRecord
		epoch := uint64(1)
		change := func(on int, do func(*api.GuestRecord)) {
			do(&hosts[on])
			if Stamp(&hosts[on], epoch); Newer(hosts[on], hosts[1-on]) {
				hosts[1-on] = hosts[on]
			}
		}
		for range 2 { // a user's start tries again
			change(1, Asked)
			boots := 0
			for ; !hosts[0].GivenUp && boots < 20; boots++ {
				epoch++
				change(boots%2, Booted)
				change(boots%2, func(r *api.GuestRecord) { watched(Rules{}, r, c.lives, c.does) })
				change(boots%2, func(r *api.GuestRecord) { Ended(r, End{Cause: c.how, Console: []byte("last words\r\n")}) })
			}
			if boots != min(c.boots, 20) || hosts[0] != hosts[1] || hosts[0].GivenUp && hosts[0].LastWords != "last words" {
				t.Errorf("%s: %d boots, want %d: %+v", name, boots, c.boots, hosts)
			}
		}
	}
}

func TestRecord(t *testing.T) {
	r := api.GuestRecord{FailedBoots: Tries - 1}
	watched(Rules{}, &r, 40, func(int) conduct { return works })
	if Ended(&r, End{Cause: pair.ReasonGuestReset}).Failed || r.FailedBoots != 0 || !r.Due {
		t.Errorf("one boot has gone well, and the guest reboots: %+v", r)
	}
	if Booted(&r); r != (api.GuestRecord{}) {
		t.Errorf("a new guest has inherited %+v", r)
	}
	r = api.GuestRecord{FailedBoots: Tries, GivenUp: true}
	if Ended(&r, End{Cause: pair.ReasonGuestReset}); r.GivenUp || r.FailedBoots != 1 {
		t.Errorf("it was started on a host that told nothing: %+v", r)
	}
	own := api.GuestRecord{UUID: "u", Epoch: 5, Serial: 9}
	for told, want := range map[api.GuestRecord]bool{
		own: false, {UUID: "u", Epoch: 5, Serial: 10}: true, {UUID: "u", Epoch: 6, Serial: 1}: true,
		{UUID: "u", Epoch: 4, Serial: 99}: false, {UUID: "deleted", Epoch: 99}: false,
	} {
		if Newer(told, own) != want {
			t.Errorf("%+v is newer: %t", told, !want)
		}
	}
}

func TestLastWords(t *testing.T) {
	for console, want := range map[string]string{
		"":                                   "",
		"one\r\n two \x1b\xff three\r\n\r\n": "two three",
		"[ 1.0] Kernel panic - not syncing: no root\r\n[ 1.1] Rebooting in 10 seconds..\r\n": "Kernel panic - not syncing: no root",
		"Kernel panic - not syncing: no root\r\n---[ end Kernel panic - not sy":              "Kernel panic - not syncing: no root",
		strings.Repeat("x", 1000): strings.Repeat("x", maxWords),
	} {
		if got := LastWords([]byte(console)); got != want {
			t.Errorf("%q: %q, want %q", console, got, want)
		}
	}
}

func TestAddressesAreAskedOfAnAgentEverLessOften(t *testing.T) {
	for agent, want := range map[bool]int{false: 0, true: 64} {
		var w Watch
		rec, asked := api.GuestRecord{Agent: agent}, 0
		for second := range 3600 {
			if w.Look(time.Duration(second)*time.Second, Rules{}, Sight{Signs: uint64(second)}, &rec).AskAddresses {
				asked++
			}
		}
		if asked != want {
			t.Errorf("agent: %t; asked %d times in an hour, want %d", agent, asked, want)
		}
	}
}
