package guest

import (
	"errors"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/duet-ft/duet/image/lab/qemu"
	"github.com/duet-ft/duet/image/needs"
	"github.com/duet-ft/duet/image/tier"
)

// TestGuestObeysButton boots the guest in QEMU alone and presses the power button that the machine's ACPI tables name, as "duet
// shutdown" does on a host: it must switch itself off.
func TestGuestObeysButton(t *testing.T) {
	tier.In(t, "nightly", tier.Cost{Cores: 1, Minutes: 2})
	image, err := Build(t.Context(), "", func(line string) { t.Log(line) })
	if errors.Is(err, ErrUnavailable) {
		t.Skip(err)
	} else if err != nil {
		t.Fatal(err)
	}
	dir := t.TempDir()
	disk := filepath.Join(dir, "disk.img")
	if err := Copy(disk, image); err != nil {
		t.Fatal(err)
	}
	m, err := qemu.Start(qemu.Config{
		Name: "guest", Dir: dir, MemoryMiB: 512, Disk: disk,
		Kernel: fromBoot(t, disk, "vmlinuz"), Initrd: fromBoot(t, disk, "initrd.img"), Cmdline: "root=/dev/vda rw console=ttyS0",
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = m.Kill() }) // it may have ended
	if _, err := m.Wait(t.Context(), regexp.MustCompile(`Debian GNU/Linux 12 guest`), 0); err != nil {
		t.Fatal(err)
	}
	for {
		// What listens to the button may start a little after the console's login.
		if err := m.Query(t.Context(), "system_powerdown", nil, nil); err != nil && m.On() {
			t.Fatal(err)
		}
		select {
		case <-m.Done():
			if !strings.Contains(strings.Join(m.Console().Lines(0), "\n"), "Power down") {
				t.Errorf("it ended otherwise (%v):\n%s", m.Err(), m.Console().Tail())
			}
			return
		case <-time.After(5 * time.Second):
		case <-t.Context().Done():
			t.Fatal("it runs on")
		}
	}
}

// fromBoot copies a file out of the guest's /boot, by the beginning of its name.
func fromBoot(t *testing.T, disk, prefix string) string {
	t.Helper()
	debugfs := func(request string) string {
		t.Helper()
		out, err := exec.CommandContext(t.Context(), "env", "PATH="+needs.Path(), "debugfs", "-R", request, disk).Output()
		if err != nil {
			t.Fatal(err)
		}
		return string(out)
	}
	name := regexp.MustCompile(`/(` + prefix + `-[^/]+)/`).FindStringSubmatch(debugfs("ls -p /boot"))
	if name == nil {
		t.Fatalf("no %s in the guest's /boot", prefix)
	}
	to := filepath.Join(filepath.Dir(disk), prefix)
	debugfs("dump /boot/" + name[1] + " " + to)
	return to
}
