package ops

import (
	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/daemon/internal/admit"
)

// The volume that is mirrored on the hosts' own disks.
var (
	ListLocalDisks = declare[func(ctx) ([]api.LocalDisk, error)]("hosts", Op{
		ID: "listLocalDisks", Route: "GET /v1/volume/disks", Role: operator, Audit: Unrecorded, Limit: changeLimit,
		Text: "both hosts' local disks",
	})
	CreateMirror = declare[func(ctx, api.MirrorSetup) (api.Mirror, error)]("hosts", Op{
		ID: "createMirror", Route: "POST /v1/volume/mirror", Role: operator, Audit: "create a mirror",
		Action: admit.CreateMirror, AsksItself: true,
		Text: "mirrors a disk of each host. It becomes the volume if the pair has none",
	})
	AdoptMirror = declare[func(ctx, api.MirrorAdoption) (api.Mirror, error)]("hosts", Op{
		ID: "adoptMirror", Route: "POST /v1/volume/mirror/adopt", Role: operator, Audit: "adopt a mirror",
		Action: admit.AdoptMirror, AsksItself: true,
		Text: "uses the disks of an earlier mirror with their data",
	})
	GrowMirror = declare[func(ctx, api.MirrorGrowth) (api.Mirror, error)]("hosts", Op{
		ID: "growMirror", Route: "POST /v1/volume/mirror/grow", Role: operator, Audit: "grow the mirror",
		Action: admit.ChangeMirror, AsksItself: true,
		Text: "grows the mirror to `bytes`; `{}` takes all room",
	})
	KeepCopy = declare[func(ctx, api.MirrorKeep) (api.Mirror, error)]("hosts", Op{
		ID: "keepCopy", Route: "POST /v1/volume/mirror/keep", Role: operator, Audit: "choose a copy of the mirror",
		Action: admit.ChangeMirror, AsksItself: true,
		Text: "keeps the copy that `host` has of a scrub's mismatches",
	})
	SetWitness = declare[func(ctx, api.MirrorWitnessChange) (api.Mirror, error)]("hosts", Op{
		ID: "setWitness", Route: "POST /v1/volume/mirror/witness", Role: operator, Audit: "change the mirror's witness",
		Action: admit.ChangeMirror, AsksItself: true,
		Text: "sets the mirror's witness; `{}` removes it",
	})
	ReplaceMirrorDisk = declare[func(_ ctx, host string, _ api.MirrorChoice) (api.Mirror, error)]("hosts", Op{
		ID: "replaceMirrorDisk", Route: "POST /v1/volume/mirror/disk", Role: operator,
		Action: admit.ReplaceMirrorDisk, AsksItself: true,
		Audit: "replace a disk of the mirror", Query: "host", Runs: AtNamedHost,
		Text: "replaces a host's disk, and starts a resync",
	})
	ForceMirror = declare[func(ctx, api.MirrorForce) (api.Mirror, error)]("hosts", Op{
		ID: "forceMirror", Route: "POST /v1/volume/mirror/force", Role: operator, Audit: "force the mirror to start",
		Action: admit.ChangeMirror, AsksItself: true,
		Text: "`{\"off\": \"b\"}` serves from this host's disk without a vote. Host b must be off",
	})
	PlanForce = declare[func(ctx, api.MirrorForce) (api.ForcePlan, error)]("hosts", Op{
		ID: "planForce", Route: "POST /v1/volume/mirror/force/plan", Role: operator, Audit: "plan a forced start",
		Action: admit.ChangeMirror, AsksItself: true,
		Text: "reports what a forced start would lose, and changes nothing",
	})
	AcceptVolume = declare[func(ctx) (api.Accepted, error)]("hosts", Op{
		ID: "acceptVolume", Route: "POST /v1/volume/accept", Role: operator, Audit: "accept the volume's older state",
		Action: admit.Always,
		Text:   "gives up what an outdated volume lacks, so that VMs can start",
	})
	ScrubMirror = declare[func(ctx) (api.Mirror, error)]("hosts", Op{
		ID: "scrubMirror", Route: "POST /v1/volume/mirror/scrub", Role: operator, Audit: "scrub the mirror",
		Action: admit.ChangeMirror, AsksItself: true,
		Text: "starts a comparison of both disks",
	})
	ZeroUnreadable = declare[func(_ ctx, host string) (api.Mirror, error)]("hosts", Op{
		ID: "zeroUnreadable", Route: "POST /v1/volume/mirror/zero", Role: operator, Action: admit.ChangeMirror, AsksItself: true,
		Audit: "zero unreadable sectors", Query: "host", Runs: AtNamedHost,
		Text: "zeroes the leader's unreadable sectors that hold up a resync",
	})
	UseOlderCopy = declare[func(_ ctx, host string) (api.Mirror, error)]("hosts", Op{
		ID: "useOlderCopy", Route: "POST /v1/volume/mirror/older", Role: operator, Action: admit.ChangeMirror, AsksItself: true,
		Audit: "use an older copy of unreadable sectors", Query: "host", Runs: AtNamedHost,
		Text: "fills those sectors from their `older_copy` instead",
	})
	LeaveMirror = declare[func(ctx) error]("hosts", Op{
		ID: "leaveMirror", Route: "POST /v1/volume/mirror/leave", Role: operator, Audit: "hand the mirror over",
		Action: admit.LeaveMirror, AsksItself: true,
		Text: "hands the volume over for two minutes, as restarts do",
	})
	MoveVolume = declare[func(ctx, api.VolumeMove) (api.Job, error)]("hosts", Op{
		ID: "moveVolume", Route: "POST /v1/volume/move", Role: operator, Audit: "move the volume", Job: api.JobMove,
		Action: admit.MoveVolume, AsksItself: true,
		Text: "moves the volume to the mirror, or `to` a LUN. All VMs must be off",
	})
)
