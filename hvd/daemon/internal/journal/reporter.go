package journal

import (
	"slices"
	"sync"
	"time"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/api/eventtext"
)

// Reporter writes a host's log lines and events. Its methods may be called concurrently.
type Reporter struct {
	host   string
	events *Journal
	log    func(line string)

	mu   sync.Mutex
	last map[string]string // the last line logged for each topic
}

// NewReporter returns the named host's reporter, which calls log with each log line.
func NewReporter(host string, events *Journal, log func(line string)) *Reporter {
	return &Reporter{host: host, events: events, log: log, last: map[string]string{}}
}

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

// Emit stores, logs and returns an event. vm is empty for an event about the host. values alternate
// between names and values, as the reason's template in hvd/api/eventtext requires.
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

// Keep stores events under this host's name. A VM process is untrusted and could forge them, so
// events dated in the future and events about users are dropped.
func (r *Reporter) Keep(list ...api.Event) {
	latest := time.Now().Add(maxAhead)
	list = slices.DeleteFunc(slices.Clone(list), func(e api.Event) bool { return e.At.After(latest) || aboutUser(e) })
	for i := range list {
		list[i].Host = r.host
	}
	r.events.Add(list...)
}

// aboutUser reports whether an event would be displayed as a user's action.
func aboutUser(e api.Event) bool {
	reason := eventtext.Recognize(e).Reason
	return e.Kind == api.EventUser || e.User != "" || e.Address != "" || reason == api.ReasonAsked || reason == api.ReasonUserAdded
}

// Events returns the stored events, oldest first.
func (r *Reporter) Events() []api.Event { return r.events.List() }
