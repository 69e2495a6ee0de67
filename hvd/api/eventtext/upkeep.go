package eventtext

import (
	"github.com/duet-ft/duet/ftlink/pair"
	"github.com/duet-ft/duet/hvd/api"
)

// upkeep is how a VM waits for its turn, hangs, and fails at boot.
var upkeep = []Sentence{
	{
		Reason: api.ReasonStartWaits, Importance: change,
		Line:    "waits for its turn: {detail}",
		Text:    "{vm} waits to start: {detail}.",
		Meaning: "Its settings say which VMs start first, and how long it waits for them.",
		Cure:    "To start it now, run duet vm start {vm}.",
	},
	{
		Reason: api.ReasonStartsWithout, Cause: api.ReasonSwitchedOff, Importance: risk,
		Text: "{vm} starts without {other}, which is off.", Cure: "If it needs that VM, run duet vm start {other}.",
	},
	{
		Reason: api.ReasonStartsWithout, Cause: api.ReasonNotFound, Importance: change,
		Text: "{vm} starts without {other}, which was deleted.", Cure: "Remove that name from its settings.",
	},
	{
		Reason: api.ReasonStartsWithout, Importance: risk,
		Line:    "starts without {other}: {detail}",
		Text:    "{vm} starts without {other}: {detail}.",
		Meaning: "The wait timed out. A VM counts as up when its guest agent or its up_port responds.",
		Cure:    "Check {other}. If it has no guest agent, set its up_port.",
	},
	{
		Reason: api.ReasonTurnCame, Cause: pair.ReasonUserAsks, Importance: change,
		Line: "waits no longer: a user starts it",
		Text: "A user ended the wait of {vm}, which starts.",
	},
	{Reason: api.ReasonTurnCame, Importance: change, Line: "waits no longer", Text: "{vm} stops waiting, and starts."},
	{
		Reason: api.ReasonGuestUp, Importance: detail,
		Line: "is up, {time} after its start",
		Text: "{vm} is up, {time} after its start.",
	},
	{
		Reason: api.ReasonGuestHung, Importance: outage,
		Line:    "hangs: it takes no tick, uses no device, and its agent is silent",
		Text:    "{vm} has hung for a minute.",
		Meaning: "Its secondary hangs too, so a failover doesn't help.",
		Cure:    "Check its console, and restart it. restart_hung=2m automates that.",
	},
	{Reason: api.ReasonGuestGoesOn, Importance: change, Line: "hangs no more", Text: "{vm} responds again."},
	{
		Reason: pair.ReasonStopping, Cause: api.ReasonGuestHung, Importance: change,
		Text: "{vm} hangs, and is reset as its settings say.", Meaning: crashBoot,
	},
	{Reason: pair.ReasonStarting, Cause: api.ReasonGuestHung, Importance: detail, Text: "{vm} boots again on {here} after a hang."},
	{
		Reason: api.ReasonBootFailed, Importance: change,
		Line: `boot {boots} of {tries} has failed: {why}[; its console said "{console}"]`,
		Text: `Boot {boots} of {tries} of {vm} failed: {why}[; its console said "{console}"].`,
	},
	{
		Reason: api.ReasonBootLoop, Importance: outage,
		Line:    `stays off after {boots} failed boots in a row: {why}[; its console said "{console}"]`,
		Text:    `{vm} stays off after {boots} failed boots: {why}[; its console said "{console}"].`,
		Meaning: "Neither host restarts it automatically.",
		Cure:    "Fix the guest, its memory size or kernel arguments, then start it.",
	},
	{Reason: pair.ReasonStopping, Cause: api.ReasonBootLoop, Importance: detail, Text: "{vm} is not restarted."},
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
