package eventtext

import (
	"cmp"
	"strings"

	"github.com/duet-ft/duet/ftlink/pair"
	"github.com/duet-ft/duet/hvd/api"
)

// This file is frozen. It reads the events of releases fcf4b15 and d9dcef3f, which have no values:
// those in events.log, and those of a host or a VM's process that runs such a release.

// lines are the patterns of their lines. A word in braces is a value. The first that fits counts.
var lines = []struct {
	what       string
	reason     api.Reason
	cause      api.Reason // empty: {why}, if the line has that, or the event's Cause tells
	from, role string     // the roles that the event leaves and enters; empty: any, or none
}{
	// Users.
	{what: "asked by {who} from {address}: {request}", reason: api.ReasonAsked},
	{what: "user {user} was added, as {role}", reason: api.ReasonUserAdded},

	// Protection and its loss.
	{what: "waits for a peer", reason: pair.ReasonWaitsForPeer},
	{what: "seeds host {id} ({seed})", reason: pair.ReasonSeeding},
	{what: "host {id} holds the full state; effects wait for it", reason: pair.ReasonSeeded},
	{what: "the secondary is at LSN {n} of {all}", reason: pair.ReasonCaughtUp},
	{what: "protected: {block}", reason: pair.ReasonProtected},
	{what: "the secondary is lost again and again; the next state transfer begins in {wait} at the earliest", reason: pair.ReasonSeedingPostponed},
	{what: "{why}; effects wait until the block is won", reason: pair.ReasonProtectionLost},
	{what: "unprotected: won {block}", reason: pair.ReasonRunsAlone},
	{what: "is being seeded ({seed})", reason: pair.ReasonReceiving},
	{what: "holds the full state of seeding {seed}", reason: pair.ReasonCopyComplete},
	{what: "refused seeding {seed}: {why}", reason: pair.ReasonSeedingRefused},
	{what: "seeding {seed} broke off: {why}", reason: pair.ReasonReceivingFailed},
	{what: "the primary began another seeding", reason: pair.ReasonCopyDropped, cause: pair.ReasonSeedingAnew},
	{what: "the primary goes on alone", reason: pair.ReasonCopyDropped, cause: pair.ReasonPrimaryAlone},
	{what: "the secondary's execution diverged; waits for the primary to drop this copy", reason: pair.ReasonCopyDiverged},
	{what: "the secondary's execution diverged while executing the rest of the log; goes on from there", reason: pair.ReasonDivergedLate, cause: pair.ReasonCopyDiverged},
	{what: "the secondary's execution diverged, and effects may have left that this copy can't make", reason: pair.ReasonCopyUnusable, cause: pair.ReasonCopyDiverged},
	{what: "the state transfer failed", reason: pair.ReasonReceivingFailed, cause: pair.ReasonTransferFailed, from: "receiving"},
	{what: "the secondary's execution diverged", reason: pair.ReasonCopyDropped, cause: pair.ReasonCopyDiverged, role: "standby"},
	{what: "the secondary on host {peer} diverged at exit {n} ({kind}): {rest}", reason: api.ReasonCopyDiffers},
	{what: "the direct link is down; the log goes over the management network", reason: pair.ReasonLogOverNetwork},
	{what: "the direct link works again, and the log goes over it", reason: pair.ReasonLogOverCable},
	{what: "a user has the VM run unprotected: no copy protects it from the death of its host", reason: pair.ReasonRunsUnprotected},
	{what: "a user has the VM protected again", reason: pair.ReasonProtectionWanted},
	{what: "a user has it run unprotected: the other host's copy is dropped, and none is made", reason: api.ReasonProtectionOff},
	{what: "a user has it protected again: the other host gets a copy", reason: api.ReasonProtectionOn},
	{what: "{why}", reason: pair.ReasonSeedingFailed, from: "seeding", role: "solo"},
	{what: "{why}", reason: pair.ReasonSeedingFailed, from: "gating", role: "solo"},

	// A host's processor and memory.
	{what: "the hosts' microcode differs ({rest}", reason: api.ReasonMicrocodeDiffers},
	{what: "the secondary on host {peer} has missed a point: {rest}", reason: api.ReasonPointMissed},
	{what: "sent a frame that was dropped: {detail}", reason: api.ReasonFrameDropped},
	{what: "its process was refused {rest}", reason: api.ReasonProcessRefused},
	{what: "its memory isn't locked: {rest}", reason: api.ReasonMemoryUnlocked},

	// Guests that come back by themselves.
	{what: "waits for its turn: {detail}", reason: api.ReasonStartWaits},
	{what: "starts without {other}: {detail}", reason: api.ReasonStartsWithout},
	{what: "is up, {time} after its start", reason: api.ReasonGuestUp},
	{what: "boot {boots} of {tries} has failed: {why}", reason: api.ReasonBootFailed},
	{what: "stays off after {boots} failed boots in a row: {why}", reason: api.ReasonBootLoop},
	{what: "has failed: {why}", reason: api.ReasonGuestCrashed},

	// Takeovers and switchovers.
	{what: "{why}", reason: pair.ReasonPrimarySuspected, role: "consuming"},
	{what: "the primary is heard again", reason: pair.ReasonPrimaryHeard},
	{what: "{why}; asks for the block", reason: pair.ReasonClaiming},
	{what: "won {block}", reason: pair.ReasonTakingOver, from: "claiming"},
	{what: "won {block}", reason: pair.ReasonClaimWon},
	{what: "host {id} is fenced; live", reason: pair.ReasonRunsHere},
	{what: "could not fence host {id}, tries again: {why}", reason: pair.ReasonFenceFailed},
	{what: "the block is still ours: {block}", reason: pair.ReasonOwnershipConfirmed},
	{what: "{why}; effects wait until the block is read", reason: pair.ReasonOwnershipDoubted},
	{what: "lost the VM: the block says {block}", reason: pair.ReasonOwnershipLost},
	{what: "may not go live: the block says {block}, this copy holds seeding {seed}", reason: pair.ReasonCopyOutdated},
	{what: "was given the VM, but has diverged: {block}", reason: pair.ReasonSwitchoverMissed, cause: pair.ReasonCopyDiverged},
	{what: "{why}, and this copy can't follow its log", reason: pair.ReasonCopyUnusable},
	{what: "{why}: the VM moves to host {id}, the guest stands still", reason: pair.ReasonSwitchoverBegins},
	{what: "host {id} has executed all of the log", reason: pair.ReasonSwitchoverReady},
	{what: "gave the VM to host {id}, and follows it: {block}", reason: pair.ReasonMovedAway},
	{what: "took over by a switchover: {block}", reason: pair.ReasonMovedHere},
	{what: "the guest stood still for {time}", reason: pair.ReasonPaused},
	{what: "the switchover is given up: {why}; the guest goes on here", reason: pair.ReasonSwitchoverGivenUp},
	{what: "a user tests the failover: this copy is dropped", reason: pair.ReasonFailoverTest},
	{what: "a user tested the failover: the copy here, which ran, was dropped", reason: api.ReasonFailoverTested},

	// How a VM starts and ends.
	{what: "starts; the block says {block}", reason: pair.ReasonStarting, cause: pair.ReasonUserAsks},
	{what: "restarts: the host that ran the VM alone is dead; the block says {block}", reason: pair.ReasonStarting, cause: pair.ReasonOwnerDead},
	{what: "host {id} isn't heard, and its counter moves: it runs the VM", reason: pair.ReasonOwnerLives},
	{what: "host {id} ran the VM alone, and its counter stands still; after {time} of that the VM starts here", reason: pair.ReasonOwnerStill},
	{what: "{why}; nothing leaves until the block is won anew", reason: pair.ReasonLeaseEnded},
	{what: "restarts: this host ran the VM alone; the block says {block}", reason: pair.ReasonStarting, cause: pair.ReasonRanAlone},
	{what: "restarts: the guest asked for it; the block says {block}", reason: pair.ReasonStarting, cause: pair.ReasonGuestReset},
	{what: "restarts: no copy with state is heard; the block says {block}", reason: pair.ReasonStarting, cause: pair.ReasonStateLost},
	{what: "a user forces the start; the block says {block}", reason: pair.ReasonStarting, cause: pair.ReasonUserForces},
	{what: "a user stops the VM, which would start again; the block says {block}", reason: pair.ReasonStoppingFirst},
	{what: "a user stops the VM", reason: pair.ReasonStopping, cause: pair.ReasonUserStops},
	{what: "the guest switched itself off", reason: pair.ReasonStopping, cause: pair.ReasonGuestShutdown},
	{what: "the guest can't be booted from its disk", reason: pair.ReasonStopping, cause: pair.ReasonGuestUnbootable},
	{what: "the guest asked for a reset", reason: pair.ReasonStopping, cause: pair.ReasonGuestReset},
	{what: "the guest starts anew, and no host has its state: {block}", reason: pair.ReasonRestarting},
	{what: "the VM is off: {block}", reason: pair.ReasonOff},
	{what: "the copy crashed", reason: pair.ReasonCopyCrashed},
	{what: "not started here: this host is drained; the block says {block}", reason: pair.ReasonStartWithheld},
	{what: "not started here: the block says {block}", reason: pair.ReasonStartOvertaken},
	{what: "not stopped here: the block says {block}", reason: pair.ReasonStopOvertaken},
	{what: "is recorded for {time}: {rest}", reason: api.ReasonRecorded},
	{what: "created, {memory_mib} MiB of memory, {n} disks", reason: api.ReasonCreated},
	{what: "a user changed its definition: {changes}", reason: api.ReasonDefinitionChanged},
	{what: "deleted", reason: api.ReasonDeleted},
	{what: "told to switchover by a user at host {peer}", reason: api.ReasonToldToSwitchover},
	{what: "told to shutdown by a user at host {peer}", reason: api.ReasonToldToShutdown},
	{what: "told to stop by a user at host {peer}", reason: api.ReasonToldToStop},
	{what: "told to {action} by a user at host {peer}", reason: api.ReasonToldTo},
	{what: "process {n} started", reason: api.ReasonProcessStarted},
	{what: "process ended, as it was told to ({reason})", reason: api.ReasonProcessEnded},
	{what: "process ended ({reason}), starts again {when}; its last words: {output}", reason: api.ReasonProcessFailed},
	{what: "process ended ({reason}), starts again {when}", reason: api.ReasonProcessFailed},

	// Refused commands.
	{what: "refused to start: the block says {block}; the VM starts there by itself, or by a forced start here", reason: pair.ReasonStartRefused, cause: pair.ReasonStartsByItself},
	{what: "refused to start: the block says {block}", reason: pair.ReasonStartRefused, cause: pair.ReasonHeldByPeer},
	{what: "refused to start: this host is drained; undrain it, or start the VM on host {id}", reason: pair.ReasonStartRefused, cause: pair.ReasonHostDrained},
	{what: "refused to start: this copy is already in use ({role})", reason: pair.ReasonStartRefused, cause: pair.ReasonCopyInUse},
	{what: "the start is taken back", reason: pair.ReasonStartWithdrawn},
	{what: "the stop is taken back", reason: pair.ReasonStopWithdrawn},
	{what: "refused a forced start: this host is drained; undrain it first", reason: pair.ReasonForcedStartRefused, cause: pair.ReasonHostDrained},
	{what: "refused a forced start: this copy is already in use ({role})", reason: pair.ReasonForcedStartRefused, cause: pair.ReasonCopyInUse},
	{what: "refused a forced start: the volume hasn't been read", reason: pair.ReasonForcedStartRefused, cause: pair.ReasonVolumeLost},
	{what: "refused a forced start: host {id} is alive and its copy is {role}", reason: pair.ReasonForcedStartRefused, cause: pair.ReasonPeerAlive},
	{what: "the VM is off already", reason: pair.ReasonOffAlready},
	{what: "the VM runs on neither host; the block says {block}", reason: pair.ReasonRunsNowhere},
	{what: "refused to stop: the VM doesn't run here; ask host {id}", reason: pair.ReasonStopRefused, cause: pair.ReasonRunsElsewhere},
	{what: "refused to stop: the VM is on its way to host {id}; ask that host", reason: pair.ReasonStopRefused, cause: pair.ReasonSwitchoverUnderWay},
	{what: "refused a switchover: {why}", reason: pair.ReasonSwitchoverRefused},
	{what: "refused to test the failover: {why}", reason: pair.ReasonFailoverTestRefused},

	// The host, its partner, the cable and the volume.
	{what: "hvd started, version {version}", reason: api.ReasonHostStarted},
	{what: "the host is drained: its VMs leave, and no copy is started or received here", reason: pair.ReasonHostDrained},
	{what: "the host is no longer drained", reason: api.ReasonHostUndrained},
	{what: "this host is drained: no copy is started or received here", reason: pair.ReasonLeavesHost},
	{what: "this host is no longer drained", reason: pair.ReasonMayReturn},
	{what: "paired with host {peer} on {nic}, key {key}", reason: api.ReasonPaired},
	{what: "unpaired from host {peer}", reason: api.ReasonUnpaired},
	{what: "took over the volume from host {peer}: {target} at {portal}", reason: api.ReasonVolumeAdopted},
	{what: "the guest runs on alone, and meets the new partner when it is started the next time", reason: api.ReasonPartnerAwaits},
	{what: "in session with host {peer}, key fingerprint {key}", reason: api.ReasonPartnerUp},
	{what: "no longer in session with host {peer}: {reason}", reason: api.ReasonPartnerDown},
	{what: "the direct link to host {peer} doesn't work: is the cable in? The management network takes its place", reason: api.ReasonCableDown},
	{what: "the direct link to host {peer} works again", reason: api.ReasonCableUp},
	{what: "a host on {nic} tried to be paired with a wrong code, so that one counts no more", reason: api.ReasonPairingRefused},
	{what: "pairing on {nic} wasn't finished ({error}); if no session to the peer comes up, pair again", reason: api.ReasonPairingUnfinished},
	{what: "the volume answers again", reason: pair.ReasonVolumeBack},
	{what: "the volume can't be used: it doesn't answer", reason: pair.ReasonVolumeLost, cause: pair.ReasonVolumeSilent},
	{what: "the volume can't be used: {why}", reason: pair.ReasonVolumeLost},
	{what: "the storage had forgotten who may write, and was told again", reason: api.ReasonStorageRestarted},
	{what: "another host took this one for dead and shut it out of the volume; what it was changing there was given up, and it takes part again", reason: api.ReasonShutOut},
	{what: "can't write to the volume yet, tries again: {why}", reason: pair.ReasonWriteAwaited},
	{what: "the DHCP server names a volume, and nobody else does: {target} at {portal}", reason: api.ReasonVolumeNamed},
	{what: "volume's {piece} was repaired from an undamaged copy; it was: {reason}", reason: api.ReasonVolumeRepaired},

	// Disks.
	{what: "disk {disk} waits: the storage is full", reason: api.ReasonDiskWaits, cause: api.ReasonStorageFull},
	{what: "disk {disk} waits: the storage can't write: it is full, or one of its disks fails", reason: api.ReasonDiskWaits, cause: api.ReasonStorageNoWrites},
	{what: "disk {disk} waits: the storage can't read", reason: api.ReasonDiskWaits, cause: api.ReasonStorageNoReads},
	{what: "disk {disk} waits: the volume's address leads to another unit", reason: api.ReasonDiskWaits, cause: api.ReasonStorageOtherUnit},
	{what: "disk {disk} waits: the storage has been busy with a {request} for {time}", reason: api.ReasonDiskWaits, cause: api.ReasonStorageBusy},
	{what: "disk {disk} waits: {why}", reason: api.ReasonDiskWaits},
	{what: "the disks' requests go on after {time}", reason: api.ReasonDisksGoOn},
	{what: "disk {disk} has blocks that the storage can't use: {request} failed, and the guest was told", reason: api.ReasonDiskDamaged},
	{what: "disk {disk} was added, {bytes} bytes", reason: api.ReasonDiskAdded},
	{what: "disk {disk} was deleted", reason: api.ReasonDiskDeleted},
	{what: "disk {disk} has {bytes} bytes now", reason: api.ReasonDiskGrown},
	{what: "disk {disk} is filled with zeros", reason: api.ReasonDiskReady},
	{what: "an image was imported to disk {disk}, {bytes} bytes were written", reason: api.ReasonDiskImported},
	{what: "VM {name} will start with {kernel}", reason: api.ReasonImageBootable},
	{what: "VM {name} can't start from disk {disk}: {error}", reason: api.ReasonImageUnbootable},
	{what: "disk {disk} is a copy of disk {source_disk} of VM {source_vm}", reason: api.ReasonDiskCopied},
	{what: "its disks were being changed when the host that did so died; they aren't any more", reason: api.ReasonDiskWorkLost},
}

