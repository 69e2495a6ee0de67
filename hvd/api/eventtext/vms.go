package eventtext

import (
	"github.com/duet-ft/duet/ftlink/pair"
	"github.com/duet-ft/duet/hvd/api"
)

// Shorter names for the tables.
const (
	outage = api.ImportantOutage
	risk   = api.ImportantRisk
	change = api.ImportantChange
	detail = api.ImportantDetail
)

// What more than one sentence says.
const (
	exposed     = "The VM keeps running. Until it is protected again, it goes down if its host fails."
	retried     = "The state transfer is retried automatically."
	crashBoot   = "It boots as after a power cut."
	waiting     = "The VM loses no data, and resumes automatically."
	resumes     = "The VM resumes automatically." // after a write error, which can cost data on LIO
	checkPeer   = "If this lasts, check the power and cables of {there}."
	checkLink   = "Check the direct link's cable."
	checkGuest  = "Check the VM's services."
	checkArray  = "Check the storage's disks and free space."
	storage     = "Check the storage and its network."
	report      = "Save the logs and report it."
	undrain     = "After the maintenance, run duet host undrain on the drained host."
	startThere  = "Start it on the other host, or run duet host undrain on this one."
	forceStart  = "If that host is off for good, run duet vm force-start {vm} on this one."
	repeatWork  = "Repeat the interrupted operation, such as an import."
	notStarted  = "{vm} was not started on {here}: {why}."
	bootedAgain = "{vm} was down, and restarts on {here}."
)

