package pair

import "cmp"

// The templates of Event.What and Event.Cause. Scripts match these lines, so they stay as they are.
// A word in braces is one of the event's values, and {why} is its cause. The sentences for people
// are in hvd/api/eventtext.

// lines has the line of each event.
var lines = map[Reason]string{
	ReasonWaitsForPeer: "waits for a peer",
	ReasonVolumeLost:   "the volume can't be used: {why}",
	ReasonVolumeBack:   "the volume answers again",

	ReasonStarting:            "{why}; the block says {block}",
	ReasonStoppingFirst:       "{why}; the block says {block}",
	ReasonStartOvertaken:      "not started here: the block says {block}",
	ReasonStopOvertaken:       "not stopped here: the block says {block}",
	ReasonStartWithheld:       "not started here: {why}; the block says {block}",
	ReasonStartWithdrawn:      "the start is taken back",
	ReasonStopWithdrawn:       "the stop is taken back",
	ReasonStopping:            "{why}",
	ReasonOff:                 "the VM is off: {block}",
	ReasonOffAlready:          "the VM is off already",
	ReasonRunsNowhere:         "the VM runs on neither host; the block says {block}",
	ReasonRestarting:          "the guest starts anew, and no host has its state: {block}",
	ReasonParked:              "the VM is off until a host can run it again: {block}",
	ReasonStartRefused:        "refused to start: {why}",
	ReasonForcedStartRefused:  "refused a forced start: {why}",
	ReasonStopRefused:         "refused to stop: {why}",
	ReasonSwitchoverRefused:   "refused a switchover: {why}",
	ReasonFailoverTestRefused: "refused to test the failover: {why}",

	ReasonSeeding:          "seeds host {peer} ({seed})",
	ReasonSeeded:           "host {peer} holds the full state; effects wait for it",
	ReasonCaughtUp:         "the secondary is at LSN {lsn} of {needed}",
	ReasonProtected:        "protected: {block}",
	ReasonSeedingFailed:    "{why}",
	ReasonSeedingPostponed: "the secondary is lost again and again; the next state transfer begins in {wait} at the earliest",
	ReasonProtectionLost:   "{why}; effects wait until the block is won",
	ReasonRunsAlone:        "unprotected: won {block}",
	ReasonRunsUnprotected:  "a user has the VM run unprotected: no copy protects it from the death of its host",
	ReasonProtectionWanted: "a user has the VM protected again",
	ReasonLogOverNetwork:   "the direct link is down; the log goes over the management network",
	ReasonLogOverCable:     "the direct link works again, and the log goes over it",

	ReasonReceiving:       "is being seeded ({seed})",
	ReasonReceivingFailed: "seeding {seed} broke off: {why}",
	ReasonSeedingRefused:  "refused seeding {seed}: {why}",
	ReasonCopyComplete:    "holds the full state of seeding {seed}",
	ReasonCopyDropped:     "{why}",
	ReasonCopyCrashed:     Crashed.String(),
	ReasonVolumeWentBack:  WentBack.String(),
	ReasonCopyDiverged:    Diverge.String() + "; waits for the primary to drop this copy",
	ReasonDivergedLate:    "{why} while executing the rest of the log; goes on from there",
	ReasonCopyUnusable:    "{why}, and this copy can't follow its log",

	ReasonPrimarySuspected:   "{why}",
	ReasonPrimaryHeard:       "the primary is heard again",
	ReasonClaiming:           "{why}; asks for the block",
	ReasonClaimWon:           "won {block}",
	ReasonTakingOver:         "won {block}",
	ReasonCopyOutdated:       "may not go live: the block says {block}, this copy holds seeding {seed}",
	ReasonFenceFailed:        "could not fence host {peer}, tries again: {why}",
	ReasonRunsHere:           "host {peer} is fenced; live",
	ReasonOwnershipDoubted:   "{why}; effects wait until the block is read",
	ReasonOwnershipConfirmed: "the block is still ours: {block}",
	ReasonOwnershipLost:      "lost the VM: the block says {block}",

	ReasonLeaseEnded:  "{why}; nothing leaves until the block is won anew",
	ReasonLeaseWaived: "the volume is too slow for a lease; for a while host {peer} doesn't start the VM if this host dies",
	ReasonOwnerLives:  "host {peer} isn't heard, and its counter moves: it runs the VM",
	ReasonOwnerStill:  "host {peer} ran the VM alone, and its counter stands still; after {time} of that the VM starts here",

	ReasonLeavesHost:        "this host is drained: no copy is started or received here",
	ReasonMayReturn:         "this host is no longer drained",
	ReasonSwitchoverBegins:  "{why}: the VM moves to host {peer}, the guest stands still",
	ReasonSwitchoverReady:   "host {peer} has executed all of the log",
	ReasonSwitchoverGivenUp: "the switchover is given up: {why}; the guest goes on here",
	ReasonSwitchoverMissed:  "was given the VM, but has diverged: {block}",
	ReasonMovedAway:         "gave the VM to host {peer}, and follows it: {block}",
	ReasonMovedHere:         "took over by a switchover: {block}",
	ReasonPaused:            "the guest stood still for {time}",
	ReasonWriteAwaited:      "can't write to the volume yet, tries again: {why}",
	ReasonFailoverTest:      "a user tests the failover: this copy is dropped",
}

