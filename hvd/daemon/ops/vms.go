package ops

import (
	"encoding/json"
	"net"
	"net/http"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/daemon/internal/admit"
	"github.com/duet-ft/duet/hvd/volume"
)

// VMs.
var (
	ListVMs = declare[func(ctx) ([]api.VM, error)]("vms", Op{
		ID: "listVMs", Route: "GET /v1/vms", Role: viewer,
		Text: "all VMs, or one, with the state of the replica on this host. For the pair's view use `GET /v1/status`",
	})
	GetVM = declare[func(_ ctx, vm string) (api.VM, error)]("vms", Op{
		ID: "getVM", Route: "GET /v1/vms/{name}", Role: viewer,
		Text: "all VMs, or one, with the state of the replica on this host. For the pair's view use `GET /v1/status`",
	})
	CreateVM = declare[func(ctx, []byte) (api.VM, error)]("vms", Op{
		ID: "createVM", Route: "POST /v1/vms", Role: operator, Audit: "create a VM", In: volume.Definition{},
		Action: admit.ChangeVolume,
		Text:   "creates a VM from a [definition](vm-settings.md)",
	})
	GetDefinition = declare[func(_ ctx, vm string) (json.RawMessage, error)]("vms", Op{
		ID: "getDefinition", Route: "GET /v1/vms/{name}/definition", Role: operator,
		Audit: Unrecorded, Out: volume.Definition{}, Text: "its definition",
	})
	ChangeDefinition = declare[func(_ ctx, vm string, patch []byte) (json.RawMessage, error)]("vms", Op{
		ID: "changeDefinition", Route: "PATCH /v1/vms/{name}/definition", Role: operator, Action: admit.ChangeVolume,
		Audit: "change the definition of VM {name}", In: MergePatch{volume.Definition{}}, Out: volume.Definition{},
		Text: "applies a JSON merge patch such as `{\"memory_mib\": 4096}`, and returns the new definition",
	})
	RenameVM = declare[func(_ ctx, vm string, to api.Rename) (api.VM, error)]("vms", Op{
		ID: "renameVM", Route: "POST /v1/vms/{name}/rename", Role: operator, Audit: "rename VM {name}", Lenient: true,
		Action: admit.ChangeVolume,
		Text: "`{\"name\": \"web\"}` renames a stopped VM. Disks, addresses and UUID stay the same, and other VMs' " +
			"`start.after` is updated. cloud-init gets the new host name unless `cloud_init` has one",
	})
	DeleteVM = declare[func(_ ctx, vm string) error]("vms", Op{
		ID: "deleteVM", Route: "DELETE /v1/vms/{name}", Role: operator, Audit: "delete VM {name}", Action: admit.ChangeVolume,
		Text: "deletes a stopped VM, its disks and snapshots",
	})
	_ = action("vms", Op{
		ID: "startVM", Route: "POST /v1/vms/{name}/start", Role: operator, Audit: "start VM {name}", Runs: AtVM, Partner: true,
		Action: admit.StartVM, AsksItself: true,
		Text: "powers it on, ignoring the start order",
	})
	_ = action("vms", Op{
		ID: "shutDownVM", Route: "POST /v1/vms/{name}/shutdown", Role: operator, Action: admit.Always,
		Audit: "shutdown VM {name}", Runs: AtVM, Partner: true,
		Text: "presses its ACPI power button. It is off when its `condition` is `off`",
	})
	_ = action("vms", Op{
		ID: "stopVM", Route: "POST /v1/vms/{name}/stop", Role: operator, Audit: "stop VM {name}", Runs: AtVM, Partner: true,
		Action: admit.Always,
		Text:   "powers it off at once",
	})
	_ = action("vms", Op{
		ID: "switchOverVM", Route: "POST /v1/vms/{name}/switchover", Role: operator, Action: admit.SwitchOver, AsksItself: true,
		Audit: "switchover VM {name}", Partner: true,
		Text: "migrates it from this host to the partner: primary and secondary swap roles",
	})
	RebootVM = declare[func(_ ctx, vm string) (api.Job, error)]("vms", Op{
		ID: "rebootVM", Route: "POST /v1/vms/{name}/reboot", Role: operator, Audit: "reboot VM {name}", Job: "reboot",
		Action: admit.StartJob,
		Text:   "has Duet's guest agent reboot it. Without one, the VM is shut down and started",
	})
	ProtectVM = declare[func(_ ctx, vm string) (api.VM, error)]("vms", Op{
		ID: "protectVM", Route: "POST /v1/vms/{name}/protect", Role: operator, Audit: "protect VM {name}",
		Action: admit.ChangeVolume,
		Text:   "gives it a secondary on the other host",
	})
	UnprotectVM = declare[func(_ ctx, vm string) (api.VM, error)]("vms", Op{
		ID: "unprotectVM", Route: "POST /v1/vms/{name}/unprotect", Role: operator, Audit: "unprotect VM {name}",
		Action: admit.ChangeVolume,
		Text:   "runs it without a secondary",
	})
	_ = action("vms", Op{
		ID: "testFailover", Route: "POST /v1/vms/{name}/test-failover", Role: operator, Action: admit.SwitchOver, AsksItself: true,
		Audit: "test-failover VM {name}", Partner: true, Text: "kills the primary on this host, so that the secondary takes over",
	})
	_ = action("vms", Op{
		ID: "forceStartVM", Route: "POST /v1/vms/{name}/force-start", Role: operator, Audit: "force-start VM {name}",
		Action: admit.StartVMHere, AsksItself: true,
		Text: "fences the other host, which must be off, and boots its VM here",
	})
	OrderPartner = declare[func(_ ctx, vm, action string) error]("vms", Op{
		ID: "orderPartner", Route: "POST /v1/partner/vms/{name}/{action}", Role: operator, Audit: "{action} VM {name}",
		Action: admit.Always,
		Text:   "has the partner `shutdown`, `stop`, `switchover` or `test-failover` a VM that runs there",
	})
	OpenConsole = declare[Consoles]("vms", Op{
		ID: "openConsole", Route: "GET /v1/vms/{name}/console", Role: operator,
		Audit: "open the console of VM {name}", Out: Media("text/plain"), Upgrade: "console websocket", Runs: AtVM,
		Text: "its last console output. With `Upgrade: console` or `Upgrade: websocket`, a two-way stream, whose format is " +
			"described in [hvd/api/console](../../hvd/api/console/frame.go)",
	})
	OpenScreen = declare[func(_ ctx, vm string) (net.Conn, error)]("vms", Op{
		ID: "openScreen", Route: "GET /v1/vms/{name}/screen", Role: operator,
		Audit: "open the screen of VM {name}", Upgrade: "rfb websocket", Runs: AtVM,
		Text: "with `Upgrade: rfb` or `Upgrade: websocket`, its [screen](screen.md) as RFB 3.8 without authentication. A VM " +
			"that has none answers `no-screen`",
	})
	OpenVsock = declare[func(_ ctx, vm string, port uint32) (net.Conn, error)]("vms", Op{
		ID: "openVsock", Route: "GET /v1/vms/{name}/vsock/{port}", Role: operator,
		Audit: "connect to vsock port {port} of VM {name}", Upgrade: "vsock", Runs: AtVM,
		Text: "with `Upgrade: vsock`, a stream to that port of the guest. Give reads a timeout: a kexec in the guest doesn't close it",
	})
	RecordVM = declare[func(_ ctx, vm, path string) (*http.Response, error)]("vms", Op{
		ID: "recordVM", Route: "GET /v1/vms/{name}/recording", Role: operator,
		Audit: "record VM {name}", Query: "for", Out: Binary, Runs: AtVM,
		Text: "its memory and its log from now on, for `hvd replay`",
	})
)