// protection is how a VM gets its secondary, and loses it.
var protection = []Sentence{
	{Reason: pair.ReasonWaitsForPeer, Importance: detail, Text: "{here} is ready for {vm}."},
	{Reason: pair.ReasonSeeding, Importance: detail, Text: "The state transfer of {vm} to {there} has begun."},
	{Reason: pair.ReasonSeeded, Importance: detail, Text: "The secondary of {vm} is catching up."},
	{Reason: pair.ReasonCaughtUp, Importance: detail, Text: "The secondary of {vm} has caught up."},
	{Reason: pair.ReasonProtected, Importance: detail, Text: "The secondary of {vm} on {there} can take over."},
	{
		Reason: pair.ReasonSeedingPostponed, Importance: risk,
		Text:    "{vm} keeps losing its secondary. The next state transfer waits {wait}.",
		Meaning: exposed, Cure: "Check the direct link, and the status of {there}.",
	},
	{
		Reason: pair.ReasonProtectionLost, Cause: pair.ReasonRunsUnprotected, Importance: detail,
		Text: "{vm} drops its secondary: {why}.",
	},
	{
		Reason: pair.ReasonProtectionLost, Cause: pair.ReasonPeerDrained, Importance: change,
		Text: "{vm} is unprotected: {why}.", Meaning: exposed, Cure: undrain,
	},
	{
		Reason: pair.ReasonProtectionLost, Cause: pair.ReasonCopyDiverged, Importance: risk,
		Text:    "{vm} is briefly unprotected: {why}.",
		Meaning: "A state transfer repairs the secondary. The primary is not affected.",
		Cure:    "If it happens daily, save the logs and report it.",
	},
	{
		Reason: pair.ReasonProtectionLost, Importance: risk,
		Text: "{vm} is unprotected: {why}.", Meaning: exposed, Cure: checkPeer,
	},
	{Reason: pair.ReasonRunsAlone, Importance: detail, Text: "{vm} continues on {here} without a secondary."},
	{Reason: pair.ReasonReceiving, Importance: detail, Text: "{here} is receiving the state of {vm}."},
	{Reason: pair.ReasonCopyComplete, Importance: change, Text: "{here} now has the secondary of {vm}."},
	{Reason: pair.ReasonSeedingRefused, Importance: detail, Text: "{here} refused a state transfer of {vm}: {why}."},
	{
		Reason: pair.ReasonReceivingFailed, Importance: risk,
		Text: "The state transfer of {vm} to {here} failed: {why}.", Meaning: retried, Cure: checkPeer,
	},
	{
		Reason: pair.ReasonCopyDropped, Cause: pair.ReasonPrimaryAlone, Importance: risk,
		Text:    "{vm} is unprotected: {there} dropped its secondary.",
		Meaning: exposed, Cure: "If this lasts, see the events of {there}.",
	},
	{Reason: pair.ReasonCopyDropped, Importance: detail, Text: "{here} dropped the secondary of {vm}: {why}."},
	{Reason: pair.ReasonCopyDiverged, Importance: detail, Text: "The secondary of {vm} on {here} diverged."},
	{
		Reason: pair.ReasonDivergedLate, Importance: detail,
		Text: "The secondary of {vm} diverged during the failover, and continues from there.",
	},
	{
		Reason: pair.ReasonCopyUnusable, Cause: pair.ReasonCopyDiverged, Importance: outage,
		Text:    "{vm} can't fail over to {here}: {why}.",
		Meaning: "The VM continues on the other host, or restarts from its disks.", Cure: report,
	},
	{
		Reason: pair.ReasonCopyUnusable, Importance: detail,
		Text: "The diverged secondary of {vm} on {here} can't take over, although {why}.",
	},
	{
		Reason: api.ReasonCopyDiffers, Importance: detail,
		Line: "the secondary on host {peer} diverged at exit {position} ({kind}): {detail}" +
			"[; the first exit that differs is {exit}: here {primary}; there {secondary}]",
		Text: "The secondary of {vm} on host {peer} diverged ({kind}).",
	},
	{
		Reason: api.ReasonMicrocodeDiffers, Importance: change,
		Line: "the hosts' microcode differs ({microcode} here, {peer_microcode} there); " +
			"the model, the guest's features and the CPUID ({cpuid}) are equal",
		Text:    "The hosts of {vm} have different CPU microcode.",
		Meaning: "The CPUs look the same to the VM, so it can be protected.",
		Cure:    "Update the older firmware when convenient.",
	},
	{
		Reason: api.ReasonPointMissed, Importance: change,
		Line:    "the secondary on host {peer} has missed a point: {detail}",
		Text:    "A CPU counter of host {peer} miscounted for {vm}.",
		Meaning: "The VM is briefly unprotected while its secondary is repaired, and stops using the counter.",
		Cure:    "Nothing. If you can, report the result of duet host test.",
	},
	{
		Reason: api.ReasonFrameTolerated, Importance: risk,
		Line:    "sent a frame that was tolerated: {detail}",
		Text:    "{here} still passes bridged frames of {vm}: {detail}.",
		Meaning: "An older release defined the VM, so it may still send from other addresses.",
		Cure:    "Set router=yes if it is a bridge or router, else router=no.",
	},
	{
		Reason: api.ReasonFrameDropped, Importance: risk,
		Line:    "sent a frame that was dropped: {detail}",
		Text:    "{here} drops frames of {vm}: {detail}.",
		Meaning: "A VM may send only from its own addresses. Its other frames pass.",
		Cure:    "If they are intended, change the VM's router or addresses setting.",
	},
	{
		Reason: api.ReasonProcessRefused, Importance: risk,
		Line:    "its process was refused {error}",
		Text:    "The process of {vm} on {here} tried a forbidden operation.",
		Meaning: "It was refused. A program in the VM may have compromised the process.",
		Cure:    "Stop the VM. " + report,
	},
	{
		Reason: api.ReasonMemoryUnlocked, Importance: risk,
		Line:    "its memory isn't locked: {error}",
		Text:    "The memory of {vm} is not locked on {here}.",
		Meaning: "If the kernel moves it, the secondary diverges and the VM is briefly unprotected.",
		Cure:    "Boot the host from Duet's image, or report it.",
	},
	{Reason: pair.ReasonLogOverNetwork, Importance: detail, Text: "{vm} replicates over the management network."},
	{Reason: pair.ReasonLogOverCable, Importance: detail, Text: "{vm} replicates over the direct link again."},
	{Reason: pair.ReasonRunsUnprotected, Importance: detail, Text: "{vm} is set to run unprotected."},
	{Reason: pair.ReasonProtectionWanted, Importance: detail, Text: "{vm} is set to be protected."},
	{
		Reason: api.ReasonProtectionOff, Importance: change,
		Line: "a user has it run unprotected: the other host's copy is dropped, and none is made",
		Text: "A user turned protection off for {vm}.", Meaning: exposed, Cure: "To turn it on, run duet vm protect {vm}.",
	},
	{
		Reason: api.ReasonProtectionOn, Importance: change,
		Line: "a user has it protected again: the other host gets a copy",
		Text: "A user turned protection on for {vm}.",
	},
	{
		Reason: pair.ReasonSeedingFailed, Cause: pair.ReasonGuestTooBusy, Importance: risk,
		Text:    "{vm} writes to memory too fast for a state transfer. The next try is in {wait}.",
		Meaning: exposed,
		Cure:    "Check the direct link's speed, or reduce the VM's load. To retry now, turn protection off and on.",
	},
	{
		Reason: pair.ReasonSeedingFailed, Importance: risk,
		Text: "The state transfer of {vm} failed: {why}.", Meaning: retried, Cure: checkPeer,
	},
}

