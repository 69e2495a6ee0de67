package eventtext

import (
	"github.com/duet-ft/duet/ftlink/pair"
	"github.com/duet-ft/duet/hvd/api"
)

// upkeep is how a VM waits for its turn, hangs, and fails at boot.
var upkeep = []Sentence{
	{
		Reason: api.ReasonStartWaits, Importance: change, Text: "{vm} waits for its turn to start: {why}.",
		Meaning: "Its settings say after which virtual machines it starts, and how long it waits for them.", Cure: "Nothing. To start it at once, choose Start, or say duet vm start {vm}.",
	},
	{
		Reason: api.ReasonStartsWithout, Cause: api.ReasonSwitchedOff, Importance: risk, Text: "{vm} starts without {other}, which is switched off.",
		Cure: "If it needs that one, start it: duet vm start {other}.",
	},
	{
		Reason: api.ReasonStartsWithout, Cause: api.ReasonNotFound, Importance: change, Text: "{vm} starts without {other}, which was deleted.",
		Cure: "Take that name out of its settings.",
	},
	{
		Reason: api.ReasonStartsWithout, Importance: risk, Text: "{vm} has waited long enough, and starts without {other}: {why}.",
		Meaning: "A virtual machine counts as up when its agent answers, or the port that its settings name.",
		Cure:    "See whether both work. If {other} has no agent, name one of its ports: duet vm set {other} up_port=22.",
	},
	{Reason: api.ReasonTurnCame, Cause: pair.ReasonUserAsks, Importance: change, Text: "{vm} waits no longer: a user starts it."},
	{Reason: api.ReasonTurnCame, Importance: change, Text: "{vm} waits no longer, and starts."},
	{Reason: api.ReasonGuestUp, Importance: detail, Text: "{vm} is up, {time} after its start."},
	{
		Reason: api.ReasonGuestHung, Importance: outage, Text: "{vm} hangs: its system has shown no sign of life for a minute.",
		Meaning: "Its copy on the other host does the same, so a move doesn't help.",
		Cure:    "Look at its console, then switch it off and start it. Duet does that by itself after duet vm set {vm} restart_hung=2m.",
	},
	{Reason: api.ReasonGuestGoesOn, Importance: change, Text: "{vm} hangs no more."},
	{Reason: pair.ReasonStopping, Cause: api.ReasonGuestHung, Importance: change, Text: "{vm} is restarted because it hangs, as its settings say.", Meaning: "It starts as after a power cut."},
	{Reason: pair.ReasonStarting, Cause: api.ReasonGuestHung, Importance: detail, Text: "{vm}, which hung, starts again on {here}."},
	{Reason: api.ReasonBootFailed, Importance: change, Text: "{vm} has ended soon after its start, in try {n} of {all}: {why}."},
	{
		Reason: api.ReasonBootLoop, Importance: outage, Text: "{vm} stays off, after it failed at boot {n} times in a row: {why}.",
		Meaning: "Neither host starts it by itself any more.",
		Cure:    "Mend its system, or give it more memory or other kernel arguments. Then choose Start, or say duet vm start {vm}, and watch its console.",
	},
	{Reason: pair.ReasonStopping, Cause: api.ReasonBootLoop, Importance: detail, Text: "{vm} isn't started again."},
}

// tend takes in the times in which a VM waited for its turn, or hung.
func (h *history) tend(e api.Event) {
	switch e.Reason {
	case api.ReasonStartWaits:
		if h.idle == nil {
			h.idle = &period{&e.At, "waits for its turn to start", "waited for its turn to start"}
		}
	case api.ReasonGuestHung:
		h.idle = &period{&e.At, "hangs", "hung"}
	case api.ReasonTurnCame, api.ReasonGuestGoesOn, api.ReasonProcessEnded, api.ReasonProcessFailed:
		h.end(&h.idle, e.At, api.ImportantOutage)
	}
	if e.From != "" && (e.Role == "standby" || e.Role == "secondary") {
		h.end(&h.idle, e.At, api.ImportantOutage)
	}
}
