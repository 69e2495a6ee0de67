package qemu

import (
	"fmt"
	"os/exec"
	"sync"
)

// installedVersion is what QEMU prints for -version. It is empty without QEMU, which Start reports.
var installedVersion = sync.OnceValue(func() string {
	out, _ := exec.Command(binary, "-version").Output()
	return string(out)
})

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
