package ops

import (
	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/backup/stream"
	"github.com/duet-ft/duet/hvd/daemon/internal/admit"
)

// VM backups and snapshots.
var (
	ListJobs = declare[func(ctx) []api.Job]("backups", Op{
		ID: "listJobs", Route: "GET /v1/jobs", Role: viewer,
		Text: "running and recent jobs of both hosts, with progress and time left",
	})
	CancelJob = declare[func(_ ctx, id string) (api.Job, error)]("backups", Op{
		ID: "cancelJob", Route: "DELETE /v1/jobs/{id}", Role: operator, Audit: "cancel job {id}", Action: admit.Always,
		Text: "cancels one",
	})
	ListVMBackups = declare[func(_ ctx, vm string) (api.VMBackups, error)]("backups", Op{
		ID: "listVMBackups", Route: "GET /v1/backups", Role: viewer, Query: "vm", Limit: changeLimit,
		Text: "the backups at the pair's destination",
	})
	BackUpVM = declare[func(_ ctx, vm string, _ api.BackupRequest) (api.Job, error)]("backups", Op{
		ID: "backUpVM", Route: "POST /v1/vms/{name}/backups", Role: operator, Audit: "back up VM {name}", Job: api.JobBackup,
		Action: admit.StartJob,
		Text:   "backs the VM up there",
	})
	VerifyBackups = declare[func(ctx, api.VerifyRequest) (api.Job, error)]("backups", Op{
		ID: "verifyBackups", Route: "POST /v1/backups/verify", Role: operator, Audit: "verify backups", Job: api.JobVerify,
		Action: admit.StartJob,
		Text:   "checks backups against their checksums",
	})
	DeleteBackups = declare[func(ctx, api.DeleteBackupsRequest) (api.Job, error)]("backups", Op{
		ID: "deleteBackups", Route: "POST /v1/backups/delete", Role: operator, Audit: "delete backups", Job: api.JobDeleteBackups,
		Action: admit.StartJob,
		Text:   "deletes a backup, or all of a VM",
	})
	RestoreVM = declare[func(ctx, api.RestoreRequest) (api.Job, error)]("backups", Op{
		ID: "restoreVM", Route: "POST /v1/backups/restore", Role: operator, Action: admit.StartJob,
		Audit: "restore a VM from a backup", Job: api.JobRestore, Text: "`{\"vm\": \"db\", \"name\": \"db2\"}` restores one",
	})
	ReadVM = declare[func(_ ctx, vm, mark string, rate int, skipUnreadable, allDisks bool, send func(ctx, stream.Source) error) error]("backups", Op{
		ID: "readVM", Route: "GET /v1/vms/{name}/stream", Role: operator, Action: admit.StartJob, AsksItself: true,
		Audit: "download a backup of VM {name}", Query: "mark rate skip_unreadable all_disks", Out: Binary, Runs: AtVM, Job: api.JobBackup,
		Text: "the VM as it is now, for a backup on the caller's computer. The format is described in " +
			"[hvd/backup/stream](../../hvd/backup/stream/stream.go)",
	})
	WriteVM = declare[func(_ ctx, vm string, replace bool, _ stream.Source) (api.Job, error)]("backups", Op{
		ID: "writeVM", Route: "PUT /v1/vms/{name}/stream", Role: operator, Action: admit.StartJob,
		Audit: "restore VM {name} from an upload", Query: "replace", In: Binary, Job: api.JobRestore,
		Text: "restores a VM from such a stream, and answers when that is done",
	})
	ListSnapshots = declare[func(_ ctx, vm string) ([]api.Snapshot, error)]("backups", Op{
		ID: "listSnapshots", Route: "GET /v1/vms/{name}/snapshots", Role: viewer, Text: "its snapshots",
	})
	TakeSnapshot = declare[func(_ ctx, vm string, _ api.SnapshotRequest) (api.Job, error)]("backups", Op{
		ID: "takeSnapshot", Route: "POST /v1/vms/{name}/snapshots", Role: operator, Action: admit.StartJob,
		Audit: "take a snapshot of VM {name}", Job: api.JobSnapshot, Text: "takes one",
	})
	DeleteSnapshot = declare[func(_ ctx, vm, snapshot string) error]("backups", Op{
		ID: "deleteSnapshot", Route: "DELETE /v1/vms/{name}/snapshots/{snapshot}", Role: operator, Action: admit.ChangeVolume,
		Audit: "delete snapshot {snapshot} of VM {name}", Text: "deletes it",
	})
	RollBack = declare[func(_ ctx, vm, snapshot string) (api.Job, error)]("backups", Op{
		ID: "rollBack", Route: "POST /v1/vms/{name}/snapshots/{snapshot}/rollback", Role: operator, Action: admit.StartJob,
		Audit: "roll VM {name} back to snapshot {snapshot}", Job: api.JobRollback, Text: "returns the stopped VM to it",
	})
	CloneVM = declare[func(_ ctx, vm string, _ api.CloneRequest) (api.Job, error)]("backups", Op{
		ID: "cloneVM", Route: "POST /v1/vms/{name}/clone", Role: operator, Audit: "clone VM {name}", Job: api.JobClone,
		Action: admit.StartJob,
		Text:   "`{\"name\": \"db2\"}` copies the VM, or one of its snapshots, to a new VM",
	})
	PreviewCopy = declare[func(ctx, api.PreviewRequest) (api.Preview, error)]("backups", Op{
		ID: "previewCopy", Route: "POST /v1/copies/preview", Role: operator, Audit: Unrecorded, Action: admit.Always,
		Text: "what a clone, a rollback or a restore would lose or duplicate",
	})
)
