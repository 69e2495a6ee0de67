package boottest

import (
	"context"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/image/disk"
	"github.com/duet-ft/duet/image/lab"
	"github.com/duet-ft/duet/image/progress"
	"github.com/duet-ft/duet/image/tier"
)

// TestInstall starts a server from a USB stick and moves it to its NVMe disk. From there it is the same host, with the stick still
// plugged in; the stick is another host from then on.
func TestInstall(t *testing.T) {
	tier.In(t, "nightly", tier.Cost{Cores: 2, Minutes: 6})
	l := start(t)
	inner := filepath.Join(t.TempDir(), "inner.img")
	if err := os.WriteFile(inner, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	if err := os.Truncate(inner, 4<<30); err != nil {
		t.Fatal(err)
	}
	begin := time.Now()
	h := boot(t, l, lab.HostConfig{
		Name: "stick", Number: 23, UEFI: true, Bus: "usb", Flashed: disk.DefaultSize,
		// The firmware looks there first.
		Extra: []string{"-drive", "if=none,id=inner,format=raw,cache=unsafe,file=" + inner, "-device", "nvme,drive=inner,serial=inner,bootindex=0"},
	})
	waitConsole(t, h, `duet: made the file system of /perm on /dev/sda4`)
	was := readScreen(t, h)
	t.Logf("up from the stick after %v", time.Since(begin).Round(time.Second))
	c := was.client(t, l, h)
	ctx, cancel := progress.Context(t.Context(), l.Watch)
	defer cancel()
	installOn(t, ctx, l, c, "nvme0n1")
	t.Logf("installed after %v", time.Since(begin).Round(time.Second))
	if _, err := c.Drain(ctx); err != nil { // which the host keeps on /perm
		t.Fatal(err)
	}
	// This is synced before it is answered, and with it what came before.
	if _, err := c.ScheduleUpdates(ctx, []byte(`{"url": "http://192.0.2.9/duet.gaf", "at": "Sun 03:00"}`)); err != nil {
		t.Fatal(err)
	}

	if err := h.Kill(); err != nil {
		t.Fatal(err)
	}
	if err := h.Boot(); err != nil {
		t.Fatal(err)
	}
	waitConsole(t, h, `duet: host `+was.name+`, Duet `)
	eventually(t, l, "it runs from the disk, with the key and token that it had", func() bool {
		list, err := c.HostDisks(ctx)
		return err == nil && len(list) == 1 && list[0].Name == "sda"
	})
	if is, err := c.Host(ctx); err != nil || !is.Drained {
		t.Errorf("what was changed between the installation and the restart is lost: %+v, %v", is, err)
	}
	t.Logf("up from the disk after %v", time.Since(begin).Round(time.Second))

	if err := h.Kill(); err != nil {
		t.Fatal(err)
	}
	h.Refit(nil) // another server
	if err := h.Boot(); err != nil {
		t.Fatal(err)
	}
	waitConsole(t, h, `duet: the host that ran from this disk has moved to /dev/nvme0n1: this is a new one`)
	if now := waitConsole(t, h, `duet: host (duet-[0-9a-f]{6}), Duet `); now == was.name {
		t.Errorf("two hosts are called %s", now)
	}
	t.Logf("another host from the stick after %v", time.Since(begin).Round(time.Second))
}

// installOn puts a host's system on another disk.
func installOn(t *testing.T, ctx context.Context, l *lab.Lab, c *api.Client, name string) {
	t.Helper()
	list, err := c.HostDisks(ctx)
	if err != nil || len(list) != 1 || list[0].Name != name || list[0].Refused != "" {
		t.Fatalf("disks: %+v, %v", list, err)
	}
	if err := c.Install(ctx, name); err != nil {
		t.Fatal(err)
	}
	eventually(t, l, "the system is on "+name, func() bool {
		list, err := c.HostDisks(ctx)
		if err != nil || len(list) != 1 {
			return false
		}
		if list[0].Error != "" {
			t.Fatalf("installing: %s", list[0].Error)
		}
		return list[0].Doing == "installed"
	})
}
