package eventtext

import (
	"github.com/duet-ft/duet/ftlink/pair"
	"github.com/duet-ft/duet/hvd/api"
)

// running is how a VM starts and ends.
var running = []Sentence{
	{Reason: pair.ReasonStarting, Cause: pair.ReasonUserAsks, Importance: change, Text: "{vm} is started on {here}."},
	{
		Reason: pair.ReasonStarting, Cause: pair.ReasonRanAlone, Importance: outage, Text: "{vm} was down, and starts again from its disks on {here}.",
		Meaning: "It ran without protection when its host or its process failed. It starts as after a power cut.", Cure: "See whether its programs are up again.",
	},
	{
		Reason: pair.ReasonStarting, Cause: pair.ReasonOwnerDead, Importance: outage, Text: "{vm} was down, and starts again from its disks on {here}.",
		Meaning: "It ran without protection on {there}, which has failed or lost the volume. It starts as after a power cut.",
		Cure:    "See whether its programs are up again, and what has become of {there}.",
	},
	{
		Reason: pair.ReasonOwnerStill, Importance: outage, Text: "{vm} ran on {there} alone, which shows no life; it starts on {here} in a few seconds if that stays so.",
		Cure: "See what has become of {there}.",
	},
	{
		Reason: pair.ReasonOwnerLives, Importance: risk, Text: "{vm} runs on {there}, which isn't heard; the volume shows that it lives.",
		Cure: "Look at the cable and the management network between the hosts.",
	},
	{
		Reason: pair.ReasonLeaseEnded, Importance: outage, Text: "{vm} is silent: {here} can't write to the volume, and {there} doesn't hear it.",
		Meaning: "The other host may start it now, and two must never answer. It goes on here if the volume is back before that.", Cure: storage,
	},
	{
		Reason: pair.ReasonLeaseWaived, Importance: risk, Text: "{vm} goes on without its disk heartbeat, because the storage is too slow for that.",
		Meaning: "For up to 17 minutes at a time, or until it is protected again, the other host doesn't start it by itself if this one dies.", Cure: storage,
	},
	{Reason: pair.ReasonStarting, Cause: pair.ReasonGuestReset, Importance: detail, Text: "{vm} restarts, as its own system asked."},
	{
		Reason: pair.ReasonStarting, Cause: pair.ReasonStateLost, Importance: outage, Text: "{vm} was down, and starts again from its disks on {here}.",
		Meaning: "Both hosts have lost its memory, such as by a power cut. It starts as after a power cut.", Cure: "See whether its programs are up again.",
	},
	{Reason: pair.ReasonStarting, Cause: pair.ReasonUserForces, Importance: change, Text: "A user started {vm} on {here}, although it was {there}'s."},
	{Reason: pair.ReasonStoppingFirst, Importance: detail, Text: "{vm} is kept from starting again: a user switches it off."},
	{Reason: pair.ReasonStopping, Cause: pair.ReasonUserStops, Importance: detail, Text: "A user switches {vm} off."},
	{Reason: pair.ReasonStopping, Cause: pair.ReasonGuestShutdown, Importance: change, Text: "{vm} has shut itself down."},
	{
		Reason: pair.ReasonStopping, Cause: pair.ReasonGuestUnbootable, Importance: outage, Text: "{vm} can't start: no system was found on its disks, or it couldn't be read.",
		Cure: "Read the reason on the virtual machine's card. Copy an image with a system onto its first disk, or correct its kernel arguments.",
	},
	{Reason: pair.ReasonStopping, Cause: pair.ReasonGuestReset, Importance: change, Text: "{vm} restarts, as its own system asked."},
	{Reason: pair.ReasonRestarting, Importance: detail, Text: "{vm} is about to start again."},
	{Reason: pair.ReasonOff, Importance: change, Text: "{vm} is switched off."},
	{
		Reason: pair.ReasonCopyCrashed, Importance: risk, Text: "{here} has lost its copy of {vm}.",
		Meaning: "The other host goes on with it. If there is no other copy, it starts again from its disks.", Cure: "If it happens again, save the logs and report it.",
	},
	{Reason: pair.ReasonStartWithheld, Importance: change, Text: "{vm} isn't started on {here}, which is drained for maintenance.", Cure: startThere},
	{Reason: pair.ReasonStartOvertaken, Importance: detail, Text: "{vm} isn't started on {here}: {there} was faster."},
	{Reason: pair.ReasonStopOvertaken, Importance: detail, Text: "{vm} isn't switched off here: it runs on {there}."},
	{Reason: api.ReasonRecorded, Importance: change, Text: "A user records {vm}, for {time}.", Meaning: "A recording has all that the virtual machine has in memory, passwords too. Keep it safe."},
	{Reason: api.ReasonCreated, Importance: change, Text: "{vm} was made, with {size} MiB of memory."},
	{Reason: api.ReasonDefinitionChanged, Importance: change, Text: "A user changed what {vm} is made of: {changes}."},
	{Reason: api.ReasonRenamed, Importance: change, Text: "{vm} is the new name of {name}."},
	{Reason: api.ReasonDeleted, Importance: change, Text: "{vm} was deleted, with its disks."},
	{Reason: api.ReasonToldToSwitchover, Importance: detail, Text: "A user at host {name} has {vm} move there."},
	{Reason: api.ReasonToldToShutdown, Importance: change, Text: "A user at host {name} asked {vm} to shut down."},
	{Reason: api.ReasonToldToStop, Importance: change, Text: "A user at host {name} switched {vm} off."},
	{Reason: api.ReasonToldTo, Importance: change, Text: "A user at host {name} asked for this: {action} {vm}."},
	{Reason: api.ReasonProcessStarted, Importance: detail, Text: "The program that runs {vm} has started."},
	{Reason: api.ReasonProcessEnded, Importance: detail, Text: "The program that runs {vm} has ended, as it was told to."},
	{Reason: api.ReasonProcessFailed, Importance: detail, Text: "The program that runs {vm} has ended, and starts again {when}: {words}."},
	{Reason: api.ReasonProcessFailed, Importance: detail, Text: "The program that runs {vm} has ended, and starts again {when}."},
}

