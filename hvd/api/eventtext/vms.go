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
	goesOnAlone = "It goes on. Until it is protected again, it would be down if its host failed."
	comesBack   = "Nothing, if the other host comes back by itself. Else see to that host's power, network and cable; a new copy is then made by itself."
	bringBack   = "When the work is done, choose Bring back on the page of the host that is drained, or say duet host undrain to it."
	startThere  = "Start it on the other host. Or choose Bring back on this host's page, or say duet host undrain to it."
	startHere   = "If that host is off for good, choose Start here on the page of this one."
	waiting     = "The virtual machine loses nothing, and goes on by itself."
	storage     = "See whether the storage is switched on and the network to it works, and read what its own page says."
)

// protection is how a VM gets its copy on the other host, and loses it.
var protection = []Sentence{
	{Reason: pair.ReasonWaitsForPeer, Importance: detail, Text: "{here} is ready for {vm}."},
	{Reason: pair.ReasonSeeding, Importance: detail, Text: "{vm}'s memory is being copied to {there}."},
	{Reason: pair.ReasonSeeded, Importance: detail, Text: "{there} has {vm}'s memory, and catches up with what happened meanwhile."},
	{Reason: pair.ReasonCaughtUp, Importance: detail, Text: "{there} has caught up with {vm}."},
	{Reason: pair.ReasonProtected, Importance: change, Text: "{vm} is protected: {there} can take over at once."},
	{
		Reason: pair.ReasonSeedingPostponed, Importance: risk,
		Text:    "{vm} has lost its copy on {there} several times in a row. The next one is made in {wait} at the earliest.",
		Meaning: goesOnAlone, Cure: "See whether the cable between the hosts sits tight at both ends, and whether the other host's page names a trouble.",
	},
	{Reason: pair.ReasonProtectionLost, Cause: pair.ReasonRunsUnprotected, Importance: detail, Text: "{vm} gives up its copy on {there}: a user switched protection off."},
	{
		Reason: pair.ReasonProtectionLost, Cause: pair.ReasonPeerDrained, Importance: change,
		Text: "{vm} runs without protection: {there} is drained for maintenance.", Meaning: goesOnAlone, Cure: bringBack,
	},
	{
		Reason: pair.ReasonProtectionLost, Cause: pair.ReasonCopyDiverged, Importance: risk,
		Text:    "{vm} runs without protection for a moment: its copy on {there} differed, and is repaired.",
		Meaning: "Duet compares both copies all the time, and replaces one that differs. The virtual machine itself isn't touched.",
		Cure:    "Nothing. If it happens each day, save the logs and report it.",
	},
	{Reason: pair.ReasonProtectionLost, Importance: risk, Text: "{vm} has lost its protection: {why}.", Meaning: goesOnAlone, Cure: comesBack},
	{Reason: pair.ReasonRunsAlone, Importance: detail, Text: "{vm} goes on on {here}, without protection."},
	{Reason: pair.ReasonReceiving, Importance: detail, Text: "{here} receives a copy of {vm}'s memory."},
	{Reason: pair.ReasonCopyComplete, Importance: change, Text: "{here} has a copy of {vm}, which runs on {there}."},
	{Reason: pair.ReasonSeedingRefused, Importance: detail, Text: "{here} takes no copy of {vm} at this moment."},
	{Reason: pair.ReasonReceivingFailed, Importance: risk, Text: "The copy of {vm} on {here} wasn't finished: {why}.", Meaning: "The next try follows by itself.", Cure: comesBack},
	{Reason: pair.ReasonCopyDropped, Cause: pair.ReasonSeedingAnew, Importance: detail, Text: "{here} gets a new copy of {vm}."},
	{
		Reason: pair.ReasonCopyDropped, Cause: pair.ReasonPrimaryAlone, Importance: risk, Text: "{vm} has lost its protection: {there} goes on without the copy on {here}.",
		Meaning: goesOnAlone, Cure: "Nothing, if a new copy is made within minutes. Else read what the page of the host that runs it names as the reason.",
	},
	{Reason: pair.ReasonCopyDiverged, Importance: detail, Text: "The copy of {vm} on {here} differed, and is repaired."},
	{Reason: pair.ReasonDivergedLate, Importance: detail, Text: "The copy of {vm} on {here} differed, and goes on from where it was checked last."},
	{
		Reason: pair.ReasonCopyUnusable, Cause: pair.ReasonCopyDiverged, Importance: outage,
		Text:    "{here} can't go on with {vm}: its copy differed.",
		Meaning: "The virtual machine goes on on the other host, or starts again from its disks.", Cure: "Save the logs and report it.",
	},
	{Reason: pair.ReasonCopyDropped, Cause: pair.ReasonCopyDiverged, Importance: detail, Text: "The copy of {vm} on {here} differed, and is made anew."},
	{Reason: api.ReasonCopyDiffers, Importance: detail, Text: "The copy of {vm} on host {name} differed in its {kind}, and is repaired."},
	{
		Reason: api.ReasonMicrocodeDiffers, Importance: change, Text: "{vm} gets its copy on {here}, though the hosts' processors have different microcode.",
		Meaning: "The processors' models were compared, and all that a virtual machine can ask of them: these are equal.",
		Cure:    "Nothing. Update the other host's firmware when it suits you.",
	},
	{
		Reason: api.ReasonPointMissed, Importance: change, Text: "The processor of host {name} has counted wrongly for {vm}, whose copy there is brought up to date.",
		Meaning: "The virtual machine is unprotected for that moment. From now on it does without the processor's counter.",
		Cure:    "Nothing. If you can, send us the result of duet host test.",
	},
	{
		Reason: api.ReasonFrameTolerated, Importance: risk, Text: "{here} passes frames of {vm} until you decide: {rest}.",
		Meaning: "The VM was defined by an older release, so it may still speak for other computers.",
		Cure:    "If it is a bridge or a router, set router=yes in its definition. If not, set router=no, and such frames are dropped.",
	},
	{
		Reason: api.ReasonFrameDropped, Importance: risk, Text: "{here} drops frames of {vm}: {rest}.",
		Meaning: "A VM may speak only for its own addresses. Its other frames pass.",
		Cure:    "If the VM is meant to send these, change router or addresses in its definition. If not, look at what runs in it.",
	},
	{
		Reason: api.ReasonProcessRefused, Importance: risk, Text: "{vm}'s process on {here} tried something that it may not do.",
		Meaning: "It was refused. A program in the VM may have taken that process over.",
		Cure:    "Stop the VM, keep a support bundle, and report it.",
	},
	{
		Reason: api.ReasonMemoryUnlocked, Importance: risk, Text: "{vm}'s memory isn't locked on {here}.",
		Meaning: "The kernel may move it. Its two copies then differ and are repaired, and it is unprotected for that moment.",
		Cure:    "Boot that host from Duet's own image. If it has that, report it.",
	},
	{
		Reason: pair.ReasonLogOverNetwork, Importance: detail,
		Text: "{vm}'s copy is kept up to date over the management network: the cable between the hosts doesn't work.",
	},
	{Reason: pair.ReasonLogOverCable, Importance: detail, Text: "{vm}'s copy is kept up to date over the cable again."},
	{Reason: pair.ReasonRunsUnprotected, Importance: detail, Text: "{vm} runs without protection, as a user wants."},
	{Reason: pair.ReasonProtectionWanted, Importance: detail, Text: "{vm} is to be protected again, as a user wants."},
	{
		Reason: api.ReasonProtectionOff, Importance: change,
		Text: "A user switched off the protection of {vm}.", Meaning: goesOnAlone, Cure: "To have it survive the failure of a host again, choose Switch protection on, or say duet vm protect {vm}.",
	},
	{Reason: api.ReasonProtectionOn, Importance: change, Text: "A user switched on the protection of {vm}."},
	{
		Reason: pair.ReasonSeedingFailed, Cause: pair.ReasonGuestTooBusy, Importance: risk,
		Text:    "{vm} isn't protected: even slowed down, it changes its memory faster than that can be copied to {there}. The next try is in {wait}.",
		Meaning: goesOnAlone,
		Cure:    "Check the cable between the hosts and its speed, or give the virtual machine less work. To try again now, switch its protection off and on.",
	},
	{Reason: pair.ReasonSeedingFailed, Importance: risk, Text: "{vm} isn't protected yet: {why}.", Meaning: "The next try follows by itself.", Cure: comesBack},
}

