package nativetest

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/image/compile"
	"github.com/duet-ft/duet/image/internal/released"
	"github.com/duet-ft/duet/image/pairlab"
	"github.com/duet-ft/duet/image/tier"
)

// buildReleased returns a directory with the programs "duet" and "host" of the last release.
var buildReleased = sync.OnceValues(func() (string, error) {
	ctx := context.Background()
	root, err := released.Extract(ctx, "../../..", released.Last(), buildDir)
	if err != nil {
		return "", err
	}
	for _, pkg := range []string{"./appliance/duet", "./image/internal/native/host"} {
		b, err := compile.With(ctx, root, nil, "build", "-trimpath", "-buildvcs=false", "-ldflags=-w", pkg)
		if err == nil {
			err = os.WriteFile(filepath.Join(root, filepath.Base(pkg)), b, 0o755)
		}
		if err != nil {
			return "", err
		}
	}
	return root, nil
})

func releasedProgram(t testing.TB, name string) string {
	dir, err := buildReleased()
	check(t, err)
	return filepath.Join(dir, name)
}

// startReleased starts a protected pair, of which the named hosts run the last release.
func startReleased(t *testing.T, cpus int, old ...string) powerRig {
	cfg := pairlab.Config{CPUs: cpus, HostConfig: patient, HostNative: map[string]string{}}
	versions := map[string]string{"a": api.Release, "b": api.Release}
	for _, host := range old {
		cfg.HostNative[host], versions[host] = releasedProgram(t, "host"), released.All[len(released.All)-1].Version
	}
	ctx, pair := startPair(t, cfg)
	for host, want := range versions {
		if h, err := pair.API(host).Host(ctx); err != nil || h.Version != want {
			t.Fatalf("host %s runs %q, want %q: %v", host, h.Version, want, err)
		}
	}
	r := powerRig{pair, t, ctx}
	r.protectedOn("a")
	return r
}

// protectedOn waits until both hosts say that the guest is protected, and runs on primary.
func (r powerRig) protectedOn(primary string) {
	r.t.Helper()
	for _, host := range pairlab.Names {
		r.await("a protected VM on host "+primary, func() (bool, any) {
			s, err := r.API(host).Status(r.ctx)
			for _, v := range s.VMs {
				if v.Name == pairlab.Guest && s.Host.Session == "ok" && s.Partner != nil {
					return v.Is == api.IsProtected && v.RunsOn == primary, s.Sentence
				}
			}
			return false, err
		})
	}
}

// diskImage is a small raw image with a boot signature.
func diskImage() []byte {
	image := []byte(strings.Repeat("contents", 1<<17))
	clear(image[:512])
	copy(image[510:], "\x55\xaa")
	return image
}

// TestCLIOnReleasedHosts does a day's work with this duet on hosts of the last release.
func TestCLIOnReleasedHosts(t *testing.T) {
	tier.In(t, "native")
	t.Parallel()
	parts := map[string]func(workday){"vms": workday.makeVMs, "imports": workday.importVMs, "guest": workday.runGuest, "hosts": workday.administer}
	for part, work := range parts {
		t.Run(part, func(t *testing.T) {
			t.Parallel()
			check(t, buildCLI())
			r := startReleased(t, 1, "a", "b")
			d := workday{r, newComputer(r.ctx, t, r.Pair)}
			d.c.logIn(r.Pair)
			work(d)
		})
	}
}

type workday struct {
	powerRig
	c *computer
}

// do runs commands, which must succeed and print what follows " => ". GUEST is the running VM.
func (d workday) do(lines ...string) {
	d.t.Helper()
	for _, line := range lines {
		line, want, _ := strings.Cut(strings.ReplaceAll(line, "GUEST", pairlab.Guest), " => ")
		if out := d.c.duet(0, line); !strings.Contains(out, want) {
			d.t.Errorf("duet %s lacks %.40q", line, want)
		}
		if strings.HasPrefix(line, "vm ") || strings.HasPrefix(line, "disk ") {
			d.disksAtRest()
		}
	}
}

// disksAtRest waits for the work on disks that goes on after a command has ended, such as zeroing.
// Until then a host refuses other commands for that VM.
func (r powerRig) disksAtRest() {
	r.t.Helper()
	for _, host := range pairlab.Names {
		r.await("disks at rest on host "+host, func() (bool, any) {
			list, err := r.API(host).Disks(r.ctx)
			busy := slices.ContainsFunc(list, func(d api.Disk) bool { return d.Doing != "" || d.State == "new" })
			return err == nil && !busy, fmt.Sprint(list, err)
		})
	}
}

