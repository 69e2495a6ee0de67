package ops

import (
	"encoding/json"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/daemon/internal/admit"
	"github.com/duet-ft/duet/hvd/volume"
)

// Changes for a VM's next start.
var (
	GetNextDefinition = declare[func(_ ctx, vm string) (json.RawMessage, error)]("vms", Op{
		ID: "getNextDefinition", Route: "GET /v1/vms/{name}/pending", Role: operator, Audit: Unrecorded, Out: volume.Definition{},
		Text: "its definition with the [pending changes](pending.md)",
	})
	StageChange = declare[func(_ ctx, vm string, patch []byte) (json.RawMessage, error)]("vms", Op{
		ID: "stageChange", Route: "PATCH /v1/vms/{name}/pending", Role: operator, Action: admit.ChangeVolume,
		Audit: "change VM {name} for its next start", In: MergePatch{volume.Definition{}}, Out: volume.Definition{},
		Text: "applies a JSON merge patch to that definition, and returns it",
	})
	WithdrawChanges = declare[func(_ ctx, vm, fields string) error]("vms", Op{
		ID: "withdrawChanges", Route: "DELETE /v1/vms/{name}/pending", Role: operator, Action: admit.ChangeVolume,
		Audit: "withdraw pending changes of VM {name}", Query: "fields", Text: "withdraws pending changes",
	})
	StageDisk = declare[func(_ ctx, vm, disk string, _ api.NewDisk) (api.Job, error)]("vms", Op{
		ID: "stageDisk", Route: "POST /v1/vms/{name}/pending/disks/{disk}", Role: operator, Action: admit.StartJob,
		Audit: "add disk {disk} to VM {name} for its next start", Job: api.JobAddDisk,
		Text: "reserves and zeroes a disk, which it gets at its next start",
	})
	StageDeletion = declare[func(_ ctx, vm, disk string) error]("vms", Op{
		ID: "stageDeletion", Route: "DELETE /v1/vms/{name}/pending/disks/{disk}", Role: operator, Action: admit.ChangeVolume,
		Audit: "delete disk {disk} of VM {name} at its next start", Text: "has a disk deleted at its next start",
	})
	ApplyChanges = declare[func(_ ctx, vm string) (api.Job, error)]("vms", Op{
		ID: "applyChanges", Route: "POST /v1/vms/{name}/pending/apply", Role: operator, Action: admit.StartJob,
		Audit: "apply the pending changes of VM {name}", Job: api.JobApply,
		Text: "shuts the guest down, applies its pending changes and starts it",
	})
)
