package pair

// Reason is a code for programs: what an event tells, or why that happened. A code keeps its meaning in later
// releases, while texts may change.
type Reason string

// What events of a VM tell. Each host tells those of its own copy, which runs the VM or follows it.
const (
	ReasonWaitsForPeer Reason = "waits-for-peer" // the copy here holds nothing of the VM, and is ready for it
	ReasonVolumeLost   Reason = "volume-lost"    // the volume can't be used
	ReasonVolumeBack   Reason = "volume-back"    // the volume answers again

	ReasonStarting            Reason = "starting"              // the VM is to start from its disks here
	ReasonStoppingFirst       Reason = "stopping-first"        // a user stops a VM that was about to start by itself
	ReasonStartOvertaken      Reason = "start-overtaken"       // the VM isn't started here, because the other host was faster
	ReasonStopOvertaken       Reason = "stop-overtaken"        // the VM isn't stopped here, because the other host runs it
	ReasonStartWithheld       Reason = "start-withheld"        // the VM would start by itself, and this host is drained
	ReasonStartWithdrawn      Reason = "start-withdrawn"       // a user stopped the VM before it had started
	ReasonStopWithdrawn       Reason = "stop-withdrawn"        // a user started the VM before it had stopped
	ReasonStopping            Reason = "stopping"              // the VM ends here
	ReasonOff                 Reason = "off"                   // the VM is switched off
	ReasonOffAlready          Reason = "off-already"           // a user stops a VM that is off
	ReasonRunsNowhere         Reason = "runs-nowhere"          // a user stops a VM that runs on neither host
	ReasonRestarting          Reason = "restarting"            // the guest asked for a restart, and is about to start again
	ReasonParked              Reason = "parked"                // the VM was shut down with its host, and starts again when a host can run it
	ReasonStartRefused        Reason = "start-refused"         // a user's start is refused
	ReasonForcedStartRefused  Reason = "forced-start-refused"  // a user's forced start is refused
	ReasonStopRefused         Reason = "stop-refused"          // a user's stop is refused
	ReasonSwitchoverRefused   Reason = "switchover-refused"    // a switchover is refused
	ReasonFailoverTestRefused Reason = "failover-test-refused" // a test of the failover is refused

	ReasonSeeding          Reason = "seeding"           // the VM's memory is being sent to the other host
	ReasonSeeded           Reason = "seeded"            // the other host has the VM's memory, and catches up with the VM
	ReasonCaughtUp         Reason = "caught-up"         // the other host has caught up with the VM
	ReasonProtected        Reason = "protected"         // the other host can take over at once
	ReasonSeedingFailed    Reason = "seeding-failed"    // the copy on the other host wasn't finished
	ReasonSeedingPostponed Reason = "seeding-postponed" // the VM has lost its copy again and again, so the next one is made later
	ReasonProtectionLost   Reason = "protection-lost"   // the copy on the other host counts no more
	ReasonRunsAlone        Reason = "runs-alone"        // the VM goes on here without protection
	ReasonRunsUnprotected  Reason = "runs-unprotected"  // the VM runs without protection, as a user wants
	ReasonProtectionWanted Reason = "protection-wanted" // the VM is to be protected again, as a user wants
	ReasonLogOverNetwork   Reason = "log-over-network"  // the log takes the management network, because the cable doesn't work
	ReasonLogOverCable     Reason = "log-over-cable"    // the log takes the cable again

	ReasonReceiving       Reason = "receiving"        // this host receives the VM's memory
	ReasonReceivingFailed Reason = "receiving-failed" // this host's copy wasn't finished
	ReasonSeedingRefused  Reason = "seeding-refused"  // this host takes no copy at this moment
	ReasonCopyComplete    Reason = "copy-complete"    // this host has a copy that can take over
	ReasonCopyDropped     Reason = "copy-dropped"     // this host's copy counts no more, and is given up
	ReasonCopyCrashed     Reason = "copy-crashed"     // this host's copy has failed
	ReasonCopyDiverged    Reason = "copy-diverged"    // the copies differ, and the one that follows is made anew
	ReasonDivergedLate    Reason = "diverged-late"    // this host's copy differs towards the end of the log, and takes over from before that
	ReasonCopyUnusable    Reason = "copy-unusable"    // this host's copy differs, so it can't take over

	ReasonPrimarySuspected   Reason = "primary-suspected"   // this host gets ready to take over
	ReasonPrimaryHeard       Reason = "primary-heard"       // the other host answers again, and keeps the VM
	ReasonClaiming           Reason = "claiming"            // this host asks the volume whether it may run the VM
	ReasonClaimWon           Reason = "claim-won"           // this host may run the VM, once the other one is shut out of the volume
	ReasonTakingOver         Reason = "taking-over"         // this host may go on with the VM, once the other one is shut out of the volume
	ReasonCopyOutdated       Reason = "copy-outdated"       // this host may not take over, because its copy isn't the newest
	ReasonFenceFailed        Reason = "fence-failed"        // the volume doesn't shut the other host out; this one tries again
	ReasonRunsHere           Reason = "runs-here"           // the other host is shut out of the volume, and the VM runs here
	ReasonOwnershipDoubted   Reason = "ownership-doubted"   // the VM waits until the volume says which host runs it
	ReasonOwnershipConfirmed Reason = "ownership-confirmed" // the volume says that this host still runs it
	ReasonOwnershipLost      Reason = "ownership-lost"      // the other host runs the VM; the copy here has ended

	ReasonLeaseEnded  Reason = "lease-ended"  // this host runs the VM alone and couldn't show that it lives, so the VM is silent until the volume answers
	ReasonLeaseWaived Reason = "lease-waived" // the volume is too slow for the disk heartbeat, so for a while the other host doesn't start the VM if this one dies
	ReasonOwnerLives  Reason = "owner-lives"  // the other host runs the VM alone and isn't heard, but the volume shows that it lives
	ReasonOwnerStill  Reason = "owner-still"  // the other host ran the VM alone and shows no life; the VM starts here if that stays so

	ReasonLeavesHost        Reason = "leaves-host"         // the VM leaves this host, which is drained
	ReasonMayReturn         Reason = "may-return"          // the VM may run on this host again
	ReasonSwitchoverBegins  Reason = "switchover-begins"   // the VM moves to the other host
	ReasonSwitchoverReady   Reason = "switchover-ready"    // the other host is ready to go on with the VM
	ReasonSwitchoverGivenUp Reason = "switchover-given-up" // the VM stays on this host
	ReasonSwitchoverMissed  Reason = "switchover-missed"   // this host was given the VM, and its copy differs
	ReasonMovedAway         Reason = "moved-away"          // the VM has moved to the other host
	ReasonMovedHere         Reason = "moved-here"          // the VM has moved to this host
	ReasonPaused            Reason = "paused"              // how long the VM stood still while it moved
	ReasonWriteAwaited      Reason = "write-awaited"       // this host can't write to the volume yet; it tries again
	ReasonFailoverTest      Reason = "failover-test"       // a user tests the failover, so this host's copy is given up
)

