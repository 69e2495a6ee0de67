package admit

import (
	"fmt"
	"slices"

	"github.com/duet-ft/duet/ftlink/pair"
	"github.com/duet-ft/duet/hvd/api"
)

// Action is something that a host is about to do.
type Action string

// Always is the action of operations that no condition holds up.
const Always Action = "always"

// A stop is asked for twice: when a user requests it, and before its last step. Work that begins in
// between is never refused for it, so the last step waits.
const (
	ShutDownHost   Action = "shut-down-host"
	ShutDownPair   Action = "shut-down-pair"
	ShutDownAlone  Action = "shut-down-alone" // the pair, while the partner doesn't answer
	PowerOff       Action = "power-off"       // the last step of these
	LowBattery     Action = "low-battery"     // each step of a shutdown for the UPS
	RestartHost    Action = api.ActionRestartHost
	ReceiveUpdate  Action = api.ActionReceiveUpdate
	TryUpdate      Action = api.ActionTryUpdate
	LeaveHost      Action = api.ActionLeaveHost
	ContinueUpdate Action = api.ActionContinueUpdate
	RestoreHost    Action = api.ActionRestoreHost
	Reboot         Action = api.ActionReboot
)

// Actions on the host.
const (
	Drain          Action = "drain"
	Undrain        Action = "undrain"
	Evacuate       Action = "evacuate" // give the VMs to the partner
	TestHost       Action = api.ActionTestHost
	ContinueTest   Action = api.ActionContinueTest
	Pair           Action = "pair"
	Unpair         Action = "unpair" // also for a partner that changes its name
	ChangeSettings Action = "change-settings"
	StageSettings  Action = "stage-settings" // change those that need a restart
	SetUPS         Action = "set-ups"
	SetNewField    Action = "set-new-field" // set one that came with release 0.3.0
	RenameHost     Action = "rename-host"
	ApplySettings  Action = "apply-settings"  // restart the daemon with the staged ones
	RevertSettings Action = "revert-settings" // restart it after an undo, or a move of the volume
	RereadSettings Action = "reread-settings" // restart it after somebody has repaired host.json
	ShareSettings  Action = "share-settings"  // pass the staged ones to the partner
	RestartToApply Action = "restart-to-apply"
	ConfirmByStart Action = "confirm-by-start" // end a trial of settings for a forced start
)

// Actions on the volume and on VMs.
const (
	ChangeVolume      Action = "change-volume"
	StartJob          Action = "start-job"
	CopyData          Action = "copy-data" // take the memory for a job's buffers
	PlanSpool         Action = "plan-spool"
	PlanMove          Action = "plan-move" // examine the destination
	MoveVolume        Action = "move-volume"
	JoinMove          Action = "join-move" // keep off the volume while the partner moves it
	ChangeMirror      Action = "change-mirror"
	CreateMirror      Action = "create-mirror"
	AdoptMirror       Action = "adopt-mirror"
	ReplaceMirrorDisk Action = "replace-mirror-disk"
	RepairMirror      Action = "repair-mirror" // with the partner's help
	ForceMirror       Action = "force-mirror"
	RewindPartner     Action = "rewind-partner" // force a mirror that the partner's VMs use, too
	LeaveMirror       Action = "leave-mirror"
	KeepProcess       Action = "keep-process"  // let a VM's process run on
	StartProcess      Action = "start-process" // give a VM a process
	StartVM           Action = "start-vm"      // here, or on the partner if this host is drained
	StartVMHere       Action = "start-vm-here"
	SwitchOver        Action = "switch-over"
)

// OfPrograms are the actions that the host's other programs may ask about.
var OfPrograms = []Action{
	RestartHost, ReceiveUpdate, TryUpdate, LeaveHost, ContinueUpdate, RestoreHost, Reboot, TestHost, ContinueTest,
}

