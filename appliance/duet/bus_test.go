package main

import (
	"io"
	"strings"
	"testing"

	"github.com/duet-ft/duet/hvd/api"
)

const onSATA = `{"disk_bus":"sata","disks":[{"name":"root","size_bytes":21474836480,"bus":"virtio"},{"name":"data","size_bytes":3145728}]}`

func TestBuses(t *testing.T) {
	for line, want := range map[string]string{
		"vm set db --disk-bus SATA":             `change db {"disk_bus":"sata"}`,
		"vm set db root.bus= data.bus=Virtio":   `change db {"disks":[{"name":"root","size_bytes":21474836480},{"bus":"virtio","name":"data","size_bytes":3145728}]}`,
		"disk create db data 3M --bus virtio":   `{"bus":"virtio","name":"data","size_bytes":3145728}]}`,
		"disk create db data 3M --bus ide":      `--bus takes "virtio" or "sata"`,
		"vm set db swap.bus=sata":               `the VM has no disk "swap"`,
		"vm set db data.bus=sata data.bus=sata": "data.bus is given twice",

		"vm create w --disk 1G --disk x=1M disk_bus=sata x.bus=virtio": `"disk_bus":"sata","disks":[{"name":"root","size_bytes":1073741824},{"bus":"virtio","name":"x",`,
	} {
		h := &host{definition: onSATA}
		err := run(t.Context(), append(serve(t, h).flags(), strings.Fields(line)...), strings.NewReader(""), io.Discard, io.Discard)
		got := strings.Join(h.asked, "\n")
		if err != nil {
			got = err.Error()
		}
		if !strings.Contains(got, want) {
			t.Errorf("%s: %s", line, got)
		}
	}
	var out strings.Builder
	showMachine(&out, api.VM{DiskBus: "sata", Disks: &[]api.Disk{{Name: "root", SizeBytes: 1 << 30, State: "ready", SATA: true}}})
	if !strings.Contains(out.String(), "ready, SATA\ndisk bus\tsata\n") {
		t.Errorf("%q", out.String())
	}
}
