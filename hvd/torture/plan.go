package torture

import (
	"fmt"

	"github.com/duet-ft/duet/hvd/event"
)

// Place is where a plan acts.
type Place uint8

// The places.
const (
	Exits  Place = iota // after an exit of the guest's own
	Traps               // after a counted trap, at which the guest is stopped
	Points              // between two instructions, at a point of hvd/locate, where there may be one
	Kicks               // between any two instructions, by a resync
	places              // how many there are
)

// Action is what a plan does there.
type Action uint8

// The actions.
const (
	Timer   Action = iota // the timer fires
	Console               // a key is typed
	Frame                 // a frame arrives
	Power                 // the power button is pressed
	All                   // all of these at once
	Behind                // the timer fires, and is due again
	Resync                // nothing: the guest is kicked or stopped, and no more
	Actions               // how many there are
)

var (
	placeNames  = [places]string{Exits: "exits", Traps: "traps", Points: "points", Kicks: "kicks"}
	actionNames = [...]string{
		Timer: "timer", Console: "console", Frame: "frame", Power: "power", All: "all", Behind: "behind", Resync: "resync",
	}
)

func (p Place) String() string { return placeNames[p] }

func (a Action) String() string { return actionNames[a] }

// Plan says where a run of the guest is attacked, and how. The attacks are at
// First, and with Every more than 0 at First+Every, First+2*Every and so on.
// Instructions are counted only behind each exit in so many; 0 is each one.
//
// Behind one exit there are at most Most attacks between instructions. Interrupts
// end without an exit, so a guest that is interrupted again and again on its way
// out of the handler wouldn't get on.
//
// The run ends Rest exits behind the last attack; 0: with the guest.
type Plan struct {
	Place        Place
	Action       Action
	First, Every uint64
	Exits        uint64
	Most         int
	Rest         uint64
}

func (p Plan) String() string {
	return fmt.Sprintf("%s at %s %d+%dn", p.Action, p.Place, p.First, p.Every)
}

// Walks says whether instructions are counted behind the guest's exit number n.
func (p Plan) Walks(n uint64) bool { return p.Exits == 0 || n%p.Exits == p.First%p.Exits }

// At says whether the plan acts at place number n.
func (p Plan) At(n uint64) bool {
	if n < p.First || p.Every == 0 {
		return n == p.First
	}
	return (n-p.First)%p.Every == 0
}

// Next is the first place above n where the plan acts; ok is false if there
// is none.
func (p Plan) Next(n uint64) (at uint64, ok bool) {
	if n < p.First {
		return p.First, true
	}
	if p.Every == 0 {
		return 0, false
	}
	return n + p.Every - (n-p.First)%p.Every, true
}

// Sparse are plans that act at each of n places once, in a run of its own.
func Sparse(place Place, action Action, n uint64) []Plan {
	return plans(place, action, n, 0)
}

// Dense are plans that, among them, act at each place once; each acts at every
// one in so many.
func Dense(place Place, action Action, every uint64) []Plan {
	return plans(place, action, every, every)
}

// walkFrom are the exits behind which Short walks, modulo 40. None is in
// the section where the guest single-steps itself: a host that stops it there is
// still seen (hvd/locate, Limits).
var walkFrom = [...]uint64{Timer: 0, All: 4, Resync: 5}

// Short are a few plans for a place and an action. At exits and traps they are Dense. Between instructions there is one, or none for an
// action that All includes.
func Short(place Place, action Action, every uint64) []Plan {
	switch {
	case place < Points:
		return Dense(place, action, every)
	case action != Timer && action != All && action != Resync:
		return nil
	}
	return []Plan{{Place: place, Action: action, First: walkFrom[action], Every: 11, Exits: 40, Most: 6}}
}

func plans(place Place, action Action, n, every uint64) []Plan {
	out := make([]Plan, n)
	for i := range out {
		out[i] = Plan{Place: place, Action: action, First: uint64(i), Every: every}
	}
	return out
}

// Part is one of several parts that plans are dealt out to, by turns. The zero value has all of them.
type Part struct {
	N, Of int // from 1 on
	dealt int
}

// ParsePart reads N/M; empty is all.
func ParsePart(s string) (p Part, err error) {
	if s == "" {
		return Part{}, nil
	}
	if n, err := fmt.Sscanf(s+" ", "%d/%d ", &p.N, &p.Of); n != 2 || err != nil || p.N < 1 || p.N > p.Of {
		return Part{}, fmt.Errorf("part %q: want N/M, such as 3/20", s)
	}
	return p, nil
}

// Take deals out further plans and returns those that fall to this part.
func (p *Part) Take(set []Plan) (own []Plan) {
	if p.Of == 0 {
		return set
	}
	for _, plan := range set {
		if p.dealt%p.Of == p.N-1 {
			own = append(own, plan)
		}
		p.dealt++
	}
	return own
}

// Inputs are the entries of an action other than Resync at place n; what a key
// or frame holds depends on n alone.
func (a Action) Inputs(n uint64) []event.Entry {
	frame := make([]byte, 60+n%300)
	for i := range frame {
		frame[i] = byte(uint64(i)*n + n>>3)
	}
	all := []event.Entry{
		Timer: {Kind: event.Deadline}, Console: {Kind: event.Console, Data: []byte{byte('a' + n%26)}},
		Frame: {Kind: event.Frame, Data: frame}, Power: {Kind: event.Power},
	}
	switch a {
	case Timer, Console, Frame, Power:
		return all[a : a+1]
	case All:
		return all
	case Behind:
		return []event.Entry{all[Timer], {Kind: event.Behind}}
	}
	return nil
}