// policy has the rules of each action. The first one that matches decides.
var policy = map[Action][]rule{
	Always: nil,

	ShutDownHost: slices.Concat(shutdown, []rule{
		onlyCopy,
		refuse(PartnerShuttingDown, pair.ReasonShuttingDown,
			"host {partner} is shutting down, and its VMs may need this one: wait for that, or shut the pair down"),
	}, noRefuge("a shutdown would end {guests}, as %s: shut the pair down instead, or force it", Guests), []rule{
		refuse(Unprotected, api.ReasonEndsVMs,
			"a shutdown would end {}, which no other host protects: wait until it is protected, shut it down first, or force it"),
		unfitPartner,
	}, longWork),
	ShutDownPair: slices.Concat(shutdown, longWork),
	ShutDownAlone: {refuse(PartnerLives, api.ReasonMayRunElsewhere,
		"host {partner} doesn't answer, but has VM {}: it would stay on, and start the VMs of host {host}; mend the link, or force it")},
	PowerOff:   longWork,
	LowBattery: nil,

	RestartHost: slices.Concat([]rule{
		refuse(Installing, api.ReasonBusy, "the system is being put on disk {}: wait for that"),
		refuse(InMemory, api.ReasonHostInMemory,
			"this host runs from memory, and a restart would have it forget its name, key and partner: put its system on a disk first").except(Installed),
		updating,
		silent,
		onlyCopy,
		refuse(Unprotected, api.ReasonEndsVMs,
			"a restart would end {}, which no other host protects: shut it down first, or wait until it is protected"),
	}, leaveHost),
	ReceiveUpdate: slices.Concat(newSystemDisk, []rule{refuse(Updating, api.ReasonBusy, "not now: {}")}),
	TryUpdate: slices.Concat(newSystemDisk, []rule{
		updating,
		silent,
		refuse(NoPartner, api.ReasonEndsVMs,
			"a restart would end {guests}, and there is no other host to go to: shut down what runs first").and(Guests),
		refuse(PartnerDown, api.ReasonEndsVMs,
			"a restart would end {unprotected}, which can't go to the other host (the link to host {partner}: {}): bring that back, or shut down what runs first").and(Unprotected),
		onlyCopy.except(Resyncing),
	}, leaveHost),
	LeaveHost:      leaveHost,
	ContinueUpdate: slices.Concat(newSystemDisk, leaveHost),
	RestoreHost: slices.Concat([]rule{
		refuse(InMemory, api.ReasonHostInMemory, "host {host} keeps nothing on a disk, and would forget the backup when it restarts for it: "+
			"put its system on one first, by duet host install"),
		refuse(PartnerUp, api.ReasonHostInUse,
			"this is host {host}, in session with its partner {partner}: restore a backup on a host that is new"),
		refuse(Occupied, api.ReasonHostInUse, "VM {} is on this host: drain the host first, or stop the VM"),
	}, leaveHost),
	// A VM that boots or is silent doesn't count, or a release that fails might never roll back.
	Reboot: slices.Concat(leaveHost, []rule{wait(Live, api.ReasonEndsVMs, "VM {} must leave first")}),

	// Nothing waits for the hardware test: it takes up to three days, and can simply be repeated.
	TestHost: {
		refuse(Resident, api.ReasonHostInUse, "VM {} is on this host, and the test takes all its processors and memory: "+
			"duet host drain moves all VMs away, until duet host undrain"),
		refuse(Silent, api.ReasonUnavailable,
			"the host's daemon doesn't say which VMs are here: the process of {} doesn't answer; try again in a moment").forNow().except(NoVolume),
	},
	// The test's own load can silence a VM's process, so that doesn't end the test.
	ContinueTest: {refuse(Resident, api.ReasonHostInUse, "VM {} has come to this host")},

	Drain:    slices.Concat(changeDrain, []rule{unfitPartner}),
	Undrain:  changeDrain,
	Evacuate: noRefuge("%s"),
	Pair: {
		refuse(NoKey, api.ReasonPartnerKept, "host {host} can't keep a partner: {}"),
		allow(NoPartner),
		refuse(PartnerUp, api.ReasonPartnerKept,
			"host {host} has a partner, host {partner}, which is alive and in session; to part them, say duet host unpair to both"),
		refuse(Replicating, api.ReasonPartnerKept, ""),
	},
	Unpair: {
		refuse(NoPartner, api.ReasonNoPartner, "host {host} has no partner"),
		refuse(Replicating, api.ReasonPartnerKept, ""),
	},

	ChangeSettings: {applying},
	// The release before an update on trial may know neither the staged settings nor a UPS.
	StageSettings: {applying, settingsTrial, updateTrial},
	SetUPS:        {applying, updateTrial},
	SetNewField: {
		applying,
		refuse(UpdateTrial, api.ReasonOlderPartner, "{subject}"+needsBothUpdated),
		refuse(PartnerBefore030, api.ReasonOlderPartner, "{subject}"+needsBothUpdated),
	},
	RenameHost: {
		applying, settingsTrial, updateTrial,
		refuse(PartnerRuns, api.ReasonBusy, "the mirror restarts on both hosts for a new name: shut all VMs down first").and(OnMirror),
		refuse(Occupied, api.ReasonBusy, vmsMustLeave),
		refuse(OnlyCopy, api.ReasonBusy, vmsMustLeave),
		refuse(VMsDefined, api.ReasonBusy, vmsMustLeave).except(Drained),
	},
	ApplySettings: slices.Concat(restartDaemon, longWork),
	// The settings in effect don't work, or the volume has gone, so no job would finish with them.
	RevertSettings: restartDaemon,
	// A host that was paired may run VMs without that file.
	RereadSettings: {refuse(VMsDefined, api.ReasonHostInUse, "host {host} has VMs")},
	// An older partner would restart its daemon at once, and so end the move.
	ShareSettings:  {wait(Move, api.ReasonBusy, "the volume is being moved").and(PartnerBefore040)},
	RestartToApply: {settingsTrial},
	ConfirmByStart: {refuse(PartnerUp, api.ReasonSettingsUnconfirmed, unconfirmed+": duet host confirm {host}").forNow()},

	ChangeVolume: {moving, outdated},
	StartJob:     {moving, outdated, stopping},
	CopyData: {
		refuse(LowMemory, api.ReasonNoMemory, lowMemory+"wait for the end of another job, see duet job list").and(MemoryJobs),
		refuse(LowMemory, api.ReasonNoMemory, lowMemory+"shut a VM down, or give one less memory"),
	},
	// An older release takes the spool for free space, and would give it back to the pool.
	PlanSpool: {
		moving, outdated, stopping,
		refuse(UpdateTrial, api.ReasonOlderPartner, "a spool"+needsBothUpdated),
		refuse(PartnerBefore040, api.ReasonOlderPartner, "a spool"+needsBothUpdated),
	},
	PlanMove:   planMove,
	MoveVolume: slices.Concat(planMove, joinMove),
	JoinMove:   slices.Concat([]rule{moving}, joinMove),

	ChangeMirror: {changingMirror},
	CreateMirror: slices.Concat([]rule{
		changingMirror,
		refuse(HasMirror, api.ReasonExists, "host {host} has a mirror already: duet volume replace changes a disk"),
		refuse(NoPartner, api.ReasonNoPartner, "a mirror needs two hosts: pair them first"),
	}, newMirror),
	AdoptMirror: slices.Concat([]rule{
		changingMirror,
		refuse(HasMirror, api.ReasonExists, "host {host} has a mirror already: duet host set mirror= gives it up, and erases nothing"),
		allow(NoPartner), // Its disk may be all that is left of a pair.
	}, newMirror),
	ReplaceMirrorDisk: {
		changingMirror,
		refuse(OnlyCopy, api.ReasonNotStopped,
			"VMs may be using the disk of host {host}: shut all of them down first").and(MirrorConflict, LeadsMirror),
	},
	RepairMirror: {
		refuse(NoPartner, api.ReasonPartnerDown, "the other host is needed to {subject}: host {host} has no partner"),
		refuse(PartnerDown, api.ReasonPartnerDown, "the other host is needed to {subject}: {}"),
		refuse(PartnerBefore040, api.ReasonOlderPartner, "host {partner} has an older release, which can't {subject}: update it first"),
	},
	// If the partner's mirror answers, this host's decides whether that disk is out of service.
	ForceMirror: {refuse(PartnerUp, api.ReasonConflict, "host {partner} isn't off: it answers").and(PartnerDiskUnknown)},
	RewindPartner: {refuse(PartnerBefore040, api.ReasonOlderPartner,
		"host {partner} has an older release, whose VMs would continue on an older disk: power it off first").and(PartnerResident)},
	LeaveMirror: {onlyCopy},

	KeepProcess: keepProcess,
	// No VM starts during a trial of settings, so that the trial can be undone at any time.
	StartProcess: slices.Concat(keepProcess, []rule{
		refuse(SettingsTrial, api.ReasonSettingsUnconfirmed, unconfirmed).forNow(),
		refuse(SettingsApply, api.ReasonSettingsUnconfirmed, unconfirmed).forNow(),
		refuse(NoKVM, api.ReasonNoKVM, "").forNow(),
	}),
	StartVM: {
		drainedHere.and(NoPartner),
		drainedHere.and(PartnerDown),
		refuse(Drained, pair.ReasonHostDrained, "VM {subject} can't start here: host {host} is drained, "+
			"and so is host {partner}; end that on one of them: duet host undrain").and(PartnerDrained),
	},
	StartVMHere: {drainedHere},
	SwitchOver:  {refuse(PartnerUnfit, api.ReasonPartnerUnfit, "VM {subject} stays on host {host}, as host {partner} is unfit: {}")},
}