func (d workday) makeVMs() {
	image, iso, _ := d.saveImages()
	d.do("vm create db --memory 128M --disk 2M --cd cd.iso", "disk export db cd - => "+string(iso),
		"vm cd db --eject", "vm set db memory_mib=192", "vm rename db orders", "vm show orders => 192",
		"disk create orders data 1M", "disk import orders data disk.img", "disk grow orders data 3M",
		"disk copy orders data orders spare", "disk delete orders data", "disk list orders => spare",
		"vm clone orders twin", "disk export twin spare - => "+string(image), "vm delete twin", "vm delete orders")
}

func (d workday) save(name string, content []byte) {
	check(d.t, os.WriteFile(filepath.Join(d.c.dir, name), content, 0o600))
}

// saveImages writes the files that commands import. system is the guest's disk.
func (d workday) saveImages() (image, iso, system []byte) {
	image, iso = diskImage(), make([]byte, 1<<20)
	copy(iso[16*2048:], "\x01CD001\x01")
	system = onVolume(d.ctx, d.t, d.Pair, pairlab.Guest)
	vmx := `config.version = "8"
		displayName = "mail"
		memsize = "128"
		scsi0.present = "TRUE"
		scsi0:0.present = "TRUE"
		scsi0:0.fileName = "mail.vmdk"`
	vmdk := "# Disk DescriptorFile\nversion=1\nCID=fffffffe\nparentCID=ffffffff\n" +
		fmt.Sprintf("createType=\"monolithicFlat\"\nRW %d FLAT \"system.img\" 0\n", len(system)/512)
	d.save("system.img", system)
	d.save("mail.vmx", []byte(vmx))
	windows := strings.NewReplacer("mail", "windows", "system.img", "disk.img", fmt.Sprint(len(system)/512), fmt.Sprint(len(image)/512))
	d.save("windows.vmx", []byte(windows.Replace(vmx)+"\nguestOS = \"windows2019srv-64\""))
	d.save("windows.vmdk", []byte(windows.Replace(vmdk)))
	d.save("mail.vmdk", []byte(vmdk))
	d.save("disk.img", image)
	d.save("cd.iso", iso)
	return image, iso, system
}

func (d workday) importVMs() {
	_, _, system := d.saveImages()
	d.do("vm import mail.vmx --dry-run => mail", "vm import mail.vmx", "disk export mail root - => "+string(system),
		"vm delete mail", "vm import system.img web memory_mib=128", "vm list => web", "vm delete web")
}

func (d workday) runGuest() {
	check(d.t, d.Keep(d.ctx, "backed-up"))
	d.do("vm switchover GUEST")
	d.protectedOn("b")
	check(d.t, dial(d.ctx, d.t, d.Dial).expect("ECHO", "+OK"))
	d.do("vm console GUEST <<< typed\n", "vm backup GUEST backups", "backup verify backups", "backup list backups => GUEST")
	check(d.t, d.Keep(d.ctx, "in-the-snapshot"))
	d.do("vm snapshot GUEST noon", "vm snapshot list GUEST => noon", "job list => snapshot",
		"vm logs GUEST => typed", "vm cost GUEST", "vm history GUEST", "vm test-failover GUEST")
	d.protectedOn("a")
	check(d.t, d.Keep(d.ctx, "discarded"))
	d.do("outages => GUEST", "vm unprotect GUEST", "vm protect GUEST")
	for _, step := range []struct{ line, want string }{
		{"vm rollback GUEST noon", "in-the-snapshot"}, {"vm restore GUEST backups --replace", "backed-up"},
	} {
		d.do("vm stop GUEST")
		awaitOnBoth(d.ctx, d.t, d.Pair, pairlab.Guest, "off")
		d.do(step.line, "--host a vm start GUEST")
		d.comesBack(d.Pair, "a", step.want)
	}
}

func (d workday) administer() {
	d.do("user add anna viewer", "--host b user list => anna", "user remove anna", "audit => anna",
		"events GUEST => GUEST", "host show b", "host set ntp=192.0.2.1", "host set b => 192.0.2.1",
		"host drain a", "host undrain a")
	d.protectedOn("b")
	if _, out, _ := d.c.run("status"); !strings.Contains(out, "protected") {
		d.t.Errorf("duet status: %s", out)
	}
	d.c.duet(1, "vm show missing")
	d.c.duet(1, "vm delete "+pairlab.Guest)
	d.do("vm stop GUEST", "pair shutdown")
	d.awaitOff("a", "b")
}
