package eventtext

import (
	"slices"
	"strings"
	"time"

	"github.com/duet-ft/duet/ftlink/pair"
	"github.com/duet-ft/duet/hvd/api"
)

// power is how hosts shut down, and what their UPS reports.
var power = []Sentence{
	{
		Reason: api.ReasonShutdownBegins, Importance: change,
		Line: "the host shuts down: {detail}",
		Text: "{here} is shutting down: {detail}.",
	},
	{
		Reason: api.ReasonShutdownCalledOff, Importance: change,
		Line: "the host stays on: {detail}",
		Text: "{here} canceled its shutdown: {detail}.", Meaning: "VMs that were shut down start again, in their order.",
	},
	{
		Reason: api.ReasonPoweredOff, Importance: change,
		Line: "the host powers off: {detail}",
		Text: "{here} powers off: {detail}.",
	},
	{
		Reason: api.ReasonPartnerOff, Importance: risk,
		Line: "host {peer} powers off: {detail}",
		Text: "Host {peer} powers off: {detail}.", Meaning: "VMs are unprotected until it is back.",
		Cure: "Power it on again, unless returning mains power does.",
	},
	{
		Reason: api.ReasonButtonPressed, Importance: detail,
		Line: "told to shut down before its host does",
		Text: "{vm} is asked to shut down with {here}.",
	},
	{
		Reason: pair.ReasonStopping, Cause: pair.ReasonShuttingDown, Importance: change,
		Text:    "{vm} is powered off: {here} can't wait for its shutdown.",
		Meaning: crashBoot + " Nothing that it acknowledged is lost.",
		Cure:    "If it was running, check that the guest reacts to the power button.",
	},
	{Reason: pair.ReasonParked, Importance: change, Text: "{vm} is off until a host can run it."},
	{Reason: pair.ReasonStarting, Cause: pair.ReasonParked, Importance: change, Text: "{vm} starts on {here} after a host's shutdown."},
	{
		Reason: api.ReasonUPSAlarm, Importance: risk,
		Line: "the UPS needs attention: {detail}",
		Text: "The UPS of {here} needs attention: {detail}.", Cure: "Check mains power, the UPS and its NUT server.",
	},
	{
		Reason: api.ReasonUPSFine, Importance: change,
		Line: "the UPS is well again: {detail}",
		Text: "The UPS of {here} is OK again: {detail}.",
	},
}

const (
	wasParked = "was shut down with its host"
	// skew is how far the hosts' clocks may differ for their events to be matched.
	skew = 5 * time.Second
)

// park follows a VM from its host's shutdown to its next start. If that is on the other host, each
// host knows one end of the outage: see joinParked.
func (h *history) park(e api.Event, cause string) {
	if h.parked == nil && e.Reason == pair.ReasonStarting && e.CauseReason == pair.ReasonParked {
		h.parked = &period{nil, wasParked, wasParked}
	}
	switch {
	case e.Reason == pair.ReasonParked:
		h.parked = &period{&e.At, because(wasParked, cause), because(wasParked, cause)}
	case e.From != "" && e.Role != "standby", e.Reason == pair.ReasonOwnerLives:
		h.end(&h.parked, e.At, api.ImportantOutage)
	}
}

// joinParked ends the outage of a VM that one host has shut down when the other has started it.
func joinParked(all []api.Outage) []api.Outage {
	slices.SortStableFunc(all, order)
	var rest, starts []api.Outage
	for _, o := range all {
		if o.Predicate == wasParked && o.From == nil && o.To != nil {
			starts = append(starts, o)
		} else {
			rest = append(rest, o)
		}
	}
	for _, start := range starts {
		i := slices.IndexFunc(rest, func(o api.Outage) bool {
			return strings.HasPrefix(o.Predicate, wasParked) && slices.Equal(o.VMs, start.VMs) &&
				o.From != nil && o.From.Sub(*start.To) < skew && (o.To == nil || start.To.Sub(*o.To) < skew)
		})
		switch {
		case i < 0:
			rest = append(rest, start)
		case start.To.Before(*rest[i].From):
			rest[i].To = rest[i].From
		default:
			rest[i].To = start.To
		}
	}
	return rest
}
