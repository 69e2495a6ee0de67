package eventtext

import (
	"github.com/duet-ft/duet/ftlink/pair"
	"github.com/duet-ft/duet/hvd/api"
)

// hosts is what happens to a host, its partner, the cable and the volume.
var hosts = []Sentence{
	{Reason: api.ReasonHostStarted, Importance: change, Text: "{here} has started, with version {version}."},
	{Reason: pair.ReasonHostDrained, Importance: change, Text: "{here} is drained for maintenance: its virtual machines move to {there}.", Cure: bringBack},
	{Reason: api.ReasonSettingsChanged, Importance: change, Text: "Settings of {here} were changed: {fields}."},
	{Reason: api.ReasonSettingsUndone, Importance: change, Text: "{here} has undone a change that wasn't confirmed: {fields}."},
	{Reason: api.ReasonHostUndrained, Importance: change, Text: "The maintenance of {here} has ended."},
	{Reason: pair.ReasonLeavesHost, Importance: detail, Text: "{vm} leaves {here}, which is drained for maintenance."},
	{Reason: pair.ReasonMayReturn, Importance: detail, Text: "{vm} may run on {here} again."},

	{
		Reason: api.ReasonHostUnfit, Importance: risk, Text: "{here} is unfit: {fault}.",
		Meaning: "Protected virtual machines move to {there} if that one is fit, and keep their connections.",
		Cure:    "Check the cable and the switch, or the mains, or replace the part that reports errors.",
	},
	{Reason: api.ReasonHostFit, Importance: change, Text: "{here} is fit again.", Meaning: "Virtual machines don't move back by themselves."},
	{Reason: api.ReasonHandedOver, Importance: change, Text: "{vm} was handed to {there}, because {here} is unfit: {fault}."},
	{
		Reason: api.ReasonHardwareErrors, Importance: risk, Text: "The hardware of {here} reports {count}.",
		Meaning: "A few corrected errors do no harm.", Cure: "If the count keeps rising, replace that part.",
	},

	{Reason: api.ReasonPaired, Importance: change, Text: "{here} and host {name} are a pair now."},
	{Reason: api.ReasonUnpaired, Importance: change, Text: "{here} and host {name} are no pair any more."},
	{Reason: api.ReasonVolumeAdopted, Importance: change, Text: "{here} uses the volume of host {name}: {target} at {portal}."},
	{Reason: api.ReasonPartnerAwaits, Importance: risk, Text: "{vm} runs without protection: the new partner can't take a copy of it while it runs.", Cure: "Shut it down and start it again, when that suits."},
	{Reason: api.ReasonAsked, Importance: change, Text: "From {address}, {who} asked for this: {request}."},
	{Reason: api.ReasonUserAdded, Importance: change, Text: "{here} has a new {role}: {name}."},
	{Reason: api.ReasonPartnerUp, Importance: change, Text: "{here} and host {name} are connected."},
	{
		Reason: api.ReasonPartnerDown, Importance: risk, Text: "Host {name} doesn't answer {here} any more.",
		Meaning: "The other host is down or restarts, or the cable and the management network fail at once. Virtual machines go on without protection.", Cure: comesBack,
	},
	{
		Reason: api.ReasonCableDown, Importance: risk,
		Text:    "The cable between {here} and host {name} doesn't work. The management network takes its place.",
		Meaning: "Virtual machines stay protected, and may be slower. If the management network failed now, too, they would lose their protection.",
		Cure:    "See whether the cable between the hosts sits tight at both ends, or take another one.",
	},
	{Reason: api.ReasonCableUp, Importance: change, Text: "The cable between {here} and host {name} works again."},
	{
		Reason: api.ReasonPairingRefused, Importance: change,
		Text: "Somebody typed a wrong code to pair a host with {here}.", Cure: "Have a new code shown, and type that.",
	},
	{
		Reason: api.ReasonPairingUnfinished, Importance: change,
		Text: "The pairing of {here} wasn't finished: {reason}.", Cure: "If the hosts aren't connected within a minute, pair them again.",
	},

	{Reason: pair.ReasonVolumeBack, Importance: change, Text: "{here} reaches the volume again, with {vm} on it."},
	{
		Reason: pair.ReasonVolumeLost, Cause: pair.ReasonVolumeSilent, Importance: outage, Text: "{here} can't reach the volume, which has the disks of {vm}.",
		Meaning: "A virtual machine waits while its host can't write. If the other host reaches the volume, that one goes on with it.", Cure: storage,
	},
	{
		Reason: pair.ReasonVolumeLost, Importance: outage, Text: "{here} can't use the volume, which has the disks of {vm}: {why}.",
		Meaning: "A virtual machine waits while its host can't write. If the other host reaches the volume, that one goes on with it.", Cure: storage,
	},
	{
		Reason: api.ReasonStorageRestarted, Importance: change, Text: "The storage had restarted, and {here} told it again who may write to the disks of {vm}.",
	},
	{
		Reason: api.ReasonShutOut, Importance: change,
		Text:    "{there} took {here} for dead, and ended what {here} was changing on the volume. {here} uses the volume again.",
		Meaning: "Virtual machines aren't concerned.", Cure: "Look at what was being changed, such as the copying of an image, and begin it again.",
	},
	{Reason: pair.ReasonWriteAwaited, Importance: detail, Text: "{here} can't write to the disks of {vm} yet: {why}."},
	{Reason: api.ReasonVolumeNamed, Importance: change, Text: "{here} uses the volume that the network's DHCP server names: {target} at {portal}."},
	{
		Reason: api.ReasonVolumeRepaired, Importance: change, Text: "A damaged part of the volume's own records was repaired from its second copy.",
		Meaning: "Disks of virtual machines aren't concerned.", Cure: "If it happens again, look at the health of the storage's disks.",
	},
}

