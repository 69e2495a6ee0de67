package api

import (
	"net/http"

	"github.com/duet-ft/duet/ftlink/pair"
)

// Reason is a code for programs beside a text for people: what an event tells, why that happened, or why a request isn't
// carried out. A code keeps its meaning in later releases, while texts may change. Those of a VM's copies are constants of ftlink/pair.
type Reason = pair.Reason

// Values are the named values of an event.
type Values = pair.Values

// ValuesOf makes Values from names, each followed by its value.
func ValuesOf(pairs ...any) Values { return pair.ValuesOf(pairs...) }

// What other events tell: of hosts, disks and users.
const (
	ReasonHostStarted    Reason = "host-started"    // the host has started
	ReasonHostUndrained  Reason = "host-undrained"  // the host is no longer drained
	ReasonProcessStarted Reason = "process-started" // the process that runs a VM's copy has started
	ReasonProcessEnded   Reason = "process-ended"   // that process has ended, as it was told to
	ReasonProcessFailed  Reason = "process-failed"  // that process has ended by itself, and starts again

	ReasonSettingsChanged Reason = "settings-changed" // settings of the host were changed
	ReasonSettingsUndone  Reason = "settings-undone"  // a change of network or storage was undone, as nobody confirmed it

	ReasonPaired            Reason = "paired"             // this host and another one are a pair
	ReasonUnpaired          Reason = "unpaired"           // this host has forgotten its partner
	ReasonPairingRefused    Reason = "pairing-refused"    // somebody typed a wrong pairing code
	ReasonPairingUnfinished Reason = "pairing-unfinished" // the pairing broke off
	ReasonPartnerUp         Reason = "partner-up"         // the hosts are connected
	ReasonPartnerDown       Reason = "partner-down"       // the other host doesn't answer
	ReasonPartnerAwaits     Reason = "partner-awaits"     // the VM runs on without protection until it is started the next time: the partner is new
	ReasonCableDown         Reason = "cable-down"         // the cable between the hosts doesn't work
	ReasonCableUp           Reason = "cable-up"           // the cable works again

	ReasonVolumeAdopted    Reason = "volume-adopted"    // the host uses the volume of its new partner
	ReasonVolumeNamed      Reason = "volume-named"      // the host uses the volume that the DHCP server names
	ReasonVolumeRepaired   Reason = "volume-repaired"   // a damaged part of the volume's own records was repaired
	ReasonStorageRestarted Reason = "storage-restarted" // the storage had forgotten who may write, and was told again
	ReasonShutOut          Reason = "shut-out"          // the other host had shut this one out of the volume; what this one was changing there is given up
	ReasonWritesInDoubt    Reason = "writes-in-doubt"   // the storage failed a write, and may have lost acknowledged ones
	ReasonVolumeOutdated   Reason = "volume-outdated"   // the volume lacks data that the pair had stored on it
	ReasonVMEnded          Reason = "vm-ended"          // a running VM was ended, because the volume has gone back in time
	ReasonVolumeAccepted   Reason = "volume-accepted"   // a user has given up what the volume lacked
	ReasonVolumeCurrent    Reason = "volume-current"    // the volume has all data again
	ReasonVolumeUnchecked  Reason = "volume-unchecked"  // neither host remembers the volume, so nothing could be compared

	ReasonDiskWaits       Reason = "disk-waits"       // a VM waits for its disk
	ReasonDisksGoOn       Reason = "disks-go-on"      // a VM's disks answer again
	ReasonDiskDamaged     Reason = "disk-damaged"     // the storage can't use a part of a disk, and the guest was told so
	ReasonDiskAdded       Reason = "disk-added"       // a VM has a new disk
	ReasonDiskDeleted     Reason = "disk-deleted"     // a VM has lost a disk, as a user wants
	ReasonDiskGrown       Reason = "disk-grown"       // a disk is larger now
	ReasonDiskReady       Reason = "disk-ready"       // a new disk is filled with zeros
	ReasonDiskImported    Reason = "disk-imported"    // an image was copied onto a disk
	ReasonDiskCopied      Reason = "disk-copied"      // a disk was copied onto another one
	ReasonDiskWorkLost    Reason = "disk-work-lost"   // a change of a VM's disks was broken off by its host's failure
	ReasonJobDone         Reason = "job-done"         // a backup, restore, snapshot or other job has succeeded
	ReasonJobLost         Reason = "job-lost"         // the space that an interrupted job had reserved on the volume was freed
	ReasonSnapshotDeleted Reason = "snapshot-deleted" // a user has deleted a snapshot
	ReasonDiskUntold      Reason = "disk-untold"      // a disk has grown, and the guest can't be told yet
	ReasonJobFailed       Reason = "job-failed"       // such a job has failed, or was cancelled
	ReasonImageBootable   Reason = "image-bootable"   // the VM will start with the kernel of an imported image
	ReasonImageUnbootable Reason = "image-unbootable" // the VM can't start from an imported image

	ReasonCreated           Reason = "created"            // a VM was made
	ReasonDeleted           Reason = "deleted"            // a VM was deleted, with its disks
	ReasonRenamed           Reason = "renamed"            // a VM has a new name
	ReasonDefinitionChanged Reason = "definition-changed" // a user changed what a VM is made of
	ReasonProtectionOff     Reason = "protection-off"     // a user switched a VM's protection off
	ReasonProtectionOn      Reason = "protection-on"      // a user switched a VM's protection on
	ReasonRecorded          Reason = "recorded"           // a user records a VM
	ReasonFailoverTested    Reason = "failover-tested"    // a user tested the failover
	ReasonCopyDiffers       Reason = "copy-differs"       // the copy on the other host differs, and is repaired

	ReasonAsked     Reason = "asked"      // a request, as older releases wrote it; now the audit log has them
	ReasonUserAdded Reason = "user-added" // the pair has a new user

	ReasonToldToSwitchover Reason = "told-to-switchover" // a user at the other host has the VM move there
	ReasonToldToShutdown   Reason = "told-to-shutdown"   // a user at the other host shuts the VM down
	ReasonToldToStop       Reason = "told-to-stop"       // a user at the other host switches the VM off
	ReasonToldTo           Reason = "told-to"            // a user at the other host asked for another action
)

