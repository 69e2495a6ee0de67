package daemon

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/daemon/internal/partner/link"
	"github.com/duet-ft/duet/hvd/daemon/platform"
	"github.com/duet-ft/duet/hvd/hostcfg"
	"github.com/duet-ft/duet/hvd/machine"
)

// cpus is a part of TestHardware: the real command gives VMs processors, as far as both hosts can.
func (x *importing) cpus(t *testing.T) {
	partnerHas := func(cpus int) {
		can := hostcfg.Abilities{Machine: machine.Version, Jails: true, CPUs: cpus}
		if err := hostcfg.StorePartner(x.opt.Config, hostcfg.Peer{Key: peerKey}, can); err != nil {
			t.Fatal(err)
		}
	}
	const item = "<Item><rasd:ResourceType>3</rasd:ResourceType><rasd:VirtualQuantity>12</rasd:VirtualQuantity></Item></VirtualHardwareSection>"
	ovf := strings.NewReplacer("</VirtualHardwareSection>", item, "ovf:/disk/b", "ovf:/disk/c").Replace(exported)
	if err := os.WriteFile(filepath.Join(x.dir, "twelve.ovf"), []byte(ovf), 0o600); err != nil {
		t.Fatal(err)
	}
	partnerHas(0) // an older release
	x.run(t, "duet vm import twelve.ovf db", 0, "had 12 processors, and has 1 here: the other host's release")
	x.run(t, "duet vm set db protection=checkpoints", 1, "older than 0.2.0: update that host first")
	x.run(t, "duet vm set db boot=bios", 1, "older than 0.2.0: update that host first")
	x.run(t, "duet vm create web --memory 64M --disk 1M cpus=2", 1, "update that host first")
	x.run(t, "duet vm set db cpus=1 protection=lockstep && duet delete db", 0)

	partnerHas(4)
	x.run(t, "duet vm import twelve.ovf db", 0, "has 4 here: host b has 4", "protected by checkpoints")
	x.run(t, "duet vm db | tr -s ' '", 0, "vCPUs 4\n", "protection checkpoints\n", "lockstep only")
	x.run(t, "duet vm db | grep -E 'exits|divergences'", 1)
	x.run(t, "duet vm set db cpus=6", 1, "needs 6 processors, and host b has 4: set cpus=4")
	x.run(t, "duet vm create web --memory 64M --disk 1M cpus=5", 1, "host b has 4")
	x.run(t, "duet vm set db cpus=9", 1, "expected 1 to 8")
	x.run(t, "duet vm set db protection=lockstep", 1, "lockstep works with one processor")
	x.run(t, "duet vm set db cpus=0", 1, "expected 1 to 8")
	x.run(t, "duet vm set db cpus=1", 0, "protected by lockstep then")
	x.run(t, "duet vm set db 'CPUs= 3' && duet vm set db && duet delete db", 0, "protected by checkpoints then", `"cpus": 3`)
}

// TestProcessorsOfHosts: hosts tell each other what processors they have, and a VM that has more
// than either is neither defined nor started.
func TestProcessorsOfHosts(t *testing.T) {
	h := newHost(t, goodConfig)
	h.opt.Hardware = func() (platform.Hardware, error) {
		return platform.Hardware{MemoryMiB: 1024, CPUs: 4, Features: "own"}, nil
	}
	h.opt.Command = func(c Child) (string, []string) { return os.Args[0], []string{"fake-vm", c.Name, c.RunDir, "standby"} }
	h.format(t)
	h.join(t)
	d, ctx := h.startInstance(t), deadline(t)
	partnerHas := func(cpus int) {
		h.hear(t, link.Message{State: &api.Partner{Machine: machine.Version, Jails: true, CPUs: cpus, Features: "theirs"}})
	}
	partnerHas(16)
	if p := d.monitor.Self(ctx); p.CPUs != 4 || p.Features != "own" {
		t.Errorf("the host tells %+v", p)
	}
	if can := hostcfg.PartnerAbilities(h.opt.Config, d.loaded.Config().Peer, hostcfg.Abilities{}); can.CPUs != 16 || can.Features != "theirs" {
		t.Errorf("VMs' processes find %+v", can)
	}
	create := func(cpus string) error {
		_, err := d.vms.Create(ctx, []byte(`{"name": "db", "memory_mib": 64, "cpus": `+cpus+`, "disks": [{"name": "root", "size_bytes": "1M"}]}`))
		return err
	}
	refused := func(err error, want string) {
		t.Helper()
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%v, want %q", err, want)
		}
	}
	h.eventually(t, "the volume is there", func() bool { return d.monitor.Host(ctx).Volume == "ok" })
	refused(create("5"), "needs 5 processors, and host a has 4")
	if err := create("4"); err != nil {
		t.Fatal(err)
	}
	partnerHas(2) // it was replaced
	if host := d.monitor.Host(ctx); host.MaxCPUs != 2 || host.MaxCPUsWhy != "host b has 2" {
		t.Errorf("%+v", host)
	}
	h.eventually(t, "its disk is ready", func() bool {
		def, err := d.volume.Definition(ctx, "db")
		return err == nil && def.Ready() == nil
	})
	_, err := d.vms.Act(ctx, "db", "start")
	refused(err, "needs 4 processors, and host b has 2")
}