// disks is what happens to the disks of VMs.
var disks = []Sentence{
	{
		Reason: api.ReasonDiskWaits, Cause: api.ReasonStorageFull, Importance: outage, Text: "{vm} waits: the storage has no room for what it writes to its disk {disk}.",
		Meaning: waiting, Cure: "Make room on the storage, or give it more disks.",
	},
	{
		Reason: api.ReasonDiskWaits, Cause: api.ReasonStorageNoWrites, Importance: outage,
		Text:    "{vm} waits: the storage can't write to its disk {disk}. It is full, or one of its own disks fails.",
		Meaning: waiting, Cure: "Read what the storage's own page says of its room and its disks.",
	},
	{
		Reason: api.ReasonDiskWaits, Cause: api.ReasonStorageNoReads, Importance: outage, Text: "{vm} waits: the storage can't read its disk {disk}.",
		Meaning: waiting + " If only a part of the disk can't be read, the system in it gets a read error after a few seconds, as from a damaged disk.", Cure: "Read what the storage's own page says of its disks.",
	},
	{
		Reason: api.ReasonDiskWaits, Cause: api.ReasonStorageOtherUnit, Importance: outage, Text: "{vm} waits: the storage offers another unit (LUN) in the place of the one that has its disk {disk}.",
		Meaning: "Nothing is written to the wrong unit. " + waiting, Cure: "Let the storage offer the right unit (LUN) to the hosts again. If the new one is right, restart the hosts, one after the other.",
	},
	{
		Reason: api.ReasonDiskWaits, Cause: api.ReasonStorageBusy, Importance: outage,
		Text:    "{vm} waits: the storage has been busy with one request to its disk {disk} for {time}.",
		Meaning: waiting, Cure: "If it happens often, see what else uses the storage, and whether its disks are well.",
	},
	{Reason: api.ReasonDisksGoOn, Importance: change, Text: "The disks of {vm} answer again, after {time}."},
	{
		Reason: api.ReasonDiskDamaged, Importance: outage,
		Text:    "The storage can't read or write a part of disk {disk} of {vm}: {request} failed.",
		Meaning: "The system in {vm} got an error, as from a damaged disk. Other virtual machines aren't concerned.",
		Cure:    "Read what the storage's own page says of its disks. Then check the file system in {vm}, or bring back a backup.",
	},
	{Reason: api.ReasonDiskAdded, Importance: change, Text: "{vm} got the disk {disk}, of {bytes}."},
	{Reason: api.ReasonDiskDeleted, Importance: change, Text: "Disk {disk} of {vm} was deleted."},
	{Reason: api.ReasonDiskGrown, Importance: change, Text: "Disk {disk} of {vm} has {bytes} now."},
	{Reason: api.ReasonDiskReady, Importance: detail, Text: "Disk {disk} of {vm} is ready."},
	{Reason: api.ReasonDiskImported, Importance: change, Text: "An image was copied onto disk {disk} of {vm}."},
	{Reason: api.ReasonImageBootable, Importance: detail, Text: "{vm} will start with {kernel}."},
	{
		Reason: api.ReasonImageUnbootable, Importance: change, Text: "{vm} can't start from the image on its disk {disk}: {why}.",
		Cure: "Import another image, or do what the reason says.",
	},
	{Reason: api.ReasonDiskCopied, Importance: change, Text: "Disk {disk} of {vm} is a copy of disk {source} of {name}."},
	{
		Reason: api.ReasonDiskWorkLost, Importance: change,
		Text: "A change of {vm}'s disks was broken off: the host that made it failed.", Cure: "Look at its disks, and begin again what was under way, such as the copying of an image.",
	},
}
