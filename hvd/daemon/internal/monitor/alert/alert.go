// Package alert decides which alerts the owner of a pair gets, when, and from which host.
//
// # Place
//
// Pure. Package monitor passes in a status every few seconds, and package notify exchanges Reports
// between the hosts, stores the ledger and delivers the Messages.
//
//	status --rules.go--> problems --timers--> ledger --delivery.go--> one message for all news
//	                                            ^ sync.go
//	                                            v
//	                                    the partner's ledger
//
// # The ledger
//
// It has an Entry for each problem. An entry's phase counts its changes, and is odd while the
// problem lasts. Both hosts advance it from their own status, and the higher phase wins, so a
// problem that both see is one alert. For each channel the entry has the last phase that was
// delivered. That makes the ledger the queue as well: it is bounded, survives a restart, and either
// host can send from it.
//
// # One sender
//
// While the hosts are in contact, only the one that holds a channel's turn sends on it. If it can't
// deliver, it passes the turn on. A host without contact sends on its own, so a partition, or a
// crash right after a delivery, can repeat a message.
//
// A failed delivery is retried after 10 seconds to 10 minutes. A resolved alert that couldn't be
// delivered is given up after a week, and at most 200 resolved alerts are kept.
package alert

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/duet-ft/duet/hvd/api"
)

const (
	// maxStep is the most that one status advances the timers. A host that was frozen, or whose
	// clock has jumped, knows nothing about the time in between.
	maxStep = 15 * time.Second
	// forgetAfter is how long a problem must be absent before its accumulated time is reset.
	forgetAfter = 10 * time.Minute
	// flapWithin is how soon a resolved problem must return to count as flapping.
	flapWithin  = 12 * time.Hour
	maxResolved = 200
)

// settle is how long a problem must be absent to be resolved, indexed by Entry.Flaps.
var settle = [...]time.Duration{30 * time.Second, 10 * time.Minute, 2 * time.Hour}

// Entry is the last alert with one key.
type Entry struct {
	api.Alert
	Phase uint32 `json:"phase"`
	// By is the host that raised the alert. The hosts' views may differ permanently, so only that
	// host resolves it while both are up.
	By    string             `json:"by"`
	Flaps uint8              `json:"flaps,omitempty"`
	Sent  [Channels]Delivery `json:"sent"`
}

// Delivery is the phase of an entry that a channel last sent. The latest one wins, not the highest
// phase: a host that was cut off may report a problem that its partner has reported as resolved.
type Delivery struct {
	Phase uint32 `json:"phase,omitempty"`
	At    int64  `json:"at,omitempty"` // Unix time, forced to be later than the previous delivery
}

func (d Delivery) then(phase uint32, now time.Time) Delivery {
	return Delivery{phase, max(now.Unix(), d.At+1)}
}

func (e Entry) active() bool { return e.Phase%2 == 1 }

func (e Entry) settle() time.Duration { return settle[min(int(e.Flaps), len(settle)-1)] }

// watch is this host's own view of a problem.
type watch struct {
	// due grows from 0 to 1, at which the alert is raised. Short occurrences add up, so a flapping
	// cable is reported, too.
	due   float64
	since time.Time
	gone  time.Duration // how long the problem has been absent
	last  api.Alert     // as it was seen last
}

// Core is one host's alerting state. It isn't safe for concurrent use.
type Core struct {
	ledger  map[string]Entry
	changes uint64 // of the ledger
	watches map[string]*watch

	status    api.Status    // the last one
	now       time.Time     // when it came
	clock     time.Duration // the sum of the steps between statuses; all timers use it
	incidents map[string]incident
	// imminent means that an alert is about to be raised or resolved, and recovering that VMs are
	// starting or regaining protection.
	imminent, recovering bool

	partner partner
	outlets [Channels]outlet
}

// New starts from a stored ledger. life is a number other than 0 that differs at each start.
func New(life uint64, ledger []Entry) *Core {
	c := &Core{ledger: map[string]Entry{}, watches: map[string]*watch{}, partner: newPartner(life)}
	c.merge(ledger)
	return c
}

// Ledger returns what is to be stored.
func (c *Core) Ledger() []Entry {
	return slices.SortedFunc(maps.Values(c.ledger), func(a, b Entry) int { return cmp.Compare(a.Key, b.Key) })
}

// Changes grows whenever the ledger changes.
func (c *Core) Changes() uint64 { return c.changes }

func (c *Core) put(e Entry) {
	c.ledger[e.Key] = e
	c.changes++
}

