package qemu

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"os/exec"

	"golang.org/x/sys/unix"
)

// processor returns QEMU's arguments for the machine's CPU, and the kernel's that go with them.
func processor(cfg Config) (args []string, cmdline string) {
	if cfg.KVM {
		// Only a CPU that can't migrate has an invariant TSC, and the hosts' kernel has no kvmclock.
		// Lockstep needs exact performance counters or none, and virtual ones may not be exact.
		return []string{"-accel", "kvm", "-cpu", "host,migratable=off,pmu=off"}, "no_timer_check" + tscRate()
	}
	args = []string{"-accel", "tcg,thread=single", "-cpu", "max"}
	return append(args, cpuQuirks(versionOf(cmp.Or(cfg.Program, binary)))...), KernelQuirks
}

// tscRate tells a kernel on KVM the rate of its TSC. It can't measure that where exits are slow, as
// when this computer is a VM itself. The result is empty if KVM doesn't tell.
func tscRate() string {
	const createVM, getTSCKHz = 0xae01, 0xaea3
	dev, err := os.OpenFile("/dev/kvm", os.O_RDWR, 0)
	if err != nil {
		return ""
	}
	defer dev.Close()
	vm, err := unix.IoctlRetInt(int(dev.Fd()), createVM)
	for errors.Is(err, unix.EINTR) {
		vm, err = unix.IoctlRetInt(int(dev.Fd()), createVM)
	}
	if err != nil {
		return ""
	}
	defer unix.Close(vm)
	kHz, err := unix.IoctlRetInt(vm, getTSCKHz)
	if err != nil {
		return ""
	}
	return fmt.Sprint(" tsc=reliable tsc_early_khz=", kHz)
}

// versionOf is what QEMU prints for -version. It is empty without QEMU, which Start reports.
func versionOf(program string) string {
	out, _ := exec.Command(program, "-version").Output()
	return string(out)
}

// cpuQuirks returns the arguments that remove CMPXCHG16B from any CPU model before QEMU 10.
//
// QEMU 7.2 computes that instruction's flags from stale state. If Linux 6.12's allocator is
// interrupted just before and just after it, part of a pointer ends up in RFLAGS, and the kernel
// may crash. QEMU 10 keeps the instruction, which x86-64-v2 guests need.
func cpuQuirks(version string) []string {
	var major int
	if _, err := fmt.Sscanf(version, "QEMU emulator version %d.", &major); err == nil && major >= 10 {
		return nil
	}
	return []string{"-global", "x86_64-cpu.cx16=off"}
}