// causes has the line of each cause. One without a code is the value "error".
var causes = map[Reason]string{
	ReasonVolumeSilent: "it doesn't answer",
	ReasonVolumeLost:   "the volume doesn't answer on both hosts",

	ReasonUserAsks:   "a user asks",
	ReasonUserForces: "a user forces the start",
	ReasonUserStops:  "a user stops the VM",

	ReasonRanAlone:        "restarts: this host ran the VM alone",
	ReasonOwnerDead:       "restarts: the host that ran the VM alone is dead",
	ReasonStateLost:       "restarts: no copy with state is heard",
	ReasonParked:          "restarts: it was shut down with its host",
	ReasonGuestReset:      Reset.String(),
	ReasonGuestShutdown:   Shutdown.String(),
	ReasonGuestUnbootable: Unbootable.String(),

	ReasonHostDrained:         "this host is drained",
	ReasonShuttingDown:        "this host is shutting down",
	ReasonPeerDrained:         "the other host is drained",
	ReasonRunsUnprotected:     "a user has the VM run unprotected",
	ReasonSecondaryRestarted:  "the secondary was restarted",
	ReasonSecondarySilent:     "the secondary is silent",
	ReasonSecondarySlow:       Lagging.String(),
	ReasonSecondaryGone:       "the secondary is {peer_role}",
	ReasonCopyDiverged:        Diverge.String(),
	ReasonTransferFailed:      SeedFailed.String(),
	ReasonGuestTooBusy:        TooBusy.String(),
	ReasonStreamDown:          "the log stream is down",
	ReasonDirectLinkSilent:    "the direct link is silent",
	ReasonManagementSilent:    "the management network is silent",
	ReasonSwitchoverUnnoticed: "the former primary doesn't know that it is the secondary",

	ReasonPrimaryRestarted:  "the primary was restarted",
	ReasonPrimarySilent:     "the primary is silent",
	ReasonPrimaryHalted:     "the primary has halted its copy",
	ReasonPrimaryNoVolume:   "the primary has lost the volume",
	ReasonPrimaryAlone:      "the primary goes on alone",
	ReasonSeedingAnew:       "the primary began another seeding",
	ReasonSwitchoverUntaken: "the host that the VM was given to doesn't take it",
	ReasonLogExecuted:       "all of the log that came is executed",

	ReasonCopyInUse:          "this copy is already in use ({role})",
	ReasonHeldByPeer:         "the block says {block}",
	ReasonStartsByItself:     "the block says {block}; the VM starts there by itself, or by a forced start here",
	ReasonPeerAlive:          "host {peer} is alive and its copy is {peer_role}",
	ReasonRunsElsewhere:      "it doesn't run here (this copy is {role}): ask the host that it runs on",
	ReasonSwitchoverUnderWay: "a switchover is under way already",
	ReasonNotProtectedYet:    "it isn't protected yet: wait until it is",
	ReasonNoCopy:             "it isn't protected: no other host has a copy that could go on",
	ReasonProtectionLost:     "it has just lost its secondary",
	ReasonStopping:           "it is being stopped",
	ReasonCopyInDoubt:        "its secondary is in doubt",
	ReasonGuestBusy:          "the guest's effects and disk requests did not come to their end in time",
	ReasonLogUnfinished:      "the secondary did not execute the rest of the log in time",
	ReasonPeerNotReady:       "the other host did not get ready to write to the volume in time",
	ReasonWriteRefused:       Refused.String(),
	ReasonCounterUnwritten:   "the counter wasn't written in time",
	ReasonPeerClaims:         "host {peer} says that it owns epoch {peer_epoch}",
}

