package pair

// Reason is a code for programs: what an event tells, or why that happened. A code keeps its meaning in later
// releases, while texts may change.
type Reason string

// What events of a VM tell. Each host tells those of its own copy, which runs the VM or follows it.
const (
	ReasonWaitsForPeer Reason = "waits-for-peer" // the copy here holds nothing of the VM, and is ready for it
	ReasonVolumeLost   Reason = "volume-lost"    // the volume can't be used
	ReasonVolumeBack   Reason = "volume-back"    // the volume answers again

	ReasonVolumeWentBack Reason = "volume-went-back" // the replica has ended, because the volume lacks writes that it had acknowledged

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

	ReasonUserAsks   Reason = "user-asks"   // a user asked
	ReasonUserForces Reason = "user-forces" // a user forced the start
	ReasonUserStops  Reason = "user-stops"  // a user stopped the VM

	ReasonRanAlone        Reason = "ran-alone"        // it ran unprotected here
	ReasonOwnerDead       Reason = "owner-dead"       // its only host failed
	ReasonStateLost       Reason = "state-lost"       // both hosts lost its memory
	ReasonGuestReset      Reason = "guest-reset"      // the guest rebooted
	ReasonGuestShutdown   Reason = "guest-shutdown"   // the guest shut down
	ReasonGuestUnbootable Reason = "guest-unbootable" // its disk can't be booted

	ReasonHostDrained         Reason = "host-drained"         // this host is drained
	ReasonShuttingDown        Reason = "shutting-down"        // this host is shutting down
	ReasonPeerDrained         Reason = "peer-drained"         // the partner is drained
	ReasonSecondaryRestarted  Reason = "secondary-restarted"  // the secondary restarted
	ReasonSecondarySilent     Reason = "secondary-silent"     // no heartbeat from the secondary
	ReasonSecondarySlow       Reason = "secondary-slow"       // the secondary lags
	ReasonSecondaryGone       Reason = "secondary-gone"       // the partner dropped the secondary
	ReasonTransferFailed      Reason = "transfer-failed"      // the state transfer failed
	ReasonGuestTooBusy        Reason = "guest-too-busy"       // memory changes too fast to send
	ReasonStreamDown          Reason = "stream-down"          // the replication stream broke
	ReasonDirectLinkSilent    Reason = "direct-link-silent"   // no heartbeat on the direct link
	ReasonManagementSilent    Reason = "management-silent"    // none on the management network
	ReasonSwitchoverUnnoticed Reason = "switchover-unnoticed" // the old primary missed the switchover

	ReasonPrimaryRestarted  Reason = "primary-restarted"  // the primary restarted
	ReasonPrimarySilent     Reason = "primary-silent"     // no heartbeat from the primary
	ReasonPrimaryHalted     Reason = "primary-halted"     // the primary halted
	ReasonPrimaryNoVolume   Reason = "primary-no-volume"  // the primary lost the volume
	ReasonPrimaryAlone      Reason = "primary-alone"      // the primary dropped the secondary
	ReasonSeedingAnew       Reason = "seeding-anew"       // a new state transfer began
	ReasonSwitchoverUntaken Reason = "switchover-untaken" // the new primary didn't take over
	ReasonLogExecuted       Reason = "log-executed"       // all received log is replayed

	ReasonCopyInUse          Reason = "copy-in-use"          // a replica is already here
	ReasonHeldByPeer         Reason = "held-by-peer"         // the partner holds the VM's lock
	ReasonStartsByItself     Reason = "starts-by-itself"     // the lock's holder restarts it
	ReasonPeerAlive          Reason = "peer-alive"           // the partner is up and has the VM
	ReasonRunsElsewhere      Reason = "runs-elsewhere"       // the VM doesn't run here
	ReasonSwitchoverUnderWay Reason = "switchover-under-way" // a switchover is in progress
	ReasonNotProtectedYet    Reason = "not-protected-yet"    // the state transfer is unfinished
	ReasonNoCopy             Reason = "no-copy"              // there is no secondary
	ReasonCopyInDoubt        Reason = "copy-in-doubt"        // the secondary may be gone
	ReasonGuestBusy          Reason = "guest-busy"           // the guest's I/O didn't drain in time
	ReasonLogUnfinished      Reason = "log-unfinished"       // the secondary didn't catch up in time
	ReasonPeerNotReady       Reason = "peer-not-ready"       // the partner got no write access in time
	ReasonWriteRefused       Reason = "write-refused"        // the volume refused a write
	ReasonCounterUnwritten   Reason = "counter-unwritten"    // no disk heartbeat for 8 s
	ReasonPeerClaims         Reason = "peer-claims"          // the partner claims the VM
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
	WentBack: ReasonVolumeWentBack,
	Crashed:  ReasonCopyCrashed, Diverge: ReasonCopyDiverged, Shutdown: ReasonGuestShutdown, SeedFailed: ReasonTransferFailed,
	Lagging: ReasonSecondarySlow, Refused: ReasonWriteRefused, Unbootable: ReasonGuestUnbootable, Reset: ReasonGuestReset,
	TooBusy: ReasonGuestTooBusy,
}

// cause is the fault as a cause.
func (f Fault) cause() cause { return cause{code: faultReasons[f]} }
