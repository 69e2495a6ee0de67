package eventtext

import (
	"github.com/duet-ft/duet/ftlink/pair"
	"github.com/duet-ft/duet/hvd/api"
)

// hosts is what happens to a host, its partner, the direct link and the volume.
var hosts = []Sentence{
	{
		Reason: api.ReasonHostStarted, Importance: change,
		Line: "hvd started, version {version}",
		Text: "{here} started, version {version}.",
	},
	{
		Reason: pair.ReasonHostDrained, Importance: change,
		Line: "the host is drained: its VMs leave, and no copy is started or received here",
		Text: "{here} is drained for maintenance.", Meaning: "Its VMs switch over to {there}.", Cure: undrain,
	},
	{Reason: api.ReasonHostUndrained, Importance: change, Line: "the host is no longer drained", Text: "{here} is back from maintenance."},
	{Reason: pair.ReasonLeavesHost, Importance: detail, Text: "{vm} leaves {here}, which is drained."},
	{Reason: pair.ReasonMayReturn, Importance: detail, Text: "{vm} may run on {here} again."},
	{
		Reason: api.ReasonSettingsChanged, Importance: change,
		Line: "settings changed: {settings}",
		Text: "Settings of {here} changed: {settings}.",
	},
	{
		Reason: api.ReasonSettingsUndone, Importance: change,
		Line: "unconfirmed settings undone: {settings}",
		Text: "{here} reverted unconfirmed settings: {settings}.",
	},

	{
		Reason: api.ReasonHostUnfit, Importance: risk,
		Line:    "this host is unfit: {detail}",
		Text:    "{here} is unhealthy: {detail}.",
		Meaning: "Protected VMs switch over to {there} if that is healthy, and keep their connections.",
		Cure:    "Check its cable, switch or power, or replace the failing part.",
	},
	{
		Reason: api.ReasonHostFit, Importance: change,
		Line: "this host is fit again",
		Text: "{here} is healthy again.", Meaning: "VMs don't move back automatically.",
	},
	{
		Reason: api.ReasonHandedOver, Importance: change,
		Line: "handed over, as this host is unfit: {detail}",
		Text: "{vm} left unhealthy {here}: {detail}.",
	},
	{
		Reason: api.ReasonHardwareErrors, Importance: risk,
		Line:    "the hardware reports {detail}",
		Text:    "The hardware of {here} reports {detail}.",
		Meaning: "A few corrected errors are harmless.", Cure: "If the count keeps rising, replace the part.",
	},

	{
		Reason: api.ReasonPaired, Importance: change,
		Line: "paired with host {peer} on {nic}, key {key}",
		Text: "{here} was paired with host {peer}.",
	},
	{
		Reason: api.ReasonUnpaired, Importance: change,
		Line: "unpaired from host {peer}",
		Text: "{here} was unpaired from host {peer}.",
	},
	{
		Reason: api.ReasonVolumeAdopted, Importance: change,
		Line: "took over the volume from host {peer}: {target} at {portal}",
		Text: "{here} uses the volume of host {peer}: {target} at {portal}.",
	},
	{
		Reason: api.ReasonPartnerAwaits, Importance: risk,
		Line: "the guest runs on alone, and meets the new partner when it is started the next time",
		Text: "{vm} is unprotected until its next start: the partner is new.", Cure: "Shut it down and start it.",
	},
	{ // only older releases wrote this and the next one: they are in the audit log now
		Reason: api.ReasonAsked, Importance: detail,
		Line: "asked by {who} from {address}: {request}",
		Text: "From {address}, {who} asked for this: {request}.",
	},
	{
		Reason: api.ReasonUserAdded, Importance: change,
		Line: "user {user} was added, as {role}",
		Text: "User {user} was added as {role}.",
	},
	{
		Reason: api.ReasonPartnerUp, Importance: change,
		Line: "in session with host {peer}, key fingerprint {key}",
		Text: "{here} is connected to host {peer}.",
	},
	{
		Reason: api.ReasonPartnerDown, Importance: risk,
		Line:    "no longer in session with host {peer}: {error}",
		Text:    "{here} lost its connection to host {peer}.",
		Meaning: "That host is down, or both the direct link and the management network are. VMs run unprotected.",
		Cure:    checkPeer,
	},
	{
		Reason: api.ReasonCableDown, Importance: risk,
		Line:    "the direct link to host {peer} doesn't work: is the cable in? The management network takes its place",
		Text:    "The direct link from {here} to host {peer} is down.",
		Meaning: "VMs stay protected over the management network, and may be slower.", Cure: checkLink,
	},
	{
		Reason: api.ReasonCableUp, Importance: change,
		Line: "the direct link to host {peer} works again",
		Text: "The direct link from {here} to host {peer} is up.",
	},
	{
		Reason: api.ReasonPairingRefused, Importance: change,
		Line: "a host on {nic} tried to be paired with a wrong code, so that one counts no more",
		Text: "{here} refused a wrong pairing code.", Cure: "Display a new code, and enter that.",
	},
	{
		Reason: api.ReasonPairingUnfinished, Importance: change,
		Line: "pairing on {nic} wasn't finished ({error}); if no session to the peer comes up, pair again",
		Text: "The pairing of {here} was interrupted: {error}.", Cure: "If the hosts don't connect within a minute, pair them again.",
	},

	{Reason: pair.ReasonVolumeBack, Importance: change, Text: "{here} reaches the volume of {vm} again."},
	{
		Reason: pair.ReasonVolumeLost, Importance: outage,
		Text:    "{here} can't use the volume of {vm}: {why}.",
		Meaning: "A VM stalls while its host can't write. A protected VM fails over if the other host reaches the volume.",
		Cure:    storage,
	},
	{
		Reason: api.ReasonStorageRestarted, Importance: change,
		Line: "the storage had forgotten who may write, and was told again",
		Text: "{here} restored the lost SCSI reservation of {vm}.", Meaning: "The storage has probably restarted.",
	},
	{
		Reason: api.ReasonShutOut, Importance: change,
		Line:    "another host took this one for dead and shut it out of the volume; what it was changing there was given up, and it takes part again",
		Text:    "{here} has rejoined the volume, after it was fenced by {there} or the storage restarted.",
		Meaning: "Its unfinished changes to the volume were aborted. Running VMs are not affected.", Cure: repeatWork,
	},
	{
		Reason: api.ReasonWritesInDoubt, Importance: risk,
		Line:    "the storage failed a write, and may have lost others that it had acknowledged",
		Text:    "The storage failed a write of {here}, and may have lost other writes.",
		Meaning: "LIO's fileio can report one error for several writes, of any VM.",
		Cure:    "Run duet alert list, which names the VMs and what to check.",
	},
	{
		Reason: api.ReasonVolumeOutdated, Importance: outage, Line: "the volume is outdated: {detail}", Text: "{detail}.",
		Meaning: "It was rolled back, or is an old or incomplete copy. No VM starts on it.", Cure: bringBack,
	},
	{
		Reason: api.ReasonVMEnded, Importance: outage, Line: "is ended, because the volume is outdated",
		Text: "{vm} was ended, because the volume has gone back in time.", Cure: bringBack,
	},
	{Reason: api.ReasonVolumeAccepted, Importance: change, Line: "a user accepts the volume as it is: {detail}", Text: "A user has accepted the volume's older state."},
	{Reason: api.ReasonVolumeCurrent, Importance: change, Line: "the volume has all data again", Text: "The volume has all data again."},
	{
		Reason: api.ReasonVolumeUnchecked, Importance: change, Line: "neither host remembers the volume, so nothing could be compared",
		Text: "{here} can't check that the volume is current, as neither host remembers it.",
	},
	{Reason: pair.ReasonWriteAwaited, Importance: detail, Text: "{here} can't write to the disks of {vm} yet: {why}."},
	{
		Reason: api.ReasonVolumeNamed, Importance: change,
		Line: "the DHCP server names a volume, and nobody else does: {target} at {portal}",
		Text: "{here} uses the volume from DHCP: {target} at {portal}.",
	},
	{
		Reason: api.ReasonVolumeRepaired, Importance: change,
		Line:    "volume's {piece} was repaired from an undamaged copy; it was: {error}",
		Text:    "Damaged volume metadata was repaired.",
		Meaning: "The VMs' disks are not affected.", Cure: "If it recurs, check the storage's disks.",
	},
}