// refusals are what users asked for and didn't get.
var refusals = []Sentence{
	{
		Reason: pair.ReasonStartRefused, Cause: pair.ReasonStartsByItself, Importance: change,
		Text: "{vm} wasn't started on {here}: it is {there}'s, which starts it by itself.", Cure: startHere,
	},
	{
		Reason: pair.ReasonStartRefused, Cause: pair.ReasonHeldByPeer, Importance: change,
		Text: "{vm} wasn't started on {here}: it is {there}'s.", Cure: "Start it on that host. " + startHere,
	},
	{
		Reason: pair.ReasonStartRefused, Cause: pair.ReasonHostDrained, Importance: change,
		Text: "{vm} wasn't started on {here}, which is drained for maintenance.", Cure: startThere,
	},
	{Reason: pair.ReasonStartRefused, Cause: pair.ReasonCopyInUse, Importance: detail, Text: "{vm} wasn't started: it runs already."},
	{Reason: pair.ReasonStartWithdrawn, Importance: detail, Text: "{vm} isn't started after all: a user switched it off."},
	{Reason: pair.ReasonStopWithdrawn, Importance: detail, Text: "{vm} isn't switched off after all: a user started it."},
	{Reason: pair.ReasonForcedStartRefused, Cause: pair.ReasonHostDrained, Importance: change, Text: "{vm} wasn't started on {here}, which is drained for maintenance.", Cure: startThere},
	{Reason: pair.ReasonForcedStartRefused, Cause: pair.ReasonCopyInUse, Importance: detail, Text: "{vm} wasn't started: it runs already."},
	{Reason: pair.ReasonForcedStartRefused, Cause: pair.ReasonVolumeLost, Importance: change, Text: "{vm} wasn't started on {here}, which can't reach the volume.", Cure: storage},
	{Reason: pair.ReasonForcedStartRefused, Cause: pair.ReasonPeerAlive, Importance: change, Text: "{vm} wasn't started on {here}: {there} is up, and has it."},
	{Reason: pair.ReasonOffAlready, Importance: detail, Text: "{vm} was to be switched off, and is off already."},
	{Reason: pair.ReasonRunsNowhere, Importance: detail, Text: "{vm} was to be switched off, and runs on neither host."},
	{Reason: pair.ReasonStopRefused, Cause: pair.ReasonRunsElsewhere, Importance: change, Text: "{vm} wasn't switched off: it runs on {there}.", Cure: "Switch it off there."},
	{Reason: pair.ReasonStopRefused, Cause: pair.ReasonSwitchoverUnderWay, Importance: change, Text: "{vm} wasn't switched off: it is moving to {there}.", Cure: "Switch it off there."},
	{Reason: pair.ReasonSwitchoverRefused, Importance: change, Text: "{vm} can't move to {there} now: {why}."},
	{Reason: pair.ReasonFailoverTestRefused, Importance: change, Text: "The failover of {vm} can't be tested now: {why}."},
}
