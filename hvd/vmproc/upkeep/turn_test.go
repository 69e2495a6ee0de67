package upkeep

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/volume"
)

const second = time.Second

// upFrom is a VM that is up from some second on, and before that isn't, for a reason.
func upFrom(from int, why api.Reason) func(int) (Other, bool) {
	return func(now int) (Other, bool) {
		if now < from {
			return Other{NotUp: why}, true
		}
		return Other{UpFor: time.Duration(now-from) * second}, true
	}
}

const never = 1 << 30

// TestTurn has a VM wait for db, with a delay of 30 s and a timeout of 100 s.
func TestTurn(t *testing.T) {
	for name, c := range map[string]struct {
		db      func(now int) (o Other, told bool)
		starts  int
		without api.Reason
	}{
		"db comes up":                 {upFrom(20, api.ReasonAgentSilent), 50, ""},
		"at the last moment":          {upFrom(99, api.ReasonPortSilent), 129, ""},
		"db has been up for long":     {upFrom(-3600, ""), 0, ""},
		"db has just come up":         {upFrom(-10, ""), 20, ""},
		"db has no agent":             {upFrom(never, api.ReasonAgentSilent), 100, api.ReasonAgentSilent},
		"db hangs":                    {upFrom(never, api.ReasonGuestHung), 100, api.ReasonGuestHung},
		"db is off":                   {upFrom(never, api.ReasonSwitchedOff), 30, api.ReasonSwitchedOff},
		"db was deleted":              {upFrom(never, api.ReasonNotFound), 30, api.ReasonNotFound},
		"db waits for long itself":    {upFrom(500, api.ReasonStartWaits), 530, ""},
		"a reason of a later release": {upFrom(never, "later"), 100, "later"},
		"nothing is told":             {func(int) (Other, bool) { return Other{}, false }, 100, api.ReasonNotRunning},
		"the daemon falls silent":     {func(now int) (Other, bool) { return Other{NotUp: api.ReasonStartWaits}, now < 5 }, 115, api.ReasonNotRunning},
		"db's clock stands still":     {func(int) (Other, bool) { return Other{}, true }, 30, ""},
		"db is up for moments only": {func(now int) (Other, bool) {
			return upFrom(now/20*20+10, api.ReasonNotRunning)(now)
		}, 200, api.ReasonNotRunning},
	} {
		var turn Turn
		rules := Rules{After: []string{"db"}, Delay: 30 * second, Timeout: 100 * second}
		var v Verdict
		now := 0
		for ; now < 1000; now++ {
			if o, told := c.db(now); told {
				turn.Tell(time.Duration(now)*second, map[string]Other{"db": o})
			}
			if v = turn.Look(time.Duration(now)*second, rules); v.Wait == nil {
				break
			}
			if now >= 10 && !v.Sure {
				t.Fatalf("%s: it waits without saying so, at %d s", name, now)
			}
		}
		var without api.Reason
		if len(v.Without) > 0 {
			without = v.Without[0].Reason
		}
		if now != c.starts || without != c.without {
			t.Errorf("%s: it starts at %d s, without %+v; want %d s and %q", name, now, v.Without, c.starts, c.without)
		}
	}
}

func TestTurnSays(t *testing.T) {
	var turn Turn
	if v := turn.Look(0, RulesOf(volume.Definition{})); v.Wait != nil || v.Without != nil {
		t.Errorf("a VM without an order: %+v", v)
	}
	turn = Turn{}
	rules := RulesOf(volume.Definition{Start: &volume.Start{After: []string{"dns", "db"}, Delay: "5s"}})
	if v := turn.Look(0, rules); v.Sure || v.Wait == nil {
		t.Errorf("before anything is told: %+v", v)
	}
	turn.Tell(second, map[string]Other{"dns": {UpFor: time.Hour}, "db": {NotUp: api.ReasonPortSilent, Port: 5432}})
	if v := turn.Look(second, rules); !v.Sure || *v.Wait != (api.Wait{For: "db", Reason: api.ReasonPortSilent, Port: 5432, Seconds: 299}) {
		t.Errorf("%+v", v.Wait)
	}
	if v := turn.Look(time.Hour, rules); v.Wait == nil {
		t.Error("the time for which the host stood still has counted")
	}
	turn.Tell(time.Hour, map[string]Other{"dns": {UpFor: time.Hour}, "db": {UpFor: 2 * second}})
	if v := turn.Look(time.Hour, rules); *v.Wait != (api.Wait{Reason: api.ReasonStartDelay, Seconds: 3}) {
		t.Errorf("%+v", v.Wait)
	}
	if v := turn.Look(time.Hour, RulesOf(volume.Definition{})); v.Wait != nil {
		t.Errorf("a user has removed the order: %+v", v.Wait)
	}
}