// takeover is failovers and switchovers.
var takeover = []Sentence{
	{ // each stop of a protected VM has this event; a failover has more of its own
		Reason: pair.ReasonPrimarySuspected, Cause: pair.ReasonPrimaryHalted, Importance: detail,
		Text: "{vm} has ended on {there}; {here} checks whether it was stopped.",
	},
	{
		Reason: pair.ReasonPrimarySuspected, Importance: risk,
		Text:    "{here} prepares a failover of {vm}: {why}.",
		Meaning: "The secondary takes over with the VM's memory. Connections stay open.", Cure: checkPeer,
	},
	{Reason: pair.ReasonPrimaryHeard, Importance: change, Text: "The primary of {vm} responds again: no failover."},
	{Reason: pair.ReasonClaiming, Importance: detail, Text: "{here} requests the lock of {vm} on the volume."},
	{
		Reason: pair.ReasonTakingOver, Importance: risk,
		Text: "{vm} fails over from {there} to {here}.", Meaning: exposed, Cure: checkPeer,
	},
	{Reason: pair.ReasonClaimWon, Importance: detail, Text: "{here} holds the lock of {vm}."},
	{Reason: pair.ReasonRunsHere, Importance: change, Text: "{vm} runs on {here}, not yet protected."},
	{
		Reason: pair.ReasonFenceFailed, Importance: outage,
		Text:    "{vm} is stalled: {here} can't fence {there}: {why}.",
		Meaning: "The VM runs only after the other host is fenced, so that two never write to one disk.", Cure: storage,
	},
	{Reason: pair.ReasonOwnershipConfirmed, Importance: detail, Text: "{here} still holds the lock of {vm}."},
	{Reason: pair.ReasonOwnershipDoubted, Importance: detail, Text: "{vm} waits while {here} checks its lock: {why}."},
	{
		Reason: pair.ReasonOwnershipLost, Importance: change,
		Text:    "{vm} now belongs to {there}; {here} ended its replica.",
		Meaning: "This host was unresponsive for a while, for example from overload.",
	},
	{Reason: pair.ReasonCopyOutdated, Importance: detail, Text: "The secondary of {vm} on {here} is out of date, and is dropped."},
	{Reason: pair.ReasonSwitchoverMissed, Importance: detail, Text: "{vm} stays on {there}: its secondary diverged."},
	{Reason: pair.ReasonSwitchoverBegins, Importance: detail, Text: "The switchover of {vm} to {there} has begun: {why}."},
	{Reason: pair.ReasonSwitchoverReady, Importance: detail, Text: "{there} is ready for the switchover of {vm}."},
	{Reason: pair.ReasonMovedAway, Importance: change, Text: "{vm} switched over from {here} to {there}."},
	{Reason: pair.ReasonMovedHere, Importance: change, Text: "{vm} switched over from {there} to {here}."},
	{Reason: pair.ReasonPaused, Importance: detail, Text: "The switchover paused {vm} for {time}."},
	{
		Reason: pair.ReasonSwitchoverGivenUp, Importance: change,
		Text: "The switchover of {vm} was aborted: {why}.", Meaning: "The VM stays on {here}.",
		Cure: "Try again when the VM is less busy.",
	},
	{Reason: pair.ReasonFailoverTest, Importance: detail, Text: "{here} ends the primary of {vm} for a failover test."},
	{
		Reason: api.ReasonFailoverTested, Importance: change,
		Line: "a user tested the failover: the copy here, which ran, was dropped",
		Text: "A user tested the failover of {vm} to {there}.",
	},
}
