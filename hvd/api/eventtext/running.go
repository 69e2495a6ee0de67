package eventtext

import (
	"github.com/duet-ft/duet/ftlink/pair"
	"github.com/duet-ft/duet/hvd/api"
)

// running is how a VM starts and ends.
var running = []Sentence{
	{
		Reason: pair.ReasonStarting, Cause: pair.ReasonRanAlone, Importance: outage, Text: bootedAgain,
		Meaning: "It was unprotected when its host or its process failed. " + crashBoot, Cure: checkGuest,
	},
	{
		Reason: pair.ReasonStarting, Cause: pair.ReasonOwnerDead, Importance: outage, Text: bootedAgain,
		Meaning: "It ran unprotected on {there}, which failed or lost the volume. " + crashBoot,
		Cure:    "Check the VM's services, and {there}.",
	},
	{
		Reason: pair.ReasonStarting, Cause: pair.ReasonStateLost, Importance: outage, Text: bootedAgain,
		Meaning: "Both hosts lost its memory. " + crashBoot, Cure: checkGuest,
	},
	{Reason: pair.ReasonStarting, Cause: pair.ReasonGuestReset, Importance: detail, Text: "{vm} boots again on {here}."},
	{Reason: pair.ReasonStarting, Cause: pair.ReasonUserForces, Importance: change, Text: "A user force-started {vm} on {here}."},
	{Reason: pair.ReasonStarting, Importance: change, Text: "{vm} starts on {here}."},
	{
		Reason: pair.ReasonOwnerStill, Importance: outage,
		Text:    "The disk heartbeat of {vm} on {there} has stopped.",
		Meaning: "Unless it resumes, the VM restarts on {here} in a few seconds.", Cure: "Check {there}.",
	},
	{
		Reason: pair.ReasonOwnerLives, Importance: risk,
		Text: "{vm} runs on {there}, but only its disk heartbeat arrives.",
		Cure: "Check the direct link and the management network.",
	},
	{
		Reason: pair.ReasonLeaseEnded, Importance: outage,
		Text:    "{vm} is cut off: {here} reaches neither the volume nor {there}.",
		Meaning: "The other host may restart it now. It resumes here if the volume returns first.", Cure: storage,
	},
	{
		Reason: pair.ReasonLeaseWaived, Importance: risk,
		Text:    "The storage is too slow for the disk heartbeat of {vm}.",
		Meaning: "For up to 17 minutes at a time, or until the VM is protected, the other host won't restart it if this one fails.",
		Cure:    storage,
	},
	{Reason: pair.ReasonStoppingFirst, Importance: detail, Text: "A user stopped {vm} before its automatic restart."},
	{Reason: pair.ReasonStopping, Cause: pair.ReasonGuestShutdown, Importance: change, Text: "{vm} has shut down."},
	{
		Reason: pair.ReasonStopping, Cause: pair.ReasonGuestUnbootable, Importance: outage,
		Text: "{vm} can't boot from its disks.",
		Cure: "See the VM's status. Import a bootable image, or fix its kernel arguments.",
	},
	{Reason: pair.ReasonStopping, Cause: pair.ReasonGuestReset, Importance: change, Text: "{vm} reboots."},
	{Reason: pair.ReasonStopping, Importance: detail, Text: "{vm} is being stopped."},
	{Reason: pair.ReasonRestarting, Importance: detail, Text: "{vm} is about to boot again."},
	{Reason: pair.ReasonOff, Importance: change, Text: "{vm} is off."},
	{
		Reason: pair.ReasonCopyCrashed, Importance: risk,
		Text:    "The replica of {vm} on {here} crashed.",
		Meaning: "The VM continues on the other host. If it has no replica there, it restarts from its disks.",
		Cure:    "If it recurs, save the logs and report it.",
	},
	{
		Reason: pair.ReasonVolumeWentBack, Importance: outage,
		Text: "The replica of {vm} on {here} has ended, because the volume lacks its writes.", Cure: bringBack,
	},
	{Reason: pair.ReasonStartWithheld, Importance: change, Text: "{vm} does not restart on {here}, which is drained.", Cure: startThere},
	{Reason: pair.ReasonStartOvertaken, Importance: detail, Text: "{there} started {vm} first."},
	{Reason: pair.ReasonStopOvertaken, Importance: detail, Text: "{vm} was not stopped: it runs on {there}."},
	{
		Reason: api.ReasonRecorded, Importance: change,
		Line:    "is recorded for {time}: {pages} pages in {transfer_ms} ms, the guest stood still for {pause_ms} ms",
		Text:    "A user records {vm} for {time}.",
		Meaning: "A recording holds the VM's memory, including passwords. Keep it safe.",
	},
	{
		Reason: api.ReasonCreated, Importance: change,
		Line: "created, {memory_mib} MiB of memory, {disks} disks",
		Text: "{vm} was created with {memory_mib} MiB of memory.",
	},
	{
		Reason: api.ReasonDefinitionChanged, Importance: change,
		Line: "a user changed its definition: {changes}",
		Text: "A user reconfigured {vm}: {changes}.",
	},
	{
		Reason: api.ReasonPendingChanged, Importance: change,
		Line: "its pending changes are now: {changes}",
		Text: "A user changed what {vm} gets at its next start: {changes}.",
	},
	{
		Reason: api.ReasonPendingApplied, Importance: change,
		Line: "its pending changes were applied: {changes}",
		Text: "The pending changes of {vm} were applied: {changes}.",
	},
	{Reason: api.ReasonRenamed, Importance: change, Line: "renamed from {old_name}", Text: "{vm} was renamed from {old_name}."},
	{Reason: api.ReasonDeleted, Importance: change, Line: "deleted", Text: "{vm} was deleted, with its disks."},
	{
		Reason: api.ReasonToldToSwitchover, Importance: detail,
		Line: "told to switchover by a user at host {peer}",
		Text: "A user on host {peer} switched {vm} over.",
	},
	{
		Reason: api.ReasonToldToShutdown, Importance: change,
		Line: "told to shutdown by a user at host {peer}",
		Text: "A user on host {peer} shuts {vm} down.",
	},
	{
		Reason: api.ReasonToldToStop, Importance: change,
		Line: "told to stop by a user at host {peer}",
		Text: "A user on host {peer} stopped {vm}.",
	},
	{
		Reason: api.ReasonToldTo, Importance: change,
		Line: "told to {action} by a user at host {peer}",
		Text: "A user on host {peer} asked to {action} {vm}.",
	},
	{
		Reason: api.ReasonProcessStarted, Importance: detail,
		Line: "process {pid} started",
		Text: "The process of {vm} started.",
	},
	{
		Reason: api.ReasonProcessEnded, Importance: detail,
		Line: "process ended, as it was told to ({status})",
		Text: "The process of {vm} was stopped.",
	},
	{
		Reason: api.ReasonProcessFailed, Importance: detail,
		Line: "process ended ({status}), starts again {when}[; its last words: {output}]",
		Text: "The process of {vm} exited, and restarts {when}[: {output}].",
	},
}