func TestOtherOf(t *testing.T) {
	live := func(s api.VMState) api.Copy { return api.Copy{Live: true, Owner: api.OwnerThis, VMState: s} }
	off, follows, unread := api.Copy{Owner: api.OwnerNobody}, api.Copy{Owner: api.OwnerOther}, api.Copy{}
	for i, c := range []struct {
		copies []api.Copy
		want   api.Reason
	}{
		{[]api.Copy{live(api.VMState{Up: true})}, ""},
		{[]api.Copy{follows, live(api.VMState{Up: true})}, ""},
		{[]api.Copy{off, live(api.VMState{NotUpReason: api.ReasonPortSilent})}, api.ReasonPortSilent},
		{[]api.Copy{follows, live(api.VMState{Booting: true, Waits: &api.Wait{}})}, api.ReasonStartWaits},
		{[]api.Copy{live(api.VMState{Booting: true})}, api.ReasonNotRunning},
		{[]api.Copy{follows}, api.ReasonNotRunning},
		{[]api.Copy{unread}, api.ReasonNotRunning},
		{[]api.Copy{off, {Owner: api.OwnerNobody, VMState: api.VMState{Booting: true}}}, api.ReasonNotRunning},
		{[]api.Copy{off}, api.ReasonSwitchedOff},
		{[]api.Copy{unread, off}, api.ReasonSwitchedOff},
	} {
		if got := OtherOf(volume.Definition{}, c.copies...); got.NotUp != c.want {
			t.Errorf("case %d: %q, want %q", i, got.NotUp, c.want)
		}
	}
	if got := OtherOf(volume.Definition{Disks: []volume.DiskDef{{State: volume.DiskPartial}}}, unread); got.NotUp != api.ReasonSwitchedOff {
		t.Errorf("a VM whose disk isn't ready, and that has no process: %q", got.NotUp)
	}
}

// simulated is a VM after a power cut. Times are in seconds.
type simulated struct {
	name           string
	rules          Rules
	turn           Turn
	off            bool
	back, takes    int // when its host has it, and from its boot until it is up
	started, bound int // never: it hasn't
}

func (s *simulated) at(now int) Other {
	switch {
	case s.off:
		return Other{NotUp: api.ReasonSwitchedOff}
	case now < s.back:
		return Other{NotUp: api.ReasonNotRunning}
	case now < s.started:
		return Other{NotUp: api.ReasonStartWaits}
	}
	o, _ := upFrom(s.started+s.takes, api.ReasonAgentSilent)(now)
	return o
}

// TestPowerCut starts VMs in random orders, with news that comes late. Each starts in bounded time. In even histories all come up within the
// timeout, and then none starts before those that it names have been up for its delay.
func TestPowerCut(t *testing.T) {
	const timeout, late, latestHost = 100, 3, 40
	for seed := range uint64(300) {
		r, sound := rand.New(rand.NewPCG(seed, 0)), seed%2 == 0
		vms := map[string]*simulated{}
		var order []*simulated
		for i := range 1 + r.IntN(8) {
			s := &simulated{name: fmt.Sprint("v", i), back: r.IntN(latestHost), takes: r.IntN(45), started: never, off: r.IntN(8) == 0}
			s.rules = Rules{Delay: time.Duration(r.IntN(20)) * second, Timeout: timeout * second}
			if !sound && r.IntN(3) == 0 {
				s.takes = never
			}
			s.bound = latestHost
			for _, o := range order {
				if r.IntN(3) == 0 {
					s.rules.After, s.bound = append(s.rules.After, o.name), max(s.bound, o.bound)
				}
			}
			s.bound += late + timeout + int(s.rules.Delay/second)
			vms[s.name], order = s, append(order, s)
		}
		for now := 0; slices.ContainsFunc(order, func(s *simulated) bool { return !s.off && s.started == never }); now++ {
			for _, s := range order {
				if s.off || now < s.back || s.started != never {
					continue
				}
				others := map[string]Other{}
				for _, name := range s.rules.After {
					others[name] = vms[name].at(now - late)
				}
				s.turn.Tell(time.Duration(now)*second, others)
				if s.turn.Look(time.Duration(now)*second, s.rules).Wait == nil {
					s.started = now
				} else if now > s.bound {
					t.Fatalf("seed %d: %s still waits at %d s", seed, s.name, now)
				}
			}
		}
		for _, s := range order {
			for _, name := range s.rules.After {
				if o := vms[name].at(s.started); sound && !s.off && !vms[name].off && (o.NotUp != "" || o.UpFor < s.rules.Delay) {
					t.Errorf("seed %d: %s has started at %d s, when %s was %+v", seed, s.name, s.started, name, o)
				}
			}
		}
	}
}
