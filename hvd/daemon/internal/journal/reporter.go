package journal

import (
	"slices"
	"sync"
	"time"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/api/eventtext"
)

// Reporter says what happens on a host, in its log and as events. Its methods may be called concurrently.
type Reporter struct {
	host   string
	events *Journal
	log    func(line string)

	mu   sync.Mutex
	last map[string]string // line of each topic
}

// NewReporter makes the reporter of the host with that name. log is told what to tell people, line by line.
func NewReporter(host string, events *Journal, log func(line string)) *Reporter {
	return &Reporter{host: host, events: events, log: log, last: map[string]string{}}
}

// Log logs a line about the host.
func (r *Reporter) Log(line string) { r.log(api.OneLine(line)) }

// LogChange logs a line about a topic, unless it is the same as last time.
func (r *Reporter) LogChange(topic, line string) {
	r.mu.Lock()
	same := r.last[topic] == line
	r.last[topic] = line
	r.mu.Unlock()
	if !same {
		r.Log(line)
	}
}

// Emit keeps, logs and returns an event. vm is empty for the host. values are names, each followed
// by its value: those that the reason's line in hvd/api/eventtext has.
func (r *Reporter) Emit(kind string, reason api.Reason, vm string, values ...any) api.Event {
	e := eventtext.Render(api.Event{
		At: time.Now(), Host: r.host, VM: vm, Kind: kind, Reason: reason, Values: api.ValuesOf(values...),
	})
	r.events.Add(e)
	if vm == "" {
		r.Log(e.What)
	} else {
		r.Log("VM " + vm + ": " + e.What)
	}
	return e
}

// maxAhead is how far in the future an event may seem to be, after a small step of the clock.
const maxAhead = time.Minute

// Keep keeps events of this host, but for those of the future and those about users: a VM's process may make up anything.
func (r *Reporter) Keep(list ...api.Event) {
	latest := time.Now().Add(maxAhead)
	list = slices.DeleteFunc(slices.Clone(list), func(e api.Event) bool { return e.At.After(latest) || aboutUser(e) })
	for i := range list {
		list[i].Host = r.host
	}
	r.events.Add(list...)
}

// aboutUser says that an event would be shown as one about a user.
func aboutUser(e api.Event) bool {
	reason := eventtext.Recognize(e).Reason
	return e.Kind == api.EventUser || e.User != "" || e.Address != "" || reason == api.ReasonAsked || reason == api.ReasonUserAdded
}

// Events returns the events that are kept, in the order of their times.
func (r *Reporter) Events() []api.Event { return r.events.List() }
