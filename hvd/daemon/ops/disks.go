package ops

import (
	"io"
	"net/http"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/daemon/internal/admit"
	"github.com/duet-ft/duet/hvd/diskimage"
)

// Disks.
var (
	ListDisks = declare[func(ctx) ([]api.Disk, error)]("disks", Op{
		ID: "listDisks", Route: "GET /v1/disks", Role: viewer, Text: "all disks, with a job's progress in `doing` and `percent`",
	})
	AddDisk = declare[func(_ ctx, vm, disk string, _ api.DiskSize) (api.Disk, error)]("disks", Op{
		ID: "addDisk", Route: "POST /v1/vms/{name}/disks/{disk}", Role: operator, Job: api.JobZero, Action: admit.ChangeVolume,
		Audit: "add disk {disk} to VM {name}", Lenient: true, Text: "`{\"size_bytes\": 107374182400}` adds a disk",
	})
	DeleteDisk = declare[func(_ ctx, vm, disk string) error]("disks", Op{
		ID: "deleteDisk", Route: "DELETE /v1/vms/{name}/disks/{disk}", Role: operator, Audit: "delete disk {disk} of VM {name}",
		Action: admit.ChangeVolume,
		Text:   "deletes it",
	})
	GrowDisk = declare[func(_ ctx, vm, disk string, _ api.DiskSize) (api.Disk, error)]("disks", Op{
		ID: "growDisk", Route: "POST /v1/vms/{name}/disks/{disk}/grow", Role: operator, Action: admit.StartJob,
		Audit: "grow disk {disk} of VM {name}", Lenient: true, Job: api.JobGrow, Text: "grows it to `size_bytes`",
	})
	PlanSpool = declare[func(ctx, api.SpoolPlan) (api.Job, error)]("disks", Op{
		ID: "planSpool", Route: "POST /v1/volume/spool", Role: operator, Job: api.JobSpool, Action: admit.PlanSpool,
		Audit: "plan the backup spool", Text: "gives the [backup spool](backup-spool.md) a size in `bytes`",
	})
	CopyDisk = declare[func(_ ctx, vm, disk string, to api.DiskName) (api.Disk, error)]("disks", Op{
		ID: "copyDisk", Route: "POST /v1/vms/{name}/disks/{disk}/copy", Role: operator, Job: api.JobCopy, Action: admit.StartJob,
		Audit: "copy disk {disk} of VM {name}", Lenient: true, Text: "`{\"vm\": \"db2\", \"disk\": \"root\"}` clones it there",
	})
	CheckImage = declare[func(_ ctx, vm, disk string, _ diskimage.Sample) (api.ImageCheck, error)]("disks", Op{
		ID: "checkImage", Route: "POST /v1/vms/{name}/disks/{disk}/check", Role: operator, Action: admit.Always,
		Audit: Unrecorded, Query: "size", In: Binary,
		Text: "checks whether an import would accept an image, given the image's first 65,536 and last 512 bytes",
	})
	ImportDisk = declare[Importer]("disks", Op{
		ID: "importDisk", Route: "PUT /v1/vms/{name}/disks/{disk}/content", Role: operator, Job: api.JobImport,
		Action: admit.StartJob, AsksItself: true,
		Audit: "import an image onto disk {disk} of VM {name}", Query: "as-is sector_bytes", In: Binary, Out: api.Disk{},
		Text: "imports a raw image; add `?sector_bytes=4096` if it has 4096-byte sectors. If a change of the VM's " +
			"definition fixes a finding, the finding has that patch in `mend`",
	})
	ExportDisk = declare[func(_ ctx, vm, disk, copyOf string, size func(int64), _ io.Writer) error]("disks", Op{
		ID: "exportDisk", Route: "GET /v1/vms/{name}/disks/{disk}/content", Role: operator, Job: api.JobExport,
		Action: admit.StartJob, AsksItself: true,
		Audit: "export disk {disk} of VM {name}", Query: "copy", Out: Binary,
		Text: "exports it; with `?copy=b`, from host b's disk of the mirror",
	})
	GetDiskSums = declare[func(_ ctx, vm, disk string, from int64) (api.DiskSums, error)]("disks", Op{
		ID: "getDiskSums", Route: "GET /v1/vms/{name}/disks/{disk}/sums", Role: operator, Action: admit.StartJob,
		Audit: Unrecorded, Query: "from", Limit: changeLimit,
		Text: "checksums of pieces of the disk, starting at an offset that is a multiple of 512. They show how far an " +
			"interrupted import got",
	})
	ResumeImport = declare[func(_ ctx, vm, disk string, from int64, rest io.Reader) (api.Disk, error)]("disks", Op{
		ID: "resumeImport", Route: "PUT /v1/vms/{name}/disks/{disk}/rest", Role: operator, Job: api.JobImport,
		Action: admit.StartJob,
		Audit:  "import an image onto disk {disk} of VM {name}", Query: "from", In: Binary,
		Text: "resumes the import of a `partial` disk; the body is the image from the given offset on",
	})
	InsertCD = declare[func(_ ctx, vm string, image io.Reader, size int64) (api.Disk, error)]("disks", Op{
		ID: "insertCD", Route: "PUT /v1/vms/{name}/cd", Role: operator, Job: api.JobImport, Action: admit.StartJob,
		Audit: "insert a CD into VM {name}", In: Binary, Text: "gives a running VM this ISO",
	})
	EjectCD = declare[func(_ ctx, vm string) error]("disks", Op{
		ID: "ejectCD", Route: "DELETE /v1/vms/{name}/cd", Role: operator, Job: api.JobImport, Action: admit.StartJob,
		Audit: "eject the CD of VM {name}", Text: "ejects and deletes it",
	})
	OpenImport = declare[http.HandlerFunc]("disks", Op{
		ID: "openImport", Route: "GET /v1/import", Role: operator, Audit: "import an image", Upgrade: "websocket", Job: api.JobImport,
		Action: admit.StartJob, AsksItself: true,
		Text: "the web UI's WebSocket for importing an OVA, a disk image or an ISO. Its messages are the OpenAPI schemas " +
			"`ImportRequest` and `ImportStep`",
	})
	InspectESXi = declare[func(ctx, api.ESXiSource) (api.ImportFound, error)]("disks", Op{
		ID: "inspectESXi", Route: "POST /v1/import/esxi/inspect", Role: operator, Audit: "inspect a VM on ESXi",
		Action: admit.Always,
		Text:   "describes a VM [on ESXi](guests.md#import-from-esxi)",
	})
	PlanESXi = declare[func(ctx, api.ESXiImport) (api.ImportFound, error)]("disks", Op{
		ID: "planESXi", Route: "POST /v1/import/esxi/plan", Role: operator, Audit: "inspect a VM on ESXi",
		Action: admit.Always,
		Text:   "reports what an import with these options would do, and whether the guest would boot",
	})
	ImportESXi = declare[func(ctx, api.ESXiImport) (api.Job, error)]("disks", Op{
		ID: "importESXi", Route: "POST /v1/import/esxi", Role: operator, Audit: "import a VM from ESXi", Job: api.JobImport,
		Action: admit.StartJob,
		Text:   "imports it, or resumes that",
	})
)
