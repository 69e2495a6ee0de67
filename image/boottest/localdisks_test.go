package boottest

import (
	"context"
	"fmt"
	"maps"
	"net"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/image/lab"
	"github.com/duet-ft/duet/image/progress"
	"github.com/duet-ft/duet/image/tier"
)

// TestLocalDisks has a host ask NVMe, SATA and RAID disks for their health and size. Only QEMU's
// NVMe disk can be made to warn, and its SCSI disk can't report at all.
func TestLocalDisks(t *testing.T) {
	tier.In(t, "nightly", tier.Cost{Cores: 1, Minutes: 3})
	l := startBeside(t)
	extra := []string{"-device", "ahci,id=sata", "-device", "megasas-gen2,id=raid"}
	for name, device := range map[string]string{
		"good": "nvme,id=good", "worn": "nvme,smart_critical_warning=5", "ata": "ide-hd,bus=sata.0", "scsi": "scsi-hd,bus=raid.0",
	} {
		file := filepath.Join(t.TempDir(), name)
		if err := os.WriteFile(file, make([]byte, 4<<20), 0o600); err != nil {
			t.Fatal(err)
		}
		extra = append(extra, "-blockdev", fmt.Sprintf("file,node-name=%s,filename=%s", name, file),
			"-device", fmt.Sprintf("%s,drive=%s,serial=%[2]s", device, name))
	}
	h := boot(t, l, lab.HostConfig{
		Name: "disks", Number: 29, Extra: extra, Perm: map[string][]byte{"duet/host.json": []byte(`{"name": "a", "token": "t"}`)},
	})
	c := api.Dial(api.Config{Address: h.IP(), Token: "t", DialContext: func(ctx context.Context, _, address string) (net.Conn, error) {
		return l.Net.Dial(ctx, address)
	}})
	defer c.Close()
	want := map[string]string{
		"good": "4 MiB", "ata": "4 MiB", "scsi": "4 MiB",
		"worn": "4 MiB its spare blocks are nearly used up, and its reliability is degraded",
	}
	await := func(what string) {
		t.Helper()
		ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute) // An idle host makes progress, too.
		defer cancel()
		err := progress.Until(ctx, time.Second, h.Watch, what, func(ctx context.Context) (bool, string) {
			list, err := c.LocalDisks(ctx)
			got := map[string]string{}
			for _, d := range list {
				if !d.Boot {
					got[d.Serial] = api.OneLine(fmt.Sprintf("%d MiB %s%s", d.Bytes>>20, d.Holds, d.Health))
				}
			}
			return maps.Equal(got, want), fmt.Sprintf("%q, %v", got, err)
		})
		if err != nil {
			t.Fatalf("%v\n%s", err, h.ConsoleTail())
		}
	}
	tell := func(command string, args map[string]any) {
		t.Helper()
		if err := h.Machine().Query(t.Context(), command, args, nil); err != nil {
			t.Fatal(err)
		}
	}
	await("the disks")

	tell("block_resize", map[string]any{"node-name": "scsi", "size": 8 << 20})
	want["scsi"] = "8 MiB"
	await("the enlarged disk")

	tell("qom-set", map[string]any{"path": "/machine/peripheral/good", "property": "smart_critical_warning", "value": 2})
	want["good"] = "4 MiB its temperature is out of range"
	await("the new warning")
}