// What events tell of a guest that is to come back by itself.
const (
	ReasonStartWaits    Reason = "start-waits"    // the VM waits for its turn to start
	ReasonStartsWithout Reason = "starts-without" // the VM starts although one that it is to start after isn't up
	ReasonTurnCame      Reason = "turn-came"      // the VM waits no longer, and starts
	ReasonGuestUp       Reason = "guest-up"       // the guest's agent, or the port that its definition names, answers
	ReasonGuestHung     Reason = "guest-hung"     // the guest has shown no sign of life for a minute
	ReasonGuestGoesOn   Reason = "guest-goes-on"  // a guest that hung shows signs of life again
	ReasonBootFailed    Reason = "boot-failed"    // the guest reset itself, crashed or hung soon after its start, and is tried again
	ReasonBootLoop      Reason = "boot-loop"      // the guest has failed at boot five times in a row, and stays off until a user starts it
	ReasonGuestCrashed  Reason = "guest-crashed"  // the guest has ended or panicked, and nobody asked for that
)

// The events by which a host records its verdict on a VM.
const (
	ReasonIsProtected   Reason = "is-protected"   // the status has become "protected"
	ReasonIsUnprotected Reason = "is-unprotected" // the VM is unprotected, and no other event shows that
	ReasonIsDown        Reason = "is-down"        // the VM is down, and no other event shows that
	ReasonOutageOver    Reason = "outage-over"    // the VM is off on purpose, or runs on the other host
)

// Why a guest has crashed. The cause may also be `guest-hung` or `copy-crashed`.
const (
	ReasonTripleFault Reason = "triple-fault" // its processor had a triple fault, which resets a PC
	ReasonGuestPanic  Reason = "guest-panic"  // it reported a kernel panic or a stop error
	ReasonGuestHalted Reason = "guest-halted" // it halted with interrupts disabled
	ReasonKVMFailed   Reason = "kvm-failed"   // KVM could not run its next instruction
)

