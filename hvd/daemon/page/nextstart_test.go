package page_test

import (
	"context"
	"encoding/json"
	"testing"
	"time"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/daemon/internal/monitor/status"
	"github.com/duet-ft/duet/hvd/daemon/ops"
	"github.com/duet-ft/duet/hvd/daemon/server"
	"github.com/duet-ft/duet/image/tier"
)

// withPending adds the operations on pending changes, and gives each VM notes.
func (c *clinic) withPending(cfg *server.Config) {
	job := func(kind, vm string) (api.Job, error) {
		return api.Job{ID: kind, Kind: kind, VM: vm, Host: "anna", State: api.JobRunning, Started: time.Now()}, nil
	}
	definition := func(mib string) func(context.Context, string) (json.RawMessage, error) {
		return func(context.Context, string) (json.RawMessage, error) {
			return json.RawMessage(`{"memory_mib": ` + mib + `, "notes": "<b>Call</b>\nAnna", "cloud_init": {}}`), nil
		}
	}
	ops.GetDefinition.Register(cfg.Operations, definition("8192"))
	ops.GetNextDefinition.Register(cfg.Operations, definition("16384"))
	ops.StageChange.Register(cfg.Operations, func(_ context.Context, vm string, patch []byte) (json.RawMessage, error) {
		c.note("stage %s %s", vm, patch)
		return patch, nil
	})
	ops.StageDisk.Register(cfg.Operations, func(_ context.Context, vm, disk string, _ api.NewDisk) (api.Job, error) {
		c.note("stage disk %s of %s", disk, vm)
		return job(api.JobAddDisk, vm)
	})
	ops.StageDeletion.Register(cfg.Operations, func(_ context.Context, vm, disk string) error {
		c.note("stage the deletion of %s of %s", disk, vm)
		return nil
	})
	ops.ApplyChanges.Register(cfg.Operations, func(_ context.Context, vm string) (api.Job, error) {
		c.note("apply %s", vm)
		return job(api.JobApply, vm)
	})
}

func TestRunningVMChangesAtItsNextStart(t *testing.T) {
	tier.In(t, "slow")
	c := newClinic()
	c.change(func(f *status.Facts) { f.VMs[0].HasNotes, f.VMs[0].Locked = true, true })
	withdrawn := make(chan string, 1)
	addr, cert, _ := serve(t, c, c.withPending, func(cfg *server.Config) {
		ops.WithdrawChanges.Register(cfg.Operations, func(_ context.Context, _, fields string) error {
			withdrawn <- fields
			return nil
		})
	})
	b := start(t, c, addr, cert)
	b.logIn()
	b.open("#/vms/patients")
	b.see("#vm-notes", "<b>Call</b>\nAnna")
	b.see("#vm-summary", "against deletion")
	b.press("#views", "Edit settings")
	b.write("dialog [name=memory]", "16G")
	b.holds("no input is locked", `!document.querySelector("dialog :is(input, select, textarea):disabled")`)
	b.press("dialog", "cloud-init")
	b.write("dialog [name=address]", "192.0.2.20/24")
	b.write("dialog [name=gateway]", "192.0.2.1")
	b.write("dialog textarea[name=notes]", "new")
	b.press("dialog", "Save")
	b.closed()
	b.tells(`stage patients {"memory_mib":16384,"cloud_init":{"hostname":null,"ssh_keys":null,"user_data":null,"network":null,` +
		`"address":"192.0.2.20/24","gateway":"192.0.2.1","dns":null},"notes":"new"}`)
	b.press("#vm-disks", "Add disk")
	b.write("dialog [name=name]", "logs")
	b.press("dialog", "Add disk")
	b.closed()
	b.tells("stage disk logs of patients")

	c.change(func(f *status.Facts) {
		f.VMs[0].Pending = &[]api.PendingChange{{Field: "memory_mib", Line: "memory from 8G to 16G"}, {Field: "disks.old", Line: "disk old is deleted", Deletes: true}}
	})
	b.see("#vm-pending", "memory from 8G to 16G")
	b.picture("pending")
	b.press("#vm-disks", "Delete")
	b.tick()
	b.press("dialog", "Delete")
	b.closed()
	b.tells("stage the deletion of root of patients")
	b.press("#views", "Edit settings")
	b.write("dialog [name=memory]", "8G")
	b.press("dialog", "Save")
	b.closed()
	b.tells(`stage patients {"memory_mib":8192}`)
	b.press("#vm-pending", "Restart and apply")
	b.see("dialog", "disk old is deleted")
	b.tick()
	b.press("dialog", "Apply")
	b.closed()
	b.tells("apply patients")
	b.press("#vm-pending", "Withdraw")
	if fields := <-withdrawn; fields != "memory_mib" {
		t.Errorf("%q is withdrawn", fields)
	}
	b.clean()
}
