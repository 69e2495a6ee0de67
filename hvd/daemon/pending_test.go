package daemon

import (
	"encoding/json"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/duet-ft/duet/ftlink/pair"
	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/daemon/internal/partner/link"
	"github.com/duet-ft/duet/hvd/volume"
)

func TestOnlyAUsersStartAppliesPendingChanges(t *testing.T) {
	h, ctx := single(t, "a"), deadline(t)
	v, _ := h.used(t)
	succeeds(t, os.MkdirAll(h.opt.RunDir, 0o700))
	d := h.startInstance(t)
	c := h.client(t, "s3cret")
	h.ready(t, c, "db", "root")
	done := h.ended(t, c, api.JobDone)
	stage := func() {
		succeeds(t, errOf(c.Stage(ctx, "db", []byte(`{"memory_mib": 700, "cloud_init": {"user_data": "#cloud-config\npassword: hunter2"}}`))))
		done(c.StageDisk(ctx, "db", "data", api.NewDisk{SizeBytes: 1 << 20}))
	}
	stage()
	refusedAs(t, "too much memory", errOf(c.Stage(ctx, "db", []byte(`{"memory_mib": 785}`))), api.ReasonNoMemory)
	refusedAs(t, "reserved memory", errOf(c.Create(ctx, definition("web", 128))), api.ReasonNoMemory)
	s, err := c.Status(ctx)
	text, _ := json.Marshal(s)
	if err != nil || strings.Contains(string(text), "hunter2") || !strings.Contains(string(text), "memory from 64M to 700M") {
		t.Errorf("the status: %s, %v", text, err)
	}

	done(c.CloneVM(ctx, "db", api.CloneRequest{Name: "copy", MemoryMiB: 32}))
	if def := holds(t, v, "copy", "one"); def.Pending != nil || def.CloudInit != nil || len(def.Disks) != 1 {
		t.Errorf("the clone has pending changes: %+v", def)
	}
	succeeds(t, c.Delete(ctx, "copy"))
	done(c.TakeSnapshot(ctx, "db", api.SnapshotRequest{Name: "old"}))
	if j := done(c.RollBack(ctx, "db", "old")); !strings.Contains(j.Text, "its pending changes were dropped") {
		t.Errorf("the rollback: %s", j.Text)
	}
	if def := holds(t, v, "db", "one"); def.Pending != nil || def.MemoryMiB != 64 || len(def.Disks) != 1 {
		t.Fatalf("the snapshot had pending changes: %+v", def)
	}
	stage()
	succeeds(t, c.StageDeletion(ctx, "db", "root"))

	start := func(act func() (api.Outcome, error)) (string, volume.Definition) {
		t.Helper()
		succeeds(t, os.WriteFile(filepath.Join(h.opt.RunDir, "db.state"), []byte(`{"role": "standby", "owner": "nobody"}`), 0o600))
		o, err := act()
		succeeds(t, err)
		def, err := v.Definition(ctx, "db")
		succeeds(t, err)
		return o.Line, def
	}
	byUser := func() (api.Outcome, error) { return c.Act(ctx, "db", "start") }
	if _, def := start(func() (api.Outcome, error) { return d.vms.Act(ctx, "db", "start") }); def.Pending == nil {
		t.Fatal("the host's own start has applied them")
	}
	setBlock(t, v, "db", func(b *pair.Block) { b.Kind, b.Owner = pair.Solo, 7 })
	if line, def := start(byUser); def.Pending == nil || !strings.Contains(line, "stay pending") {
		t.Fatalf("a VM that wasn't off %s", line)
	}
	holds(t, v, "db", "one")
	setBlock(t, v, "db", func(b *pair.Block) { b.Kind, b.Owner = pair.Free, 0 })
	line, def := start(byUser)
	if def.Pending != nil || def.MemoryMiB != 700 || def.Disks[0].Name != "data" || !strings.Contains(line, "disk root (1M) is deleted") {
		t.Errorf("it %s: %+v", line, def)
	}
}

func TestNoPendingChangesBesideAnOlderPartner(t *testing.T) {
	h, ctx := newHost(t, goodConfig), deadline(t)
	h.used(t)
	c := h.serving(t)
	h.hear(t, link.Message{State: &api.Partner{Renews: true, Machine: 6, CPUs: 4}})
	refusedAs(t, "a field", errOf(c.Stage(ctx, "db", []byte(`{"memory_mib": 96}`))), api.ReasonOlderPartner)
	refusedAs(t, "a disk", errOf(c.StageDisk(ctx, "db", "data", api.NewDisk{SizeBytes: 1 << 20})), api.ReasonOlderPartner)
	refusedAs(t, "a deletion", c.StageDeletion(ctx, "db", "root"), api.ReasonOlderPartner)
}
