package vmsock

import (
	"encoding/json"
	"strings"

	"github.com/duet-ft/duet/hvd/api"
)

const (
	// eventPrefix begins a line that is an event.
	eventPrefix = "event "
	// maxEventLine is the length of the longest such line, in bytes: hvd/daemon/internal/supervise passes on no longer one.
	maxEventLine = 4 << 10
)

// EventLine is the line by which a VM's process tells of an event on its standard error: "event " and the event's JSON. It
// reaches the daemon even if the process dies next. An event that is too long for a line is told for people only; the
// daemon gets it when it asks for the events.
func EventLine(e api.Event) string {
	b, err := json.Marshal(e)
	if err != nil || len(eventPrefix)+len(b) > maxEventLine {
		return TextLine(spoken(e))
	}
	return eventPrefix + string(b)
}

// TextLine is the line for any other text. That may hold what a guest has written, such as a file's name, and is never taken for an event.
func TextLine(text string) string {
	if text = api.OneLine(text); strings.HasPrefix(text, eventPrefix) || strings.HasPrefix(text, lacksPrefix) {
		return " " + text
	}
	return text
}

// ParseLine reads a line that a VM's process wrote. text is what it says for people; e is nil if it is no event.
func ParseLine(line string) (e *api.Event, text string) {
	rest, ok := strings.CutPrefix(line, eventPrefix)
	if !ok {
		return nil, line
	}
	e = new(api.Event)
	if err := json.Unmarshal([]byte(rest), e); err != nil {
		return nil, line
	}
	return e, spoken(*e)
}

func spoken(e api.Event) string {
	if e.Role == "" { // it is of the VM's disks, say
		return e.What
	}
	return e.Role + ": " + e.What
}