// causeLines are the causes that such lines name.
var causeLines = []struct {
	text   string
	reason api.Reason
}{
	{"the secondary was restarted", pair.ReasonSecondaryRestarted},
	{"the secondary is silent", pair.ReasonSecondarySilent},
	{"the secondary is too far behind", pair.ReasonSecondarySlow},
	{"the secondary is {role}", pair.ReasonSecondaryGone},
	{"the secondary's execution diverged", pair.ReasonCopyDiverged},
	{"the former primary doesn't know that it is the secondary", pair.ReasonSwitchoverUnnoticed},
	{"the state transfer failed", pair.ReasonTransferFailed},
	{"the other host is drained", pair.ReasonPeerDrained},
	{"a user has the VM run unprotected", pair.ReasonRunsUnprotected},
	{"the primary was restarted", pair.ReasonPrimaryRestarted},
	{"the primary has halted its copy", pair.ReasonPrimaryHalted},
	{"the primary is silent", pair.ReasonPrimarySilent},
	{"the primary has lost the volume", pair.ReasonPrimaryNoVolume},
	{"the primary began another seeding", pair.ReasonSeedingAnew},
	{"the primary goes on alone", pair.ReasonPrimaryAlone},
	{"the host that the VM was given to doesn't take it", pair.ReasonSwitchoverUntaken},
	{"the log stream is down", pair.ReasonStreamDown},
	{"the link is down", pair.ReasonStreamDown},
	{"the direct link is silent", pair.ReasonDirectLinkSilent},
	{"the management network is silent", pair.ReasonManagementSilent},
	{"the guest's effects and disk requests did not come to their end in time", pair.ReasonGuestBusy},
	{"the secondary did not execute the rest of the log in time", pair.ReasonLogUnfinished},
	{"the other host did not get ready to write to the volume in time", pair.ReasonPeerNotReady},
	{"it has just lost its secondary", pair.ReasonProtectionLost},
	{"its secondary is in doubt", pair.ReasonCopyInDoubt},
	{"the counter wasn't written in time", pair.ReasonCounterUnwritten},
	{"a user asks", pair.ReasonUserAsks},
	{"this host is drained", pair.ReasonHostDrained},
	{"all of the log that came is executed", pair.ReasonLogExecuted},
	{"executes no further", pair.ReasonCopyDiverged},
	{"a switchover is under way already", pair.ReasonSwitchoverUnderWay},
	{"it isn't protected yet: wait until it is", pair.ReasonNotProtectedYet},
	{"it isn't protected: no other host has a copy that could go on", pair.ReasonNoCopy},
	{"it is being stopped", pair.ReasonStopping},
	{"it doesn't run here (this copy is {role}): ask the host that it runs on", pair.ReasonRunsElsewhere},
	{"it runs unprotected, as a user wants: have it protected first", pair.ReasonRunsUnprotected},
	{"it is about to run unprotected, as a user wants", pair.ReasonRunsUnprotected},
	{"the volume doesn't answer on both hosts", pair.ReasonVolumeLost},
	{"this copy is {role}, and this host is drained", pair.ReasonHostDrained},
	{"this copy is {role}", pair.ReasonCopyInUse},
	{"the volume refused a write", pair.ReasonWriteRefused},
	{"host {id} says that it owns epoch {n}", pair.ReasonPeerClaims},
}

