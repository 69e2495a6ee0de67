package eventtext

import (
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