// Observe processes the status at now. after is how long a VM may be down or unprotected without an
// alert. events are this host's, oldest first.
func (c *Core) Observe(now time.Time, s api.Status, after time.Duration, events ...api.Event) {
	var step time.Duration
	if !c.now.IsZero() {
		step = min(max(now.Sub(c.now), 0), maxStep)
	}
	c.status, c.now, c.clock, c.imminent = s, now, c.clock+step, false
	found := judge(s, after)
	c.findIncidents(found, events)
	c.recovering = found.recovering
	for key, p := range found.problems {
		c.see(key, p, step)
	}
	for key, e := range c.ledger {
		if e.active() && c.watches[key] == nil {
			c.watches[key] = &watch{last: e.Alert}
		}
	}
	for key, w := range c.watches {
		switch _, present := found.problems[key]; {
		case present, found.unknown(w.last):
			w.gone = 0
		default:
			c.miss(key, w, step)
		}
	}
	c.prune()
}

// see notes a problem, and raises its alert when that is due.
func (c *Core) see(key string, p problem, step time.Duration) {
	w := c.watches[key]
	if w == nil {
		w = &watch{}
		c.watches[key] = w
	}
	w.last = p.Alert
	e := c.ledger[key]
	again := e.active() && slices.Contains(incidentReasons, p.Reason) &&
		c.now.Sub(e.Since).Abs() >= min(e.settle(), incidentsEvery)
	if e.active() && !again {
		w.due, w.since = 0, time.Time{}
		return
	}
	if w.since.IsZero() { // it may have begun just now
		w.since, step = c.now.UTC(), 0
	}
	if p.patience > 0 {
		w.due += float64(step) / float64(p.patience)
		if left := time.Duration((1 - w.due) * float64(p.patience)); left > time.Millisecond {
			c.imminent = c.imminent || left < gatherLimit
			return
		}
	}
	next := Entry{Alert: p.Alert, Phase: e.Phase + 1, By: c.status.Host.Name, Sent: e.Sent}
	next.Since = cmp.Or(p.Since, w.since)
	if again {
		next.Phase++
	}
	if again || e.Until != nil && c.now.Sub(*e.Until) < flapWithin {
		next.Flaps = min(e.Flaps+1, uint8(len(settle)-1))
	}
	c.put(next)
	w.due, w.since = 0, time.Time{}
}

// miss notes that a problem is absent, and resolves its alert when that is due.
func (c *Core) miss(key string, w *watch, step time.Duration) {
	w.gone += step
	e := c.ledger[key]
	if !e.active() {
		if w.due == 0 || w.gone >= forgetAfter {
			delete(c.watches, key)
		}
		return
	}
	if left := e.settle() - w.gone; left > 0 || e.By == c.status.Host.Peer && !c.alone() {
		c.imminent = c.imminent || left.Abs() < gatherLimit
		return
	}
	e.Phase++
	e.Until = new(c.now.Add(step - w.gone).UTC())
	for ch := range Channels {
		// A channel that is configured later must not send this old alert.
		if !c.outlets[ch].configured && !c.partner.has[ch] {
			e.Sent[ch] = e.Sent[ch].then(e.Phase, c.now)
		}
	}
	c.put(e)
	delete(c.watches, key)
}

func (c *Core) resolved() (list []Entry) {
	for _, e := range c.ledger {
		if !e.active() {
			list = append(list, e)
		}
	}
	slices.SortFunc(list, func(a, b Entry) int { return cmp.Or(b.Until.Compare(*a.Until), cmp.Compare(a.Key, b.Key)) })
	return list
}

func (c *Core) prune() {
	if len(c.ledger) <= maxResolved {
		return
	}
	list := c.resolved()
	for _, e := range list[min(len(list), maxResolved):] {
		delete(c.ledger, e.Key)
		delete(c.partner.knows, e.Key)
		c.changes++
	}
}

// List returns the active alerts, the worst first, and the resolved ones, newest first.
func (c *Core) List() (active, resolved []api.Alert) {
	active, resolved = []api.Alert{}, []api.Alert{}
	for _, e := range c.ledger {
		if e.active() {
			active = append(active, c.current(e))
		}
	}
	slices.SortFunc(active, worstFirst)
	for _, e := range c.resolved() {
		resolved = append(resolved, e.Alert)
	}
	return active, resolved
}

// current returns an entry's alert with the latest wording. The ledger keeps the first wording,
// since a text with a changing figure would cause constant writes.
func (c *Core) current(e Entry) api.Alert {
	a, w := e.Alert, c.watches[e.Key]
	if w == nil || !e.active() {
		return a
	}
	if !slices.Contains(incidentReasons, a.Reason) {
		a.Text, a.Fix = w.last.Text, w.last.Fix
	}
	if w.gone > 0 && w.gone < e.settle() {
		state := "It seems to be over"
		if a.Reason == api.ReasonWritesInDoubt { // nothing else ends it
			state, a.Fix = "It is acknowledged", ""
		}
		a.Text += ". " + state + ", and counts as resolved after " + span(e.settle()) + " without it"
	}
	return a
}
