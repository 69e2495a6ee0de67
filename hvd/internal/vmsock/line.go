package vmsock

import (
	"encoding/json"
	"strings"

	"github.com/duet-ft/duet/hvd/api"
)

const (
	// eventPrefix begins a line that is an event.
	eventPrefix = "event "
	// maxEventLine is the length in bytes at which the daemon's package supervise cuts lines.
	maxEventLine = 4 << 10
)

// EventLine returns the line that a VM process writes to standard error for an event: "event " and
// the JSON. It reaches the daemon even if the process then dies. An event that is too long is
// written as plain text, and the daemon gets the full event from Events.
func EventLine(e api.Event) string {
	b, err := json.Marshal(e)
	if err != nil || len(eventPrefix)+len(b) > maxEventLine {
		return TextLine(spoken(e))
	}
	return eventPrefix + string(b)
}

// TextLine returns the line for other text, escaped so that a guest can't forge an event with it.
func TextLine(text string) string {
	if text = api.OneLine(text); strings.HasPrefix(text, eventPrefix) || strings.HasPrefix(text, lacksPrefix) {
		return " " + text
	}
	return text
}

// ParseLine returns the event in a VM process's line, or nil, and the text to log.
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
	if e.Role == "" { // for example, an event about the VM's disks
		return e.What
	}
	return e.Role + ": " + e.What
}
