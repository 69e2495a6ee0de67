package admit

import (
	"context"
	"maps"
	"slices"
	"sync"

	"github.com/duet-ft/duet/hvd/api"
)

// Gate applies the policy to one host. It collects conditions from sensors and holds the claims of
// long work. Its methods may be called concurrently, once all sensors are added.
type Gate struct {
	hosts   func() Hosts
	sensors []sensor

	mu     sync.Mutex
	claims []*Claim
}

// Sensor records conditions in f. subject is that of the request.
type Sensor func(ctx context.Context, subject string, f Facts)

type sensor struct {
	read  Sensor
	finds []Condition
}

// Claim is a condition that holds until it is released.
type Claim struct {
	Condition Condition
	Detail    string
	// Lasts, if it is set, ends the claim early by returning false, so that a holder that dies
	// leaves none behind. It is called with the gate locked.
	Lasts func() bool
	// Awaited, if it is set, is called with the gate locked when a request has to wait.
	Awaited func()
}

// NewGate returns a gate without sensors, on which only claims hold anything up.
func NewGate(hosts func() Hosts) *Gate { return &Gate{hosts: hosts} }

// Watch adds the sensor of some conditions. It is read only for requests whose rules name one of
// them, so a slow sensor delays no other action. The gate isn't locked meanwhile.
func (g *Gate) Watch(read Sensor, finds ...Condition) {
	g.sensors = append(g.sensors, sensor{read, finds})
}

// Unwatched returns the conditions in the policy that no sensor finds. Claims are among them.
func (g *Gate) Unwatched() []Condition {
	missing := map[Condition]bool{}
	for _, rules := range policy {
		maps.Copy(missing, named(rules))
	}
	for _, s := range g.sensors {
		maps.DeleteFunc(missing, func(c Condition, _ bool) bool { return slices.Contains(s.finds, c) })
	}
	return slices.Sorted(maps.Keys(missing))
}

// named returns the conditions that rules depend on.
func named(rules []rule) map[Condition]bool {
	set := map[Condition]bool{}
	for _, x := range rules {
		for _, c := range slices.Concat(x.when, x.unless) {
			set[c] = true
		}
	}
	return set
}

// Check returns the refusal of an action that has neither force nor a subject, or nil.
func (g *Gate) Check(ctx context.Context, a Action) error {
	return g.Ask(ctx, Request{Action: a}).Err()
}

// Ask returns the policy's answer.
func (g *Gate) Ask(ctx context.Context, r Request) api.Admission {
	answer, _ := g.Claim(ctx, r, Claim{})
	return answer
}

// Claim is Ask for work that must exclude other work. If the request is allowed, c holds until
// release is called. Both happen under one lock, so two claims that exclude each other are never
// both granted. release is never nil, and may be called more than once.
func (g *Gate) Claim(ctx context.Context, r Request, c Claim) (answer api.Admission, release func()) {
	f, needed, hosts := Facts{}, named(r.rules()), g.hosts()
	for _, s := range g.sensors {
		if slices.ContainsFunc(s.finds, func(c Condition) bool { return needed[c] }) {
			s.read(ctx, r.Subject, f)
		}
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	g.claims = slices.DeleteFunc(g.claims, func(c *Claim) bool { return c.Lasts != nil && !c.Lasts() })
	for _, held := range slices.Backward(g.claims) { // The oldest claim gives the detail.
		f[held.Condition] = held.Detail
	}
	answer = Decide(r, hosts, f)
	for _, held := range g.claims {
		if held.Awaited != nil && answer.Waits() != "" {
			held.Awaited()
		}
	}
	if !answer.Allowed() || c.Condition == "" {
		return answer, func() {}
	}
	g.claims = append(g.claims, &c)
	return answer, func() {
		g.mu.Lock()
		defer g.mu.Unlock()
		g.claims = slices.DeleteFunc(g.claims, func(held *Claim) bool { return held == &c })
	}
}
