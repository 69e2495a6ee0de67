package boottest

import (
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/duet-ft/duet/hvd/nocloud"
	"github.com/duet-ft/duet/image/internal/emulated"
	machine "github.com/duet-ft/duet/image/lab/qemu"
	"github.com/duet-ft/duet/image/progress"
	"github.com/duet-ft/duet/image/sparse"
	"github.com/duet-ft/duet/image/tier"
	"github.com/duet-ft/duet/image/uefiguest"
)

const (
	cloudMAC = "52:54:00:12:34:56"
	// The guest's address by its network-config, and by DHCP.
	cloudStatic, cloudLeased = "192.0.2.77", "192.0.2.15"
)

// TestGuestWithCloudInit gives the disk that hvd/nocloud makes to Debian's cloud-init, and logs in by SSH. Python is too slow on an emulated host, so QEMU
// runs the guest itself, with a network that leads nowhere.
func TestGuestWithCloudInit(t *testing.T) {
	tier.In(t, "nightly", tier.Cost{Cores: 2, Minutes: 10})
	image := ownImage(t, uefiguest.Cloud)
	emulated.NeedTools(t, "ssh", "ssh-keygen")
	disk := filepath.Join(t.TempDir(), "disk")
	if err := sparse.Copy(disk, image, 0o600); err != nil {
		t.Fatal(err)
	}
	t.Run("all fields", func(t *testing.T) {
		c := nocloud.Config{
			Hostname: "db.example.org",
			UserData: "\ufeff#cloud-config\r\nwrite_files:\r\n  - {path: /etc/greeting, content: Grüße}\r\nruncmd:\r\n  - echo ran$((6*7)) >/etc/ran\r\n", // as Notepad saves it
			Network:  fmt.Sprintf("version: 2\nethernets:\n  lan:\n    match: {macaddress: %q}\n    addresses: [%s/24]\n    mtu: 1400\n", cloudMAC, cloudStatic),
		}
		seeded(t, disk, c, "first", cloudStatic, "name=db\n", "Grüße", "ran42", "mtu 1400", cloudStatic+"/24")
	})
	t.Run("changed to a key alone", func(t *testing.T) {
		seeded(t, disk, nocloud.Config{}, "second", cloudLeased, "name=vm-name\n", cloudLeased+"/24")
	})
}

// cloudQuestions show what cloud-init has done.
const cloudQuestions = "echo name=$(hostname); cat /etc/greeting /etc/ran /run/cloud-init/result.json; ip address; sync"

// seeded boots a disk with a seed of c and a new key, logs in at an address by that key, and wants texts in the answers to cloudQuestions.
func seeded(t *testing.T, disk string, c nocloud.Config, instance, address string, wants ...string) {
	dir := t.TempDir()
	key, seed := filepath.Join(dir, "key"), filepath.Join(dir, "seed")
	if out, err := exec.Command("ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-C", "Jörg's laptop", "-f", key).CombinedOutput(); err != nil {
		t.Fatalf("ssh-keygen: %v: %s", err, out)
	}
	public, err := os.ReadFile(key + ".pub")
	if err != nil {
		t.Fatal(err)
	}
	c.SSHKeys = []string{string(public)}
	image, err := nocloud.Image(c, instance, "vm-name")
	if err := errors.Join(err, os.WriteFile(seed, image, 0o600)); err != nil {
		t.Fatal(err)
	}
	port := freePort(t)
	m, err := machine.Start(machine.Config{Name: "cloud", Dir: dir, MemoryMiB: 512, Disk: disk, Extra: []string{
		"-drive", "if=none,id=seed,format=raw,readonly=on,file=" + seed, "-device", "virtio-blk-pci,drive=seed",
		"-netdev", fmt.Sprintf("user,id=lan,restrict=on,ipv6=off,net=192.0.2.0/24,dhcpstart=%s,hostfwd=tcp:127.0.0.1:%s-%s:22", cloudLeased, port, address),
		"-device", "virtio-net-pci,netdev=lan,romfile=,mac=" + cloudMAC,
	}})
	if err != nil {
		t.Fatal(err)
	}
	defer m.Kill()
	ctx, cancel := progress.Context(t.Context(), m.Watch)
	defer cancel()
	line, err := m.Wait(ctx, regexp.MustCompile(`Cloud-init v\. .* finished at .* seconds`), 0)
	if err != nil {
		t.Fatal(err)
	}
	t.Log(line)
	out, err := exec.CommandContext(ctx, "ssh", "-F", "none", "-i", key, "-p", port, "-o", "BatchMode=yes", "-o", "IdentitiesOnly=yes", "-o", "IdentityAgent=none",
		"-o", "StrictHostKeyChecking=accept-new", "-o", "UserKnownHostsFile="+filepath.Join(dir, "known"), "debian@127.0.0.1", cloudQuestions).CombinedOutput()
	t.Logf("%s", out)
	if err != nil {
		t.Fatalf("ssh: %v; the console:\n%s", err, m.Console().Tail())
	}
	for _, want := range append(wants, "DataSourceNoCloud [seed=/dev/vdb]", `"errors": []`) {
		if !strings.Contains(string(out), want) {
			t.Errorf("the guest doesn't say %q", want)
		}
	}
}

// freePort is one that nobody listens on at 127.0.0.1.
func freePort(t *testing.T) string {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	return fmt.Sprint(l.Addr().(*net.TCPAddr).Port)
}
