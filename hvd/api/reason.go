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

	ReasonAsked     Reason = "asked"      // somebody asked for what takes an operator; the event says who, and from where
	ReasonUserAdded Reason = "user-added" // the host has a new user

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
	ReasonOnBattery     Reason = "on-battery"     // the UPS has no mains; a host is unfit while only its own has none
	ReasonBatteryLow    Reason = "battery-low"    // the UPS is about to cut the power
	ReasonUPSUnreadable Reason = "ups-unreadable" // the UPS's server can't be reached, or has no fresh data
	ReasonUPSLogin      Reason = "ups-login"      // the UPS's server refuses the host's login
)

// Why a host is unfit.
const (
	ReasonNoCarrier       Reason = "no-carrier"       // its port to the VMs' network has no link
	ReasonNoGateway       Reason = "no-gateway"       // the gateway answers only its partner
	ReasonMemoryErrors    Reason = "memory-errors"    // its memory reports errors
	ReasonPCIeErrors      Reason = "pcie-errors"      // one of its PCIe devices reports errors
	ReasonNetworkUnsteady Reason = "network-unsteady" // its network has been back for less than 30 seconds
)

// What events tell of the guards around a VM.
const (
	ReasonFrameTolerated Reason = "frame-tolerated" // the guest sent a frame that needs router, which nobody has set to yes or no; it passed
	ReasonFrameDropped   Reason = "frame-dropped"   // the guest sent a frame that it may not send; each kind is told once an hour
	ReasonProcessRefused Reason = "process-refused" // the VM's process asked for something that isn't the VM's; told once an hour
)

// Why a VM waits for its turn, or starts without another one. The other one may also be `start-waits`, `guest-hung` or `not-found`.
const (
	ReasonStartDelay     Reason = "start-delay"     // the VM's delay isn't over
	ReasonNotRunning     Reason = "not-running"     // the other VM is to run, and doesn't yet, as far as this host knows
	ReasonAgentSilent    Reason = "agent-silent"    // the other VM runs, and no agent has answered in it
	ReasonPortSilent     Reason = "port-silent"     // the other VM runs, and the port that its definition names hasn't answered
	ReasonAddressUnknown Reason = "address-unknown" // the other VM runs, and hasn't told the address at which its port could be tried
	ReasonSwitchedOff    Reason = "switched-off"    // the other VM is off, and nothing starts it by itself
)

// Why a VM waits for its disk.
const (
	ReasonStorageFull      Reason = "storage-full"       // the storage has no room
	ReasonStorageNoWrites  Reason = "storage-no-writes"  // the storage can't write: it is full, or one of its disks fails
	ReasonStorageNoReads   Reason = "storage-no-reads"   // the storage can't read
	ReasonStorageBusy      Reason = "storage-busy"       // the storage has been busy with one request for long
	ReasonStorageOtherUnit Reason = "storage-other-unit" // the storage offers another unit in the volume's place
)

// Why a host can't protect VMs, beside a volume or a partner that isn't there.
const (
	ReasonBadSettings         Reason = "bad-settings"         // its host.json or its pairing is missing or wrong
	ReasonSettingsUnconfirmed Reason = "settings-unconfirmed" // a change of its network or storage waits for its confirmation
	ReasonNoKey               Reason = "no-key"               // its key can't be read or kept
	ReasonNoKVM               Reason = "no-kvm"               // its processor can't run VMs, or may not
	ReasonVolumeLacks         Reason = "volume-lacks"         // the volume lacks something that a pair needs
	ReasonOtherVolume         Reason = "other-volume"         // its partner uses another volume
)

// Why a request for an update, an installation or a backup isn't carried out.
const (
	ReasonBusy           Reason = "busy"            // something of the kind is under way: wait for its end
	ReasonNothingToTry   Reason = "nothing-to-try"  // no update waits for its trial
	ReasonUpdateRefused  Reason = "update-refused"  // the host doesn't take that update
	ReasonNoUpdates      Reason = "no-updates"      // the host takes no updates
	ReasonOtherGuests    Reason = "other-guests"    // running VMs can't move to that update, which has another kind of virtual machine
	ReasonEndsVMs        Reason = "ends-vms"        // it would end VMs that run
	ReasonNoPowerOff     Reason = "no-power-off"    // hvd runs on a computer that isn't a Duet host
	ReasonHostInUse      Reason = "host-in-use"     // the host has a partner or VMs
	ReasonHostInMemory   Reason = "host-in-memory"  // the host keeps nothing on a disk: install its system first
	ReasonRestartFirst   Reason = "restart-first"   // the host's system is on another disk now: restart the host first
	ReasonDiskRefused    Reason = "disk-refused"    // the host's system can't be put on that disk
	ReasonNetbootRefused Reason = "netboot-refused" // no server can boot from this host over the network
)

// Why a request isn't carried out. Where nothing more is to be said than its status does, the reason is one of these.
const (
	ReasonInvalid      Reason = "invalid"        // the request is wrong: the text says where
	ReasonUnauthorized Reason = "unauthorized"   // the token is wrong or missing
	ReasonForbidden    Reason = "forbidden"      // the password is wrong, or the request isn't for this way in
	ReasonNotFound     Reason = "not-found"      // there is no such thing
	ReasonConflict     Reason = "conflict"       // it doesn't go with how things are: the text says why
	ReasonTooMany      Reason = "too-many-tries" // wait before the next try
	ReasonInternal     Reason = "internal"       // the host failed
	ReasonUnavailable  Reason = "unavailable"    // not now: try again
	ReasonUndecided    Reason = "undecided"      // not in time: it may yet happen
)

// Why a request for a VM or a disk isn't carried out.
const (
	ReasonNotStopped       Reason = "not-stopped"       // a host may be running the VM: stop it first
	ReasonDisksBusy        Reason = "disks-busy"        // the VM's disks are being changed: wait for the end of that
	ReasonDisksUnready     Reason = "disks-unready"     // a disk of the VM hasn't its whole content yet
	ReasonExists           Reason = "exists"            // there is such a thing already
	ReasonVolumeFull       Reason = "volume-full"       // the volume has no room for it
	ReasonMayRunElsewhere  Reason = "may-run-elsewhere" // the VM may run on the other host, which doesn't answer
	ReasonNoProcess        Reason = "no-process"        // the VM's process on this host can't be asked
	ReasonNotRecordable    Reason = "not-recordable"    // the VM can't be recorded now
	ReasonNoScreen         Reason = "no-screen"         // the VM has no screen, since it doesn't boot by firmware
	ReasonNoMemory         Reason = "no-memory"         // the host has too little memory for the VM
	ReasonChangedMeanwhile Reason = "changed-meanwhile" // somebody else changed it at the same time: look at it, and try again
	ReasonOlderPartner     Reason = "older-partner"     // the partner's release can't do that
	ReasonPartnerUnfit     Reason = "partner-unfit"     // VMs would move to a host that is unfit
	ReasonPartnerKept      Reason = "partner-kept"      // the host has a partner that it must not leave now
	ReasonNoPartner        Reason = "no-partner"        // the host has no partner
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
