package main

import (
	"encoding/json"
	"strings"
	"testing"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/daemon/vmimport"
	"github.com/duet-ft/duet/hvd/diskimage/ovf"
)

func TestPlan(t *testing.T) {
	exported := ovf.Machine{
		Name: "Praxis Müller (2019)", MemoryMiB: 4096, UEFI: true, MACs: []string{"00:50:56:aa:bb:cc", ""},
		Disks: []ovf.Disk{{File: "a.vmdk", Size: 1<<30 + 512}, {Size: 512}},
	}
	image := func(size int64) ovf.Machine { return ovf.Machine{Disks: []ovf.Disk{{File: "image", Size: size}}} }
	const (
		both = `{"disks":[{"name":"root","size_bytes":1073745920,"state":"to-import"},{"name":"disk2","size_bytes":1048576}],`
		one  = `{"disks":[{"name":"root","size_bytes":1073741824,"state":"to-import"}],`
	)
	for _, c := range []struct {
		m          ovf.Machine
		path, args string
		want       string // the definition, or the error
		notes      int
	}{
		{exported, "x.ova", "", both + `"mac":"00:50:56:aa:bb:cc","memory_mib":4096,"more_nics":[{}],"name":"praxis-mueller-2019"}`, 2},
		{exported, "x.ova", "db nic= hostname=db network= boot=", `{"cloud_init":{"hostname":"db"},` + both[1:] + `"memory_mib":4096,"more_nics":[],"name":"db"}`, 0},
		{exported, "x.ova", "db nic2=vlan=30 vlan=20", `"more_nics":[{"vlan":30}],"name":"db","vlan":20}`, 1},
		{exported, "x.ova", "Memory=1G db mac=", both + `"memory_mib":"1G","more_nics":[{}],"name":"db"}`, 1},
		{image(1 << 30), "Mu\u0308ller.raw", "", `"name":"mueller"`, 2},
		{image(1 << 30), "/tmp/2024 Mail_Server-22.04.qcow2", "", one + `"memory_mib":2048,"name":"vm-2024-mail-server-22-04"}`, 2},
		{image(0), fromInput, "name=db size=1GiB memory=512", one + `"memory_mib":"512","name":"db"}`, 1},
		{image(1 << 30), strings.Repeat("a", 31) + "-b.raw", "", one + `"memory_mib":2048,"name":"` + strings.Repeat("a", 31) + `"}`, 2},
		{image(0), fromInput, "db", "doesn't tell how large the disk is", 0},
		{image(1 << 30), fromInput, "", "tells no name", 0},
		{image(1 << 30), "日本.raw", "", "tells no name", 0},
		{image(1 << 30), "a.raw", "size=512M", "size=512M is less than the disk in a.raw, which has 1G", 0},
		{ovf.Machine{MemoryMiB: 4}, "a.vmx", "", "4 MiB of memory, and it needs 32: add more, such as memory=1G", 0},
		{ovf.Machine{MemoryMiB: 4}, "a.vmx", "memory=1G", `"memory_mib":"1G"`, 1},
		{ovf.Machine{Disks: make([]ovf.Disk, 17)}, "a.vmx", "", "17 disks, and a VM can have 16: remove some", 0},
		{image(1 << 30), "a.raw", "db web", `"web" is a second`, 0},
		{image(1 << 30), "a.raw", "disks=[]", "the disks are those of the file", 0},
	} {
		w, err := parseWishes(strings.Fields(c.args))
		var p vmimport.Plan
		if err == nil {
			p, err = w.plan(c.m, api.Host{}, c.path)
		}
		var got []byte
		if err == nil {
			got, _ = json.Marshal(p.Definition())
		} else {
			got, p.Notes = []byte(err.Error()), nil
		}
		if !strings.Contains(string(got), c.want) || len(p.Notes) != c.notes {
			t.Errorf("%s %s: %s; notes %q", c.path, c.args, got, p.Notes)
		}
	}
}

func TestAddedCardIsNoted(t *testing.T) {
	for i, m := range []ovf.Machine{{MemoryMiB: 512}, {MemoryMiB: 512, MACs: []string{""}}, {}} {
		notes := strings.Join(vmimport.NewPlan(m, api.Host{}, vmimport.Options{}, nil).Notes, "\n")
		added := i == 0
		if strings.Contains(notes, "had no network card") != added || strings.Contains(notes, "MAC address") == added {
			t.Errorf("%+v: %s", m, notes)
		}
	}
}

func TestWindowsOnESXiWithAnOlderHost(t *testing.T) {
	found := api.ImportFound{Name: "SQL", LeftOut: []string{"its disk and network controllers: Windows needs virtio drivers before the export"}}
	obstacles := vmimport.Obstacles(withOwnPlan(found, api.Host{}, vmimport.Options{}, nil).Findings)
	if len(obstacles) != 1 || !strings.Contains(findingLine(obstacles[0]), "this host's release has no SATA disks") {
		t.Errorf("%+v", obstacles)
	}
}