// refusals are what users asked for and didn't get.
var refusals = []Sentence{
	{Reason: pair.ReasonStartRefused, Cause: pair.ReasonStartsByItself, Importance: change, Text: notStarted, Cure: forceStart},
	{Reason: pair.ReasonStartRefused, Cause: pair.ReasonHeldByPeer, Importance: change, Text: notStarted, Cure: "Start it there. " + forceStart},
	{Reason: pair.ReasonStartRefused, Cause: pair.ReasonHostDrained, Importance: change, Text: notStarted, Cure: startThere},
	{Reason: pair.ReasonStartRefused, Cause: pair.ReasonCopyInUse, Importance: detail, Text: notStarted},
	{Reason: pair.ReasonStartRefused, Importance: change, Text: notStarted},
	{Reason: pair.ReasonForcedStartRefused, Cause: pair.ReasonHostDrained, Importance: change, Text: notStarted, Cure: startThere},
	{Reason: pair.ReasonForcedStartRefused, Cause: pair.ReasonCopyInUse, Importance: detail, Text: notStarted},
	{Reason: pair.ReasonForcedStartRefused, Cause: pair.ReasonVolumeLost, Importance: change, Text: notStarted, Cure: storage},
	{Reason: pair.ReasonForcedStartRefused, Importance: change, Text: notStarted},
	{Reason: pair.ReasonStartWithdrawn, Importance: detail, Text: "A user canceled the start of {vm}."},
	{Reason: pair.ReasonStopWithdrawn, Importance: detail, Text: "A user canceled the stop of {vm}."},
	{Reason: pair.ReasonOffAlready, Importance: detail, Text: "{vm} is already off."},
	{Reason: pair.ReasonRunsNowhere, Importance: detail, Text: "{vm} was not stopped: it runs on neither host."},
	{Reason: pair.ReasonStopRefused, Importance: change, Text: "{vm} was not stopped: {why}.", Cure: "Stop it on {there}."},
	{Reason: pair.ReasonSwitchoverRefused, Importance: change, Text: "{vm} can't switch over: {why}."},
	{Reason: pair.ReasonFailoverTestRefused, Importance: change, Text: "The failover of {vm} can't be tested: {why}."},
}