const (
	orForce          = ": wait for that, or force the shutdown"
	unconfirmed      = "a change of this host's network or storage waits for its confirmation"
	needsBothUpdated = " needs both hosts updated, and no update on trial"
	vmsMustLeave     = "VMs know their hosts by name, so they must leave before it changes: duet host drain {host}"
	runsJob          = "host {host} runs a job: wait for its end, see duet job list"
	lowMemory        = "host {host} is short of memory ({}): "
	notConfirmed     = "host {host} has a change of its settings that isn't confirmed"
)

// Rules that several actions share.
var (
	onlyCopy       = refuse(OnlyCopy, api.ReasonOnlyCopy, "")
	silent         = refuse(Silent, api.ReasonUnavailable, "not yet: whether {} runs here isn't known").forNow()
	updating       = refuse(Updating, api.ReasonBusy, "")
	applying       = refuse(SettingsApply, api.ReasonBusy, "the host is applying new settings: try again in a moment")
	settingsTrial  = refuse(SettingsTrial, api.ReasonBusy, "the last change of network or storage waits for its confirmation: confirm or undo it first")
	updateTrial    = refuse(UpdateTrial, api.ReasonBusy, "an update of this host is on trial: try again when that is over")
	moving         = refuse(Move, api.ReasonBusy, "the volume is being moved: see duet job list")
	outdated       = refuse(VolumeOutdated, api.ReasonVolumeOutdated, "")
	stopping       = refuse(Stopping, api.ReasonUnavailable, "the host restarts or shuts down").forNow()
	changingMirror = refuse(MirrorChange, api.ReasonBusy, "another change of the mirror is under way")
	drainedHere    = refuse(Drained, pair.ReasonHostDrained,
		"VM {subject} can't start here: host {host} is drained; end that first: duet host undrain {host}")
	unfitPartner = refuse(PartnerUnfit, api.ReasonPartnerUnfit,
		"host {host} isn't drained, as VM {live} would move to host {partner}, which is unfit: {}; "+
			"fix that, shut the VM down, or use duet host drain {host} --force").and(Live).except(Drained)

	// longWork is what every stop of a host or its daemon waits for.
	longWork = []rule{
		wait(Move, api.ReasonBusy, "the volume is being moved"),
		wait(Job, api.ReasonBusy, ""),
		wait(PartnerJob, api.ReasonBusy, "host {partner} copies VM {}"),
		wait(Installing, api.ReasonBusy, "the system is being put on disk {}"),
	}
	shutdown = []rule{
		refuse(NoPowerOff, api.ReasonNoPowerOff, "hvd runs on a computer that isn't a Duet host, and doesn't power it off").evenByForce(),
		allow(ShuttingDown),
		refuse(DiskWork, api.ReasonBusy, "{}"+orForce),
		refuse(Job, api.ReasonBusy, "{}"+orForce),
		refuse(Updating, api.ReasonBusy, "host {host} is being updated or restarted"+orForce),
		refuse(Installing, api.ReasonBusy, "the system of host {host} is being put on disk {}"+orForce),
		refuse(InMemory, api.ReasonHostInMemory,
			"host {host} runs from memory, and would forget its name, key and partner: put its system on a disk first, or force the shutdown").except(Installed),
	}
	// The only copy comes first, because the updater remembers that answer if the daemon dies. A
	// reboot would forget a shutdown, and the host would stay on.
	leaveHost = slices.Concat([]rule{wait(OnlyCopy, api.ReasonOnlyCopy, "")}, longWork, []rule{
		wait(ShuttingDown, pair.ReasonShuttingDown, "host {host} is shutting down"),
	})
	restartDaemon = []rule{refuse(Occupied, api.ReasonHostInUse, "VM {} is on this host"), onlyCopy}
	newSystemDisk = []rule{
		refuse(Installing, api.ReasonRestartFirst, "this host's system moves to disk {}, and starts from there next: restart the host first"),
		refuse(Installed, api.ReasonRestartFirst, "this host's system moves to disk {}, and starts from there next: restart the host first"),
	}
	changeDrain = []rule{
		refuse(StartDelayed, api.ReasonBusy, "host {host} waits to see whether its UPS cuts the power: try again in some minutes").evenByForce(),
		refuse(ShuttingDown, pair.ReasonShuttingDown, "host {host} is shutting down").evenByForce(),
		refuse(Parked, pair.ReasonShuttingDown, "host {host} is shutting down").evenByForce(),
	}
	planMove = []rule{
		moving,
		refuse(MirrorConflict, api.ReasonBusy, `the mirror's state is "conflict": see duet volume`),
		refuse(MirrorDegraded, api.ReasonBusy, `the mirror's state is "degraded": see duet volume`).except(OnMirror),
	}
	joinMove = []rule{
		refuse(Job, api.ReasonDisksBusy, runsJob),
		refuse(Backup, api.ReasonDisksBusy, runsJob),
		outdated,
		refuse(SettingsTrial, api.ReasonBusy, notConfirmed),
		refuse(SettingsApply, api.ReasonBusy, notConfirmed),
		stopping,
	}
	// The release before an update on trial couldn't read the settings of a mirror.
	newMirror = []rule{
		refuse(PartnerDown, api.ReasonPartnerDown, "a mirror needs both hosts, and host {partner} doesn't answer"),
		refuse(UpdateTrial, api.ReasonOlderPartner, "a mirror"+needsBothUpdated),
		refuse(PartnerBefore030, api.ReasonOlderPartner, "a mirror"+needsBothUpdated),
		settingsTrial,
	}
	keepProcess = []rule{
		moving,
		refuse(VolumeCopy, api.ReasonVolumeCopy, "").forNow(),
		refuse(VMOutdated, api.ReasonVolumeOutdated, ""),
	}
)

// noRefuge refuses while the partner can't take VMs. The cause takes the place of %s in text.
func noRefuge(text string, and ...Condition) []rule {
	as := func(c Condition, cause string) rule {
		return refuse(c, api.ReasonEndsVMs, fmt.Sprintf(text, cause)).and(and...)
	}
	return []rule{
		as(NoPartner, "there is no other host"),
		as(PartnerDown, "host {partner} isn't there ({})"),
		as(PartnerDrained, "host {partner} is drained, too"),
	}
}