// Why something happened. The codes above are causes, too.
const (
	ReasonVolumeSilent Reason = "volume-silent" // the volume doesn't answer

	ReasonUserAsks   Reason = "user-asks"   // a user asked for it
	ReasonUserForces Reason = "user-forces" // a user forced the start
	ReasonUserStops  Reason = "user-stops"  // a user stops the VM

	ReasonRanAlone        Reason = "ran-alone"        // the VM was down: this host had run it without protection
	ReasonOwnerDead       Reason = "owner-dead"       // the VM was down: the other host had run it without protection, and is dead
	ReasonStateLost       Reason = "state-lost"       // the VM was down: both hosts had lost its memory
	ReasonGuestReset      Reason = "guest-reset"      // the guest asked for a restart
	ReasonGuestShutdown   Reason = "guest-shutdown"   // the guest switched itself off
	ReasonGuestUnbootable Reason = "guest-unbootable" // the guest can't be booted from its disk

	ReasonHostDrained         Reason = "host-drained"         // this host is drained
	ReasonShuttingDown        Reason = "shutting-down"        // this host is shutting down
	ReasonPeerDrained         Reason = "peer-drained"         // the other host is drained
	ReasonSecondaryRestarted  Reason = "secondary-restarted"  // the copy on the other host was restarted
	ReasonSecondarySilent     Reason = "secondary-silent"     // the other host, which has the copy, doesn't answer
	ReasonSecondarySlow       Reason = "secondary-slow"       // the other host is too slow to keep up
	ReasonSecondaryGone       Reason = "secondary-gone"       // the other host has given its copy up
	ReasonTransferFailed      Reason = "transfer-failed"      // the VM's memory couldn't be sent
	ReasonGuestTooBusy        Reason = "guest-too-busy"       // the guest writes to its memory faster than it can be sent
	ReasonStreamDown          Reason = "stream-down"          // the connection between the hosts broke off
	ReasonDirectLinkSilent    Reason = "direct-link-silent"   // nothing comes over the cable
	ReasonManagementSilent    Reason = "management-silent"    // nothing comes over the management network, which has the cable's place
	ReasonSwitchoverUnnoticed Reason = "switchover-unnoticed" // the other host didn't learn that it has the copy now

	ReasonPrimaryRestarted  Reason = "primary-restarted"  // the other host, which ran the VM, started it anew
	ReasonPrimarySilent     Reason = "primary-silent"     // the other host, which runs the VM, doesn't answer
	ReasonPrimaryHalted     Reason = "primary-halted"     // the other host has stopped running the VM
	ReasonPrimaryNoVolume   Reason = "primary-no-volume"  // the other host can't reach the volume
	ReasonPrimaryAlone      Reason = "primary-alone"      // the other host goes on without the copy here
	ReasonSeedingAnew       Reason = "seeding-anew"       // the other host makes a new copy
	ReasonSwitchoverUntaken Reason = "switchover-untaken" // the other host was given the VM, and doesn't take it
	ReasonLogExecuted       Reason = "log-executed"       // the copy has executed all that it received

	ReasonCopyInUse          Reason = "copy-in-use"          // the copy here has a role already
	ReasonHeldByPeer         Reason = "held-by-peer"         // the volume gives the VM to the other host
	ReasonStartsByItself     Reason = "starts-by-itself"     // the host that the volume names starts the VM by itself
	ReasonPeerAlive          Reason = "peer-alive"           // the other host is up, and has the VM
	ReasonRunsElsewhere      Reason = "runs-elsewhere"       // the VM doesn't run on this host
	ReasonSwitchoverUnderWay Reason = "switchover-under-way" // the VM is moving to the other host
	ReasonNotProtectedYet    Reason = "not-protected-yet"    // the copy on the other host isn't finished
	ReasonNoCopy             Reason = "no-copy"              // no other host has a copy
	ReasonCopyInDoubt        Reason = "copy-in-doubt"        // the copy on the other host may be gone
	ReasonGuestBusy          Reason = "guest-busy"           // the guest's disks or its network were too busy
	ReasonLogUnfinished      Reason = "log-unfinished"       // the other host did not execute the rest of the log in time
	ReasonPeerNotReady       Reason = "peer-not-ready"       // the other host couldn't write to the volume in time
	ReasonWriteRefused       Reason = "write-refused"        // the volume refused a write of this host
	ReasonCounterUnwritten   Reason = "counter-unwritten"    // this host couldn't write to the volume for 8 s, and the other host didn't hear it
	ReasonPeerClaims         Reason = "peer-claims"          // the other host says that it runs the VM
)

// Refusal says that an event with that reason tells a user that a command isn't carried out.
func (r Reason) Refusal() bool {
	switch r {
	case ReasonStartRefused, ReasonForcedStartRefused, ReasonStopRefused, ReasonSwitchoverRefused, ReasonFailoverTestRefused:
		return true
	}
	return false
}

// cause is why something happened: a code, and the values that its line needs. The zero value is no
// cause. An error of another program, such as the volume's target, has no code.
type cause struct {
	code   Reason
	values Values
}

// none says that there is no cause.
func (c cause) none() bool { return c == cause{} }

// because is the cause that an error tells.
func because(err error) cause { return cause{values: ValuesOf("error", err)} }

var faultReasons = [...]Reason{
	Crashed: ReasonCopyCrashed, Diverge: ReasonCopyDiverged, Shutdown: ReasonGuestShutdown, SeedFailed: ReasonTransferFailed,
	Lagging: ReasonSecondarySlow, Refused: ReasonWriteRefused, Unbootable: ReasonGuestUnbootable, Reset: ReasonGuestReset,
	TooBusy: ReasonGuestTooBusy,
}

// cause is the fault as a cause.
func (f Fault) cause() cause { return cause{code: faultReasons[f]} }
