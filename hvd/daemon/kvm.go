package daemon

import (
	"cmp"
	"fmt"
	"sync"

	"github.com/duet-ft/duet/hvd/daemon/internal/journal"
	"github.com/duet-ft/duet/hvd/daemon/platform"
	"github.com/duet-ft/duet/hvd/volume"
)

// kvm is whether this host can run VMs, and with what.
type kvm struct {
	measure func() (platform.Hardware, error)
	report  *journal.Reporter

	mu       sync.Mutex
	hardware platform.Hardware
	line     string // "ok", or what is wrong
}

func newKVM(measure func() (platform.Hardware, error), report *journal.Reporter) *kvm {
	return &kvm{measure: measure, report: report, line: "not looked at yet"}
}

// state returns what the host has, and "ok" or why it can run no VM.
func (k *kvm) state() (platform.Hardware, string) {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.hardware, k.line
}

// cpus is how many processors the host has. An unknown count limits no VM.
func (k *kvm) cpus() int {
	h, _ := k.state()
	return cmp.Or(h.CPUs, volume.MaxCPUs)
}

// look looks at the host once, and says whether VMs can run.
func (k *kvm) look() bool {
	h, err := k.measure()
	line := "ok"
	if err != nil {
		line = fmt.Sprintf("no KVM: %v", err)
	}
	k.mu.Lock()
	k.hardware, k.line = h, line
	k.mu.Unlock()
	if err == nil {
		line = fmt.Sprintf("KVM is there, %d MiB of memory, locator %s (%s)", h.MemoryMiB, h.Locator, h.LocatorWhy)
	}
	k.report.LogChange("kvm", line)
	return err == nil
}

// memoryForVMs is the host's memory in MiB, less what a mirror needs.
func (d *core) memoryForVMs() int {
	hardware, _ := d.kvm.state()
	if d.config().Mirror != nil {
		return max(0, hardware.MemoryMiB-MirrorMiB)
	}
	return hardware.MemoryMiB
}