// What events tell of a host's processor and memory.
const (
	ReasonMicrocodeDiffers Reason = "microcode-differs" // the hosts have different microcode, and show the guest the same processor
	ReasonPointMissed      Reason = "point-missed"      // the other host's processor has counted wrongly, and its copy gets the pages that differ
	ReasonMemoryUnlocked   Reason = "memory-unlocked"   // the host's kernel has refused to lock the guest's memory
)

// What events tell of a host's fitness to run VMs.
const (
	ReasonHostUnfit      Reason = "host-unfit"      // the host's network or hardware fails, and its VMs move to a fit partner
	ReasonHostFit        Reason = "host-fit"        // the host is fit again
	ReasonHandedOver     Reason = "handed-over"     // the VM was switched over because its host is unfit
	ReasonHardwareErrors Reason = "hardware-errors" // a count of memory or PCIe errors has risen; told once an hour for each
)

// What events tell of shutdowns, and of a host's UPS.
const (
	ReasonShutdownBegins    Reason = "shutdown-begins"     // the host shuts down, for a user or for a low battery
	ReasonShutdownCalledOff Reason = "shutdown-called-off" // the host stays on: the power is back, or a VM can't leave
	ReasonButtonPressed     Reason = "button-pressed"      // the guest is told to shut down, because its host does
	ReasonPoweredOff        Reason = "powered-off"         // the host powers off
	ReasonPartnerOff        Reason = "partner-off"         // the other host powers off
	ReasonUPSAlarm          Reason = "ups-alarm"           // the UPS is on battery or can't be read, or its server refuses the login
	ReasonUPSFine           Reason = "ups-fine"            // the UPS is on mains again, and can be read
)

// Why a UPS needs attention.
const (
	ReasonOnBattery     Reason = "on-battery"     // no mains power
	ReasonBatteryLow    Reason = "battery-low"    // power is about to be cut
	ReasonUPSUnreadable Reason = "ups-unreadable" // no fresh data from NUT
	ReasonUPSLogin      Reason = "ups-login"      // NUT refuses the login
	ReasonUPSFault      Reason = "ups-fault"      // a worn battery, an overload or another fault
)

// Why a host is unhealthy.
const (
	ReasonNoCarrier       Reason = "no-carrier"       // the VMs' network has no link
	ReasonNoGateway       Reason = "no-gateway"       // only the partner reaches the gateway
	ReasonMemoryErrors    Reason = "memory-errors"    // memory reports errors
	ReasonPCIeErrors      Reason = "pcie-errors"      // a PCIe device reports errors
	ReasonNetworkUnsteady Reason = "network-unsteady" // the network is back for under 30 s
)

// What events tell of the guards around a VM.
const (
	ReasonFrameTolerated Reason = "frame-tolerated" // the guest sent a frame that needs router, which nobody has set to yes or no; it passed
	ReasonFrameDropped   Reason = "frame-dropped"   // the guest sent a frame that it may not send; each kind is told once an hour
	ReasonProcessRefused Reason = "process-refused" // the VM's process asked for something that isn't the VM's; told once an hour
)

// Why a VM waits for its turn, or starts without another one. The other one may also be `start-waits`, `guest-hung` or `not-found`.
const (
	ReasonStartDelay     Reason = "start-delay"     // its delay isn't over
	ReasonNotRunning     Reason = "not-running"     // the other VM doesn't run yet
	ReasonAgentSilent    Reason = "agent-silent"    // that VM's agent hasn't answered
	ReasonPortSilent     Reason = "port-silent"     // that VM's up_port hasn't answered
	ReasonAddressUnknown Reason = "address-unknown" // that VM's address is unknown
	ReasonSwitchedOff    Reason = "switched-off"    // that VM is off
)

// Why a VM waits for its disk.
const (
	ReasonStorageFull      Reason = "storage-full"       // no space
	ReasonStorageNoWrites  Reason = "storage-no-writes"  // full, or a disk fails
	ReasonStorageNoReads   Reason = "storage-no-reads"   // reads fail
	ReasonStorageBusy      Reason = "storage-busy"       // a request takes long
	ReasonStorageOtherUnit Reason = "storage-other-unit" // a different LUN answers
)