// variants replace the line of an event, or of its cause, where the two come together.
var variants = map[[2]Reason]struct{ what, why string }{
	{ReasonStarting, ReasonUserAsks}:   {why: "starts"},
	{ReasonStarting, ReasonGuestReset}: {why: "restarts: the guest asked for it"},

	{ReasonStartRefused, ReasonHostDrained}:       {why: "this host is drained; undrain it, or start the VM on host {peer}"},
	{ReasonForcedStartRefused, ReasonHostDrained}: {why: "this host is drained; undrain it first"},
	{ReasonForcedStartRefused, ReasonVolumeLost}:  {why: "the volume hasn't been read"},
	{ReasonStopRefused, ReasonRunsElsewhere}:      {why: "the VM doesn't run here; ask host {peer}"},
	{ReasonStopRefused, ReasonSwitchoverUnderWay}: {why: "the VM is on its way to host {peer}; ask that host"},

	{ReasonSeedingFailed, ReasonGuestTooBusy}:     {what: "{why}; the next state transfer begins in {wait}"},
	{ReasonSeedingRefused, ReasonCopyInUse}:       {why: "this copy is {role}"},
	{ReasonSeedingRefused, ReasonHostDrained}:     {why: "this copy is {role}, and this host is drained"},
	{ReasonReceivingFailed, ReasonStreamDown}:     {why: "the link is down"},
	{ReasonReceivingFailed, ReasonTransferFailed}: {what: "{why}"},
	{ReasonCopyUnusable, ReasonCopyDiverged}:      {what: "{why}, and effects may have left that this copy can't make"},
	{ReasonClaiming, ReasonCopyDiverged}:          {why: "executes no further"},
}

// templates returns the templates of an event's line and of its cause.
func (e Event) templates() (what, why string) {
	v := variants[[2]Reason{e.Reason, e.CauseReason}]
	what, why = cmp.Or(v.what, lines[e.Reason]), cmp.Or(v.why, causes[e.CauseReason])
	unprotected := e.CauseReason == ReasonRunsUnprotected && e.Reason.Refusal()
	switch {
	case e.CauseReason == "":
		if _, ok := e.Values.Lookup("error"); ok {
			why = "{error}"
		}
	case e.Reason == ReasonStoppingFirst:
		why += ", which would start again"
	case unprotected && e.Role == Primary:
		why = "it is about to run unprotected, as a user wants"
	case unprotected:
		why = "it runs unprotected, as a user wants: have it protected first"
	}
	return what, why
}

// Render returns e with What and Cause made from its codes and values. If CauseReason is none of
// this package's causes, Cause stays. A value that is missing shows as its name in braces.
func (e Event) Render() Event {
	what, why := e.templates()
	if why != "" {
		e.Cause, _ = e.Values.Fill(why)
	}
	e.What, _ = fill(what, func(name string) (string, bool) {
		if name == "why" {
			return e.Cause, why != "" || e.Cause != ""
		}
		return e.Values.Lookup(name)
	})
	if why != "" && e.Cause == e.What {
		e.Cause = ""
	}
	return e
}
