package main

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/image/compile"
	"github.com/duet-ft/duet/image/guest"
	"github.com/duet-ft/duet/image/lab/qemu"
	"github.com/duet-ft/duet/image/nested"
	"github.com/duet-ft/duet/image/progress"
	"github.com/duet-ft/duet/image/tier"
)

// stock has Debian 13's kernel and its QEMU 10. Under QEMU 7.2, KVM needs our patch 0002.
var stock = guest.Variant{
	Name: "stock", Suite: "trixie", Packages: []string{"qemu-system-x86", "linux-image-amd64", "busybox-static"},
}

// modules are in the order of loading.
const modules = "netfs 9pnet 9pnet_virtio 9p virtio_blk failover net_failover virtio_net " +
	"tun llc stp bridge irqbypass kvm ccp kvm-amd"

// slowClock overstates the TSC's rate, so the computer's time passes several times more slowly. Else
// its one emulated CPU does little but the ticks and heartbeats of two hosts and a guest.
const slowClock = " tsc=reliable tsc_early_khz=10000000"

// emulatedParts leaves out the two tests with UEFI, whose writes of CR8 can abort QEMU unless KVM has
// patch 0002, and TestSMPLongLog, a much longer TestSMPSmallGuest. TestInHost runs all three.
const emulatedParts = "Manuals|HyperV|Clock|SixWith|failover|host-test|SmallGuest|Debian"

// qemuLauncher starts that QEMU, here and in the emulated computer.
const qemuLauncher = `#!/bin/sh
usr='%s/usr'
lib=$usr/lib/x86_64-linux-gnu
exec "$lib/ld-linux-x86-64.so.2" --library-path "$lib" "$usr/bin/qemu-system-x86_64" \
	-L "$usr/share/qemu" -L "$usr/share/seabios" "$@"
`

func check(t *testing.T, errs ...error) {
	t.Helper()
	if err := errors.Join(errs...); err != nil {
		t.Fatal(err)
	}
}

// TestOnStockKernel runs the command as an ordinary user of an emulated computer with Debian's own
// kernel. Only the build happens outside. -only is passed on.
func TestOnStockKernel(t *testing.T) {
	tier.In(t, "nightly", tier.Cost{Cores: 2, Minutes: 20})
	*only = cmp.Or(*only, emulatedParts)
	shared := runComputer(t)
	read := func(name string) string {
		b, err := os.ReadFile(filepath.Join(shared, name))
		check(t, err)
		return string(b)
	}
	for name, want := range map[string]string{
		"absent":    `^make kvm: there is no /dev/kvm.*\nstatus 1\n$`,
		"forbidden": `^make kvm: you may not open /dev/kvm.*\nstatus 1\n$`,
		"output":    `^A small guest runs, and so does nested(?s:.*)\nPassed: .*\n$`,
	} {
		if got := read(name); !regexp.MustCompile(want).MatchString(got) {
			t.Errorf("%s: got %q, want %s", name, got, want)
		}
	}
	if before, after := read("before"), read("after"); before != after {
		t.Errorf("the computer's disk or network was used; before:\n%safter:\n%s", before, after)
	}
	left, err := os.ReadDir(filepath.Join(shared, "left"))
	check(t, err)
	for _, file := range left {
		if file.Name() != *report {
			t.Errorf("%s was left behind", file.Name())
		}
	}
	if regexp.MustCompile(*only).MatchString("host-test") {
		var got api.HostTest
		check(t, json.Unmarshal([]byte(read("left/"+*report)), &got))
		moved := func(f api.Finding) bool { return f.What == api.TestCheckpoints && f.Grade != api.Missing }
		if !got.Passed() || !slices.ContainsFunc(got.Results, moved) {
			t.Errorf("the report: %+v", got)
		}
	}
}

// runComputer runs testdata/init.sh, and returns the directory that it has written to.
func runComputer(t *testing.T) (shared string) {
	ctx, log := t.Context(), func(line string) { t.Log(line) }
	files, err := stock.Extract(ctx, log)
	check(t, err, guest.ReadyForMinimal(ctx, log))
	shared = t.TempDir()
	built, launcher := filepath.Join(shared, "built"), filepath.Join(shared, "qemu-system-x86_64")
	check(t, os.Mkdir(built, 0o755), os.WriteFile(launcher, fmt.Appendf(nil, qemuLauncher, files), 0o755))
	check(t, build(ctx, built, log), compile.File(ctx, filepath.Join(built, "kvmcheck"), "."))
	kernels, err := filepath.Glob(filepath.Join(files, "boot/vmlinuz-*"))
	if len(kernels) != 1 {
		t.Fatal("want one kernel:", kernels, err)
	}
	m, err := qemu.Start(qemu.Config{
		Name: "computer", Program: launcher, Dir: t.TempDir(), MemoryMiB: 3000, Console: t.Output(),
		Kernel: kernels[0], Initrd: stockInitrd(t, files), Cmdline: nested.Cmdline + " loglevel=3" + slowClock,
		Extra: []string{
			"-no-reboot", "-global", "x86_64-cpu.pclmulqdq=off", // emulated AES-GCM is slow
			"-virtfs", "local,mount_tag=cache,security_model=none,readonly=on,path=" + filepath.Dir(files),
			"-virtfs", "local,mount_tag=shared,security_model=none,path=" + shared,
			"-blockdev", "null-co,node-name=disk,read-zeroes=on", "-device", "virtio-blk-pci,drive=disk",
			"-device", "virtio-net-pci,romfile=", // connected to nothing
		},
	})
	check(t, err)
	ctx, cancel := progress.ContextFor(ctx, m.Watch, 2*time.Hour)
	defer cancel()
	_, err = m.Wait(ctx, regexp.MustCompile(`reboot: Power down`), 0)
	if check(t, m.Kill()); err != nil {
		t.Fatal(err, "\n", m.Err())
	}
	return shared
}

func stockInitrd(t *testing.T, files string) string {
	content := map[string][]byte{
		"settings": fmt.Appendf(nil, "modules='%s' cache='%s' only='%s'\n", modules, filepath.Dir(files), *only),
	}
	add := func(name, path string) (err error) {
		content[name], err = os.ReadFile(path)
		return err
	}
	check(t, add("init", "testdata/init.sh"), add("busybox", filepath.Join(files, "usr/bin/busybox")))
	check(t, filepath.WalkDir(filepath.Join(files, "usr/lib/modules"), func(path string, _ fs.DirEntry, err error) error {
		if name, ok := strings.CutSuffix(filepath.Base(path), ".ko.xz"); ok && slices.Contains(strings.Fields(modules), name) {
			return add(name, path)
		}
		return err
	}))
	var b bytes.Buffer
	path := filepath.Join(t.TempDir(), "initrd")
	check(t, nested.WriteInitrd(&b, content), os.WriteFile(path, b.Bytes(), 0o644))
	return path
}
