package eventtext

import (
	"github.com/duet-ft/duet/ftlink/pair"
	"github.com/duet-ft/duet/hvd/api"
)

const (
	crashLine  = "has failed: {why}[: {detail}]"
	crashText  = "{vm} has failed: {why}[: {detail}]."
	bootsAgain = "{vm} boots again on {here} after a crash."
	readCrash  = "Read the guest's logs, and the console's last lines if this event has any."
)

// crashes are the ends of a guest that nobody asked for. The event api.ReasonGuestCrashed has the
// values "detail" and "lines", which are api.GuestEnd's Line and Console.
var crashes = []Sentence{
	{
		Reason: api.ReasonGuestCrashed, Cause: api.ReasonGuestPanic, Importance: outage, Text: crashText,
		Meaning: "Unless it reboots by itself, it is reset once it has had time to write a crash dump.",
		Cure:    readCrash,
	},
	{
		Reason: api.ReasonGuestCrashed, Cause: api.ReasonGuestHalted, Importance: outage, Text: crashText,
		Meaning: "It stays off. A guest also ends like this after the command halt.",
		Cure:    "Read the console's last lines if this event has any, then run duet vm start {vm}.",
	},
	{Reason: api.ReasonGuestCrashed, Importance: outage, Line: crashLine, Text: crashText, Cure: readCrash},
	{Reason: pair.ReasonStopping, Cause: api.ReasonTripleFault, Importance: change, Text: "{vm} is reset by its triple fault."},
	{Reason: pair.ReasonStopping, Cause: api.ReasonGuestPanic, Importance: change, Text: "{vm} is stopped after its panic."},
	{Reason: pair.ReasonStopping, Cause: api.ReasonGuestHalted, Importance: change, Text: "{vm} has halted, and is powered off."},
	{Reason: pair.ReasonStarting, Cause: api.ReasonTripleFault, Importance: detail, Text: bootsAgain},
	{Reason: pair.ReasonStarting, Cause: api.ReasonGuestPanic, Importance: detail, Text: bootsAgain},
}
