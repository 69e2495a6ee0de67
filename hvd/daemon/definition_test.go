package daemon

import (
	"encoding/json"
	"errors"
	"strings"
	"testing"

	"github.com/duet-ft/duet/ftlink/pair"
	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/daemon/define"
	"github.com/duet-ft/duet/hvd/daemon/internal/partner/link"
	"github.com/duet-ft/duet/hvd/volume"
)

// TestRedefine changes a VM that is stopped and one that runs, and expects their processes to be told.
func TestRedefine(t *testing.T) {
	h := newHost(t, goodConfig)
	v := h.format(t)
	h.join(t)
	h.start(t)
	c, ctx := h.client(t, "s3cret"), deadline(t)
	h.eventually(t, "VM db is made", func() bool {
		_, err := c.Create(ctx, definition("db", 512))
		return err == nil
	})
	h.ready(t, c, "db", "root")
	change := func(patch string) (def volume.Definition, err error) {
		text, err := c.Redefine(ctx, "db", []byte(patch))
		if err == nil {
			err = json.Unmarshal(text, &def)
		}
		return def, err
	}
	refused := func(patch, line string) {
		t.Helper()
		var e *api.Error
		if _, err := change(patch); !errors.As(err, &e) || e.Status/100 != 4 || !strings.Contains(e.Line, line) {
			t.Errorf("%s: %v, want %q", patch, err, line)
		}
	}
	h.eventually(t, "its process is told once", func() bool { return h.count("vm db: told to renew") > 0 })
	told := h.count("vm db: told to renew")
	if def, err := change(`{"memory_mib": "784M", "mac": "02:12:34:56:78:9a"}`); err != nil || def.MemoryMiB != 784 || def.MAC != "02:12:34:56:78:9a" {
		t.Errorf("%+v, %v", def, err)
	}
	h.eventually(t, "its process is told of the change", func() bool { return h.count("vm db: told to renew") > told })
	refused(`{"memory_mib": 785}`, "memory_mib 785 is more than this host has (1024 MiB)")
	refused(`{"memory_mib": 1}`, "memory_mib 1: expected 32 to 1048576")
	refused(`{"name": "web"}`, "a VM can't be renamed")

	setBlock(t, v, "db", func(b *pair.Block) { b.Kind, b.Owner = pair.Solo, 7 })
	for _, patch := range []string{`{"memory_mib": 256}`, `{"mac": null}`, `{"cid": 77}`, `{"output": "received", "cmdline": "quiet"}`} {
		refused(patch, "changes only while the VM is stopped")
	}
	if def, err := change(`{"cmdline": "quiet", "unprotected": true}`); err != nil || def.Cmdline != "quiet" || !def.Unprotected || def.MemoryMiB != 784 {
		t.Errorf("while it runs: %+v, %v", def, err)
	}
	h.eventually(t, "its process is told of its protection", func() bool { return h.count("vm db: told to unprotect") == 1 })
	text, err := c.Definition(ctx, "db")
	if def, wrong := volume.ParseDefinition(text); err != nil || wrong != nil || def.Cmdline != "quiet" || def.MemoryMiB != 784 || def.Disks[0].State != "" {
		t.Errorf("%s, %v, %v", text, err, wrong)
	}
	if _, err := c.Definition(ctx, "web"); err == nil {
		t.Error("a VM that isn't there has a definition")
	}
}

// TestOlderPartner doesn't change what a partner's copy would go on without.
func TestOlderPartner(t *testing.T) {
	h := newHost(t, goodConfig)
	if _, err := define.Create(deadline(t), h.format(t), definition("db", 64)); err != nil {
		t.Fatal(err)
	}
	d := h.startInstance(t)
	h.eventually(t, "the volume is there", func() bool { return d.monitor.Host(t.Context()).Volume == "ok" })
	h.hear(t, link.Message{State: &api.Partner{}})
	if _, err := d.vms.Redefine(t.Context(), "db", []byte(`{"memory_mib": 96}`)); err == nil || !strings.Contains(err.Error(), "host b has an older release") {
		t.Errorf("%v", err)
	}
	const advice = "host b runs Duet 0.1.0: update it to 0.2.0 first"
	if s := d.monitor.Status(t.Context()); s.Host.TroubleReason != api.ReasonOlderPartner || d.monitor.Self(t.Context()).Trouble != advice {
		t.Errorf("the hosts aren't told: %+v", s.Host)
	}
	h.hear(t, link.Message{State: &api.Partner{CPUs: 1}})
	h.eventually(t, "the advice is gone", func() bool { return d.monitor.Host(t.Context()).Trouble != advice })
}

// TestNewerDefinition: a partner with 0.1.0 couldn't read any definition on a volume that has one with firmware.
func TestNewerDefinition(t *testing.T) {
	h := newHost(t, goodConfig)
	h.format(t)
	d := h.startInstance(t)
	h.eventually(t, "the volume is there", func() bool { return d.monitor.Host(t.Context()).Volume == "ok" })
	create := func() error {
		_, err := d.vms.Create(t.Context(), []byte(`{"name": "db", "memory_mib": 64, "boot": "firmware", "disks": [{"name": "root", "size_bytes": "1M"}]}`))
		return err
	}
	h.hear(t, link.Message{State: &api.Partner{Renews: true, Machine: 2}})
	if err := create(); err == nil || !strings.Contains(err.Error(), "update that host first") {
		t.Errorf("%v", err)
	}
	h.hear(t, link.Message{State: &api.Partner{Renews: true, Machine: 5, CPUs: 1}})
	h.eventually(t, "it is taken", func() bool { return create() == nil })
	if v, err := d.vms.VM(t.Context(), "db"); err != nil || !v.Screen || v.Boot != volume.BootFirmware {
		t.Errorf("%+v, %v", v, err)
	}
}