// causeOf is the cause that an event's text tells, or the part of its line in place of {why}; empty: only a text tells it.
func causeOf(parts []string, text string) api.Reason {
	for i := 0; i < len(parts); i += 2 {
		if parts[i] == "why" {
			text = parts[i+1]
		}
	}
	for _, c := range causeLines {
		if _, ok := match(c.text, text); ok {
			return c.reason
		}
	}
	return ""
}

// ErrorReason is the code of an api.VM's Error that a host of the first release told; empty: only the text tells.
func ErrorReason(line string) api.Reason {
	if strings.HasPrefix(line, api.CantStart) {
		return pair.ReasonGuestUnbootable
	}
	return ""
}

// Recognize gives an event the codes that a host of an older release didn't give it. One that is unknown stays without.
func Recognize(e api.Event) api.Event {
	e, _ = read(e)
	return e
}

// read returns an event with its codes, and its values. Only an old event is parsed for them.
func read(e api.Event) (api.Event, api.Values) {
	if e.Reason != "" && !e.Values.IsZero() {
		return e, e.Values
	}
	for _, l := range lines {
		if e.Reason != "" && e.Reason != l.reason || e.Reason == "" && (l.from != "" && l.from != e.From || l.role != "" && (e.From == "" || l.role != e.Role)) {
			continue
		}
		found, ok := match(l.what, e.What)
		if !ok {
			continue
		}
		if e.Reason == "" {
			e.Reason, e.CauseReason = l.reason, cmp.Or(l.cause, causeOf(found, e.Cause))
		}
		var values api.Values
		for i := 0; i < len(found); i += 2 {
			values = values.With(found[i], found[i+1])
		}
		return e, values
	}
	return e, api.Values{}
}

// match compares a line with a pattern, and returns the words in braces, each followed by what it
// stands for.
func match(pattern, line string) (parts []string, ok bool) {
	for {
		fixed, rest, more := strings.Cut(pattern, "{")
		if !strings.HasPrefix(line, fixed) {
			return nil, false
		}
		line = line[len(fixed):]
		if !more {
			return parts, line == ""
		}
		name, after, _ := strings.Cut(rest, "}")
		until, _, _ := strings.Cut(after, "{")
		end := len(line)
		switch {
		case after == until && until != "": // the pattern's end is the line's
			end = len(line) - len(until)
			if !strings.HasSuffix(line, until) {
				return nil, false
			}
		case until != "":
			if end = strings.Index(line, until); end < 0 {
				return nil, false
			}
		}
		if end < 0 {
			return nil, false
		}
		parts = append(parts, name, line[:end])
		pattern, line = after, line[end:]
	}
}
