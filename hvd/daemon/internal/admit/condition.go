package admit

import (
	"strings"

	"github.com/duet-ft/duet/hvd/api"
)

// Condition is a fact about this host or its partner.
type Condition string

// Long work holds one of these as a claim.
const (
	Job          Condition = "job"           // work that a stop would lose; the detail describes it
	PartnerJob   Condition = "partner-job"   // the partner copies a local VM, named in the detail
	Backup       Condition = "backup"        // a backup or its verification, which can be repeated
	Move         Condition = "move"          // either host moves the volume
	MirrorChange Condition = "mirror-change" // a user changes the mirror
	Stopping     Condition = "stopping"      // the host or its daemon stops within seconds
)

// The conditions of this host.
const (
	Drained        Condition = "drained"
	ShuttingDown   Condition = "shutting-down"
	Parked         Condition = "parked"        // a shutdown of either host holds the VMs here
	StartDelayed   Condition = "start-delayed" // the UPS may be about to cut the power
	NoPowerOff     Condition = "no-power-off"  // the computer isn't a Duet host
	NoKey          Condition = "no-key"        // the host's key doesn't last; detail: the cause
	NoKVM          Condition = "no-kvm"        // the detail is the cause
	SettingsTrial  Condition = "settings-trial"
	SettingsApply  Condition = "settings-apply" // the daemon is about to restart with new settings
	Updating       Condition = "updating"       // the update or restart in the detail is under way
	UpdateTrial    Condition = "update-trial"
	Installing     Condition = "installing"  // the system is being copied to the disk in the detail
	Installed      Condition = "installed"   // the next boot is from the disk in the detail
	InMemory       Condition = "in-memory"   // the host's files are lost at a reboot
	LowMemory      Condition = "low-memory"  // one more job doesn't fit; the detail has the figures
	MemoryJobs     Condition = "memory-jobs" // jobs that run have some of that memory
	NoVolume       Condition = "no-volume"   // none is set, or the host doesn't reach it
	VolumeOutdated Condition = "volume-outdated"
	VMOutdated     Condition = "vm-outdated" // the subject must not run on the outdated volume
	VolumeCopy     Condition = "volume-copy" // the partner may run the subject on another copy
	HasMirror      Condition = "has-mirror"
	OnMirror       Condition = "on-mirror" // the mirror is the volume
	OnlyCopy       Condition = "only-copy" // running VMs need this host's disk
	Resyncing      Condition = "resyncing"
	MirrorDegraded Condition = "mirror-degraded"
	MirrorConflict Condition = "mirror-conflict"
	LeadsMirror    Condition = "leads-mirror"
)

// The conditions of the VMs, as VMs derives them.
const (
	VMsDefined   Condition = "vms-defined"
	Occupied     Condition = "occupied"      // a guest or a replica is here, or may be
	Resident     Condition = "resident"      // a guest or a replica is known to be here
	Guests       Condition = "guests"        // guests run here, or may
	Live         Condition = "live"          // a guest is known to run here
	Unprotected  Condition = "unprotected"   // some of the guests have no secondary
	Silent       Condition = "silent"        // the processes of some VMs don't answer
	Replicating  Condition = "replicating"   // a VM has, or may have, a replica on each host
	PartnerLives Condition = "partner-lives" // the VM in the detail shows that the partner is on
	DiskWork     Condition = "disk-work"     // either host changes a VM's disk
)

// The conditions of the partner.
const (
	NoPartner           Condition = "no-partner"
	PartnerUp           Condition = "partner-up"
	PartnerDown         Condition = "partner-down"
	PartnerDrained      Condition = "partner-drained"
	PartnerShuttingDown Condition = "partner-shutting-down"
	PartnerUnfit        Condition = "partner-unfit"        // it is less fit than this host
	PartnerRuns         Condition = "partner-runs"         // a guest runs there
	PartnerResident     Condition = "partner-resident"     // a guest or a secondary is there
	PartnerDiskUnknown  Condition = "partner-disk-unknown" // the mirror has no state of its disk
	PartnerBefore030    Condition = "partner-0.2"          // it is older than 0.3.0, or on trial
	PartnerBefore040    Condition = "partner-0.3"          // its release is 0.3.0 or older
)

// OfVMs are the conditions that VMs can record.
var OfVMs = []Condition{VMsDefined, Occupied, Resident, Guests, Live, Unprotected, Silent, Replicating, PartnerLives, DiskWork}

// VMs records the conditions that follow from the state of this host's replicas.
func (f Facts) VMs(list []api.VM) {
	names := map[Condition][]string{}
	first := func(c Condition, holds bool, detail string) {
		if holds && !f.has(c) {
			f[c] = detail
		}
	}
	all := func(c Condition, holds bool, v api.VM) {
		if holds {
			names[c] = append(names[c], "VM "+v.Name)
		}
	}
	for _, v := range list {
		here := v.Here()
		guest := here == api.HereGuest || here == api.HereUnknown
		first(VMsDefined, true, "")
		first(Occupied, here != api.HereNothing, v.Name)
		first(Resident, here == api.HereGuest || here == api.HereCopy, v.Name)
		first(Live, v.Live, v.Name)
		first(PartnerLives, v.OwnerLives || v.Protected || here == api.HereCopy, v.Name)
		all(Guests, guest, v)
		all(Unprotected, guest && !v.Protected, v)
		all(Silent, v.Silent, v)
		first(Replicating, v.Silent,
			"VM "+v.Name+" may be in lockstep between this host and its partner: "+v.Error+"; try again")
		first(Replicating, v.Protected || replicating(v.Role),
			"VM "+v.Name+" is in lockstep between this host and its partner ("+v.Role+" here): stop it, or drain this host first")
		if w := v.DiskWork; w != nil {
			first(DiskWork, w.Doing != "", DiskChange(v.Name, w.Doing))
		}
	}
	for c, list := range names {
		f[c] = strings.Join(list, ", ")
	}
}

// DiskChange is the detail of DiskWork, and of a Job that holds a VM.
func DiskChange(vm, doing string) string {
	return "a disk of VM " + vm + " is being changed (" + doing + ")"
}

// replicating reports whether a replica in that role works with the partner's, or is about to take
// over from it.
func replicating(role string) bool {
	switch role {
	case "receiving", "secondary", "diverged", "consuming", "claiming", "fencing", "seeding", "gating",
		"pairing", "resolving", "pausing", "yielding":
		return true
	}
	return false
}