// Why a host can't protect VMs.
const (
	ReasonBadSettings         Reason = "bad-settings"         // bad host.json or pairing
	ReasonSettingsUnconfirmed Reason = "settings-unconfirmed" // a change awaits confirmation
	ReasonNoKey               Reason = "no-key"               // its key can't be read or saved
	ReasonNoKVM               Reason = "no-kvm"               // KVM is unavailable
	ReasonVolumeLacks         Reason = "volume-lacks"         // the volume lacks a feature
	ReasonOtherVolume         Reason = "other-volume"         // the partner uses another volume
	ReasonVolumeCopy          Reason = "volume-copy"          // one host uses a copy of the other one's volume
	ReasonSecretRefused       Reason = "secret-refused"       // the target refuses a host's CHAP secret for its partner's names
)

// Why an update, installation or backup is refused.
const (
	ReasonBusy           Reason = "busy"            // another one is in progress
	ReasonNothingToTry   Reason = "nothing-to-try"  // no update is staged
	ReasonUpdateRefused  Reason = "update-refused"  // the update is rejected
	ReasonNoUpdates      Reason = "no-updates"      // the host takes no updates
	ReasonOtherGuests    Reason = "other-guests"    // running VMs can't move to that release
	ReasonEndsVMs        Reason = "ends-vms"        // it would stop running VMs
	ReasonNoPowerOff     Reason = "no-power-off"    // this is not a Duet host
	ReasonHostInUse      Reason = "host-in-use"     // the host has a partner or VMs
	ReasonHostInMemory   Reason = "host-in-memory"  // install the host first
	ReasonRestartFirst   Reason = "restart-first"   // restart the host first
	ReasonDiskRefused    Reason = "disk-refused"    // that disk is unsuitable
	ReasonNetbootRefused Reason = "netboot-refused" // network boot is unavailable
)

// Why a request fails. These follow from the HTTP status.
const (
	ReasonInvalid      Reason = "invalid"        // bad request
	ReasonUnauthorized Reason = "unauthorized"   // wrong or missing token
	ReasonForbidden    Reason = "forbidden"      // wrong password, or not allowed
	ReasonNotFound     Reason = "not-found"      // no such object
	ReasonConflict     Reason = "conflict"       // not in this state
	ReasonTooMany      Reason = "too-many-tries" // wait, then retry
	ReasonInternal     Reason = "internal"       // the host failed
	ReasonUnavailable  Reason = "unavailable"    // retry later
	ReasonUndecided    Reason = "undecided"      // timed out; it may still happen
)

// Why a request for a VM or a disk is refused.
const (
	ReasonLocked           Reason = "locked"            // unlock the VM first
	ReasonNotStopped       Reason = "not-stopped"       // stop the VM first
	ReasonDisksBusy        Reason = "disks-busy"        // a disk operation is running
	ReasonGaveWay          Reason = "gave-way"          // a user has started the stopped VM that was being copied, or changed one whose disk was being zeroed
	ReasonDisksUnready     Reason = "disks-unready"     // a disk is incomplete
	ReasonExists           Reason = "exists"            // it already exists
	ReasonVolumeFull       Reason = "volume-full"       // no space on the volume
	ReasonMayRunElsewhere  Reason = "may-run-elsewhere" // the silent partner may run it
	ReasonNoProcess        Reason = "no-process"        // its process doesn't answer
	ReasonNotRecordable    Reason = "not-recordable"    // it can't be recorded now
	ReasonNoScreen         Reason = "no-screen"         // direct boot has none before machine version 5
	ReasonNoMemory         Reason = "no-memory"         // too little host memory
	ReasonChangedMeanwhile Reason = "changed-meanwhile" // a concurrent change; retry
	ReasonOlderPartner     Reason = "older-partner"     // the partner's release lacks it
	ReasonPartnerUnfit     Reason = "partner-unfit"     // the partner is unhealthy
	ReasonPartnerKept      Reason = "partner-kept"      // the host can't leave its partner now
	ReasonNoPartner        Reason = "no-partner"        // the host is not paired
)