// disks is what happens to the disks of VMs.
var disks = []Sentence{
	{
		Reason: api.ReasonDiskWaits, Cause: api.ReasonStorageFull, Importance: outage,
		Text: diskWaits, Meaning: resumes, Cure: "Free or add space on the storage.",
	},
	{
		Reason: api.ReasonDiskWaits, Cause: api.ReasonStorageNoReads, Importance: outage,
		Text: diskWaits, Meaning: waiting + " If only some blocks are unreadable, the guest gets a read error.",
		Cure: "Check the storage's disks.",
	},
	{
		Reason: api.ReasonDiskWaits, Cause: api.ReasonStorageOtherUnit, Importance: outage,
		Text: diskWaits, Meaning: "Nothing is written to the wrong LUN. " + waiting,
		Cure: "Restore the LUN mapping. If the new LUN is right, restart the hosts one at a time.",
	},
	{
		Reason: api.ReasonDiskWaits, Cause: api.ReasonStorageBusy, Importance: outage,
		Line:    "disk {disk} waits: the storage has been busy with a {request} for {time}",
		Text:    "{vm} is stalled on disk {disk}: a {request} has taken {time} so far.",
		Meaning: waiting, Cure: "If it recurs, check the storage's load and disks.",
	},
	{
		Reason: api.ReasonDiskWaits, Importance: outage,
		Line: "disk {disk} waits: {why}",
		Text: diskWaits, Meaning: resumes, Cure: checkArray,
	},
	{
		Reason: api.ReasonDisksGoOn, Importance: change,
		Line: "the disks' requests go on after {time}",
		Text: "The disks of {vm} respond again after {time}.",
	},
	{
		Reason: api.ReasonDiskDamaged, Importance: outage,
		Line:    "disk {disk} has blocks that the storage can't use: {request} failed, and the guest was told",
		Text:    "Disk {disk} of {vm} has bad blocks: {request} failed.",
		Meaning: "The guest got an I/O error. Other VMs are not affected.",
		Cure:    "Check the storage's disks, then the guest's file system.",
	},
	{
		Reason: api.ReasonDiskAdded, Importance: change,
		Line: "disk {disk} was added, {bytes} bytes",
		Text: "Disk {disk} ({bytes}) was added to {vm}.",
	},
	{Reason: api.ReasonDiskDeleted, Importance: change, Line: "disk {disk} was deleted", Text: "Disk {disk} of {vm} was deleted."},
	{
		Reason: api.ReasonDiskGrown, Importance: change,
		Line: "disk {disk} has {bytes} bytes now",
		Text: "Disk {disk} of {vm} was grown to {bytes}.",
	},
	{Reason: api.ReasonJobDone, Importance: change, Line: "{job} is done: {outcome}", Text: "The {job} job is done: {outcome}."},
	{
		Reason: api.ReasonJobFailed, Importance: risk,
		Line: "{job} has failed: {outcome}", Text: "The {job} job has failed: {outcome}.",
		Cure: "Nothing that existed is lost. Remove the cause, and start the job again.",
	},
	{
		Reason: api.ReasonJobLost, Importance: change,
		Line: "its {job} job was interrupted by a failure of its host or of the volume; the {bytes} bytes that it had reserved are free again",
		Text: "A failure interrupted the {job} job of {vm}. The {bytes} that it had reserved are free again.", Cure: repeatWork,
	},
	{
		Reason: api.ReasonSnapshotDeleted, Importance: change,
		Line: "snapshot {snapshot} was deleted", Text: "Snapshot {snapshot} of {vm} was deleted.",
	},
	{
		Reason: api.ReasonDiskUntold, Importance: change,
		Line: "the guest sees the new size of disk {disk} {when}", Text: "The guest of {vm} sees the new size of disk {disk} {when}.",
	},
	{Reason: api.ReasonDiskReady, Importance: detail, Line: "disk {disk} is filled with zeros", Text: "Disk {disk} of {vm} is ready."},
	{
		Reason: api.ReasonDiskImported, Importance: change,
		Line: "an image was imported to disk {disk}, {bytes} bytes were written",
		Text: "An image was imported to disk {disk} of {vm}.",
	},
	{Reason: api.ReasonImageBootable, Importance: detail, Line: "VM {vm} will start with {kernel}", Text: "{vm} will boot with {kernel}."},
	{
		Reason: api.ReasonImageUnbootable, Importance: change,
		Line: "VM {vm} can't start from disk {disk}: {error}",
		Text: "{vm} can't boot from disk {disk}: {error}.", Cure: "Fix that, or import another image.",
	},
	{
		Reason: api.ReasonDiskCopied, Importance: change,
		Line: "disk {disk} is a copy of disk {source_disk} of VM {source_vm}",
		Text: "Disk {source_disk} of {source_vm} was copied to disk {disk} of {vm}.",
	},
	{
		Reason: api.ReasonDiskWorkLost, Importance: change,
		Line: "its disks were being changed when the host that did so died; they aren't any more",
		Text: "A host failure interrupted a disk operation of {vm}.", Cure: repeatWork,
	},
}

const diskWaits = "{vm} is stalled on disk {disk}: {why}."

const bringBack = "Bring the newer data back, or give it up: duet volume accept."
