// Package kvmprobe finds out whether this computer's /dev/kvm is usable, for make kvm and
// make demo KVM=1. Some clouds offer one that runs a few instructions but no operating system.
//
// It boots the hosts' kernel in QEMU and not in hvd, so a failure here is the computer's, and a later
// one is Duet's. Each of its findings is one line that says what is missing.
package kvmprobe

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"time"

	"github.com/duet-ft/duet/hvd/vcpu"
	"github.com/duet-ft/duet/image/cache"
	"github.com/duet-ft/duet/image/compile"
	"github.com/duet-ft/duet/image/guest"
	"github.com/duet-ft/duet/image/internal/source"
	"github.com/duet-ft/duet/image/lab/qemu"
	"github.com/duet-ft/duet/image/nested"
	"github.com/duet-ft/duet/image/progress"
)

// The files that Build writes. Kernel is the hosts'.
const (
	Kernel = "guest.vmlinuz"
	initrd = "probe.initrd"
)

// ErrNotNested means that guests run, but can't have guests of their own.
var ErrNotNested = errors.New("nested virtualization is missing")

// Check installs what the lab needs, and builds and runs the small guest.
func Check(ctx context.Context, say func(line string)) error {
	if err := openDevice(); err != nil { // before any download
		return err
	}
	if err := guest.ReadyForMinimal(ctx, say); err != nil {
		return err
	}
	dir, remove, err := cache.Scratch(os.TempDir(), "duet-probe-", os.RemoveAll)
	if err != nil {
		return err
	}
	defer remove()
	say("trying /dev/kvm with a small guest")
	if err := Build(ctx, dir); err != nil {
		return err
	}
	return Run(ctx, dir)
}

// Build writes the small guest into dir.
func Build(ctx context.Context, dir string) error {
	tree, err := source.Find(".")
	if err != nil {
		return err
	}
	kernel, err := os.ReadFile(filepath.Join(tree.Dir, "image/kernel/vmlinuz"))
	if err != nil {
		return err
	}
	return errors.Join(os.WriteFile(filepath.Join(dir, Kernel), kernel, 0o644),
		BuildInitrd(ctx, filepath.Join(dir, initrd), "github.com/duet-ft/duet/image/internal/kvmprobe/init"))
}

// BuildInitrd writes an initramfs whose only program is that of a package.
func BuildInitrd(ctx context.Context, path, pkg string) error {
	program, err := compile.Program(ctx, pkg)
	if err != nil {
		return err
	}
	var b bytes.Buffer
	if err := nested.WriteInitrd(&b, map[string][]byte{"init": program}); err != nil {
		return err
	}
	return os.WriteFile(path, b.Bytes(), 0o644)
}

func openDevice() error {
	f, err := os.OpenFile("/dev/kvm", os.O_RDWR, 0)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return errors.New("there is no /dev/kvm: enable VT-x or AMD-V in the firmware; " +
			"a VM needs nested virtualization, and a container --device /dev/kvm")
	case errors.Is(err, fs.ErrPermission):
		return fmt.Errorf("you may not open /dev/kvm: %s", howToGetAccess(os.DirFS("/dev")))
	case err != nil:
		return err
	}
	return f.Close()
}

func howToGetAccess(dev fs.FS) string {
	if info, err := fs.Stat(dev, "kvm"); err == nil && info.Mode()&0o060 != 0o060 { // as without udev
		return "only its owner may (as root: setfacl -m u:NAME:rw /dev/kvm)"
	}
	return "join the group kvm (as root: adduser NAME kvm), and log in again"
}

var (
	bootedLine = regexp.MustCompile(`probe: <booted>`)
	nestedLine = regexp.MustCompile(`probe: <nested: (.*)>`)
)

// Run boots the guest that Build has written into dir.
func Run(ctx context.Context, dir string) error {
	if err := openDevice(); err != nil {
		return err
	}
	m, err := qemu.Start(qemu.Config{
		Name: "the guest", Dir: dir, KVM: true, MemoryMiB: 160, Extra: []string{"-no-reboot"},
		Kernel: filepath.Join(dir, Kernel), Initrd: filepath.Join(dir, initrd), Cmdline: nested.Cmdline,
	})
	if err != nil {
		return err
	}
	enough := 30 * time.Second // of the guest's own time
	if vcpu.Emulated() {
		enough *= 20
	}
	boot, cancel := progress.ContextFor(ctx, m.Watch, enough)
	defer cancel()
	line, _ := m.Wait(boot, nestedLine, 0) // verdict explains a missing line
	if err := errors.Join(m.Kill(), context.Cause(ctx)); err != nil {
		return err
	}
	how := "it hangs"
	if boot.Err() == nil {
		how = "it crashes"
		if m.Err() != nil {
			how = fmt.Sprintf("%.300s", strings.Join(strings.Fields(m.Err().Error()), " "))
		}
	}
	return verdict(m.Console().Find(bootedLine) != "", line, how, os.DirFS("/sys/module"))
}

// verdict judges the guest's last line. how is what became of a guest that printed none, and modules
// is /sys/module.
func verdict(booted bool, line, how string, modules fs.FS) error {
	module := "unknown"
	if found, _ := fs.Glob(modules, "kvm_*"); len(found) > 0 { // the pattern is well formed
		module = strings.Join(found, " or ")
	}
	if !booted {
		return fmt.Errorf("/dev/kvm can't boot a small Linux guest (%s): "+
			"it needs VT-x (kvm_intel) or AMD-V (kvm_amd), and its module is %s", how, module)
	}
	if m := nestedLine.FindStringSubmatch(line); m != nil {
		if how = m[1]; how == "ok" {
			return nil
		}
	}
	if on, _ := fs.ReadFile(modules, module+"/parameters/nested"); bytes.ContainsAny(on, "N0") {
		how = fmt.Sprintf("stop all VMs, and as root: modprobe -r %[1]s && modprobe %[1]s nested=1", module)
	}
	return fmt.Errorf("%w: %s", ErrNotNested, how)
}