// byStatus are the reasons that follow from a status.
var byStatus = map[int]Reason{
	http.StatusUnauthorized: ReasonUnauthorized, http.StatusForbidden: ReasonForbidden, http.StatusNotFound: ReasonNotFound,
	http.StatusConflict: ReasonConflict, http.StatusTooManyRequests: ReasonTooMany, http.StatusServiceUnavailable: ReasonUnavailable,
	http.StatusBadGateway: ReasonUnavailable, http.StatusGatewayTimeout: ReasonUndecided,
}

// reasonOf is the reason that follows from a status.
func reasonOf(status int) Reason {
	r, ok := byStatus[status]
	switch {
	case ok:
		return r
	case status >= 500:
		return ReasonInternal
	}
	return ReasonInvalid
}

// VMs with checkpoints.
const (
	ReasonTooFewCPUs  Reason = "too-few-cpus" // a host has fewer processors than the VM
	ReasonGuestSlowed Reason = "guest-slowed" // the guest changes its memory faster than the link carries
)

// Why the pair's backup destination can't be used.
const (
	ReasonNoDestination     Reason = "no-destination"     // backup.url isn't set
	ReasonDestinationFailed Reason = "destination-failed" // it doesn't answer, refuses the login, or is full
	ReasonHostKeyUnknown    Reason = "host-key-unknown"   // backup.host_key isn't set; the error's host_key is the server's
	ReasonHostKeyChanged    Reason = "host-key-changed"   // the server's key isn't in backup.host_key; the error's host_key is the new one
	ReasonKeyNeeded         Reason = "key-needed"         // the backup is encrypted, and the key is missing or wrong
)

// What events and components tell of a mirrored volume.
const (
	ReasonMirrored          Reason = "mirrored"           // both disks hold the volume
	ReasonMirrorResyncing   Reason = "mirror-resyncing"   // one disk catches up with the other
	ReasonMirrorDegraded    Reason = "mirror-degraded"    // only one disk holds the volume
	ReasonMirrorWaiting     Reason = "mirror-waiting"     // the volume waits for a host, a disk or the witness
	ReasonMirrorConflict    Reason = "mirror-conflict"    // both disks were used alone
	ReasonMirrorForced      Reason = "mirror-forced"      // a user started the volume without a vote
	ReasonMirrorDiskFailed  Reason = "mirror-disk-fault"  // a host's disk is missing, has failed or is too slow
	ReasonMirrorDiskStale   Reason = "mirror-disk-stale"  // a host's disk has gone back to an earlier state
	ReasonMirrorRepaired    Reason = "mirror-repaired"    // unreadable blocks were rewritten from the other disk
	ReasonMirrorUnreadable  Reason = "mirror-unreadable"  // a part of the volume has no readable copy
	ReasonMirrorDiskSlow    Reason = "mirror-disk-slow"   // a host's disk is much slower than the other
	ReasonMirrorDiskHealth  Reason = "mirror-disk-health" // a host's disk warns of wear or failure
	ReasonReplacementFailed Reason = "replacement-failed" // the copy to a new disk was given up; the old one stays in use
	ReasonMirrorDisputed    Reason = "mirror-disputed"    // a resync waits until a user has chosen between differing copies
	ReasonScrubOverdue      Reason = "scrub-overdue"      // no scrub has ended for 45 days
	ReasonScrubMismatch     Reason = "scrub-mismatch"     // the last scrub found that the disks differ
	ReasonScrubClean        Reason = "scrub-clean"        // a scrub found both disks equal
	ReasonWitnessDown       Reason = "witness-down"       // the witness can't vote
	ReasonWitnessUp         Reason = "witness-up"         // the witness can vote
	ReasonWitnessForgot     Reason = "witness-forgot"     // the witness had lost a vote
	ReasonNoWitness         Reason = "no-witness"         // the mirror has no witness
)

// Why a request about a mirrored volume is refused.
const (
	ReasonHoldsData        Reason = "holds-data"         // the disk or LUN isn't blank; repeat with erase
	ReasonWitnessHoldsData Reason = "witness-holds-data" // the witness's LUN isn't blank; repeat with erase
	ReasonBootDisk         Reason = "boot-disk"          // the host runs from that disk
	ReasonNoMirror         Reason = "no-mirror"          // the pair has no mirror
	ReasonOnlyCopy         Reason = "only-copy"          // running VMs need this host's disk
)
