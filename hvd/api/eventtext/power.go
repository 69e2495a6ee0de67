package eventtext

import (
	"github.com/duet-ft/duet/ftlink/pair"
	"github.com/duet-ft/duet/hvd/api"
)

// power is how hosts shut down, and what their UPS reports.
var power = []Sentence{
	{Reason: api.ReasonShutdownBegins, Importance: change, Text: "{here} shuts down: {reason}."},
	{Reason: api.ReasonShutdownCalledOff, Importance: change, Text: "{here} stays on after all: {reason}.", Meaning: "Virtual machines that were shut down start again, in their order."},
	{Reason: api.ReasonPoweredOff, Importance: change, Text: "{here} powers off: {reason}."},
	{
		Reason: api.ReasonPartnerOff, Importance: risk, Text: "Host {name} powers off: {reason}.",
		Meaning: "Virtual machines have no protection until it is back.", Cure: "Switch it on again when it may run. It doesn't do so by itself unless its power is cut and returns.",
	},
	{Reason: api.ReasonButtonPressed, Importance: detail, Text: "{vm} is told to shut down, because {here} does."},
	{
		Reason: pair.ReasonStopping, Cause: pair.ReasonShuttingDown, Importance: change, Text: "{vm} is switched off without a shutdown of its system, because {here} can't wait for that.",
		Meaning: "It starts as after a power cut. Nothing that it has acknowledged is lost.", Cure: "If it was running, see whether its system obeys the power button.",
	},
	{Reason: pair.ReasonParked, Importance: change, Text: "{vm} is shut down, and starts again as soon as a host can run it."},
	{Reason: pair.ReasonStarting, Cause: pair.ReasonParked, Importance: change, Text: "{vm}, which was shut down with its host, starts again on {here}."},
	{Reason: pair.ReasonStartRefused, Cause: pair.ReasonShuttingDown, Importance: change, Text: "{vm} wasn't started on {here}, which is shutting down."},
	{Reason: pair.ReasonForcedStartRefused, Cause: pair.ReasonShuttingDown, Importance: change, Text: "{vm} wasn't started on {here}, which is shutting down."},
	{Reason: api.ReasonUPSAlarm, Importance: risk, Text: "The UPS of {here} needs attention: {reason}.", Cure: "See to the mains, the UPS and its server."},
	{Reason: api.ReasonUPSFine, Importance: change, Text: "The UPS of {here} is well again: {reason}."},
}