// takeover is how a host goes on with a VM for the other one, after a failure or because it is asked to.
var takeover = []Sentence{
	{ // each stop of a protected VM tells this; after a failure, the takeover follows with a sentence of its own
		Reason: pair.ReasonPrimarySuspected, Cause: pair.ReasonPrimaryHalted, Importance: detail,
		Text: "{vm} has ended on {there}; {here} finds out whether it was switched off.",
	},
	{
		Reason: pair.ReasonPrimarySuspected, Importance: risk, Text: "{here} gets ready to go on with {vm}: {why}.",
		Meaning: "The copy takes over with all that the virtual machine had in memory; connections stay open.", Cure: comesBack,
	},
	{Reason: pair.ReasonPrimaryHeard, Importance: change, Text: "{there} answers again, and keeps {vm}."},
	{Reason: pair.ReasonClaiming, Importance: detail, Text: "{here} has worked through all that it received of {vm}, and asks the volume whether it may go on."},
	{Reason: pair.ReasonTakingOver, Importance: risk, Text: "{here} takes {vm} over from {there}.", Meaning: goesOnAlone, Cure: comesBack},
	{Reason: pair.ReasonClaimWon, Importance: detail, Text: "{here} may run {vm}."},
	{Reason: pair.ReasonRunsHere, Importance: change, Text: "{vm} runs on {here}, without protection so far."},
	{
		Reason: pair.ReasonFenceFailed, Importance: outage, Text: "{vm} stands still: the volume doesn't shut {there} out ({why}).",
		Meaning: "Two hosts must never write to the same disk. So {here} goes on only when the volume keeps the other one out.", Cure: storage,
	},
	{Reason: pair.ReasonOwnershipConfirmed, Importance: detail, Text: "{vm} goes on on {here}."},
	{Reason: pair.ReasonOwnershipDoubted, Importance: detail, Text: "{vm} waits for a moment, until it is known which host runs it: {why}."},
	{
		Reason: pair.ReasonOwnershipLost, Importance: change, Text: "{there} runs {vm} now; {here} has ended its own copy.",
		Meaning: "The host was silent for a while, such as from overload, and the other one went on.",
	},
	{
		Reason: pair.ReasonCopyOutdated, Importance: detail,
		Text: "{here} leaves {vm} to {there}: its own copy isn't the newest.",
	},
	{Reason: pair.ReasonSwitchoverMissed, Importance: detail, Text: "{here} can't take {vm}, whose copy differed; {there} goes on with it."},
	{Reason: pair.ReasonCopyUnusable, Importance: detail, Text: "{here} can't go on with {vm}, whose copy differed: {why}."},
	{Reason: pair.ReasonSwitchoverBegins, Importance: detail, Text: "{vm} moves to {there}: {why}."},
	{Reason: pair.ReasonSwitchoverReady, Importance: detail, Text: "{there} is ready to go on with {vm}."},
	{Reason: pair.ReasonMovedAway, Importance: change, Text: "{vm} has moved from {here} to {there}, and is protected."},
	{Reason: pair.ReasonMovedHere, Importance: change, Text: "{vm} has moved from {there} to {here}, and is protected."},
	{Reason: pair.ReasonPaused, Importance: detail, Text: "{vm} stood still for {time} while it moved."},
	{
		Reason: pair.ReasonSwitchoverGivenUp, Importance: change, Text: "{vm} couldn't move to {there}, and stays on {here}: {why}.",
		Cure: "Try again when the virtual machine has less to do.",
	},
	{Reason: pair.ReasonFailoverTest, Importance: detail, Text: "{here} drops its copy of {vm}: a user tests the failover."},
	{Reason: api.ReasonFailoverTested, Importance: change, Text: "A user tested the failover of {vm}: {there} goes on with it."},
}
