package system

import (
	"cmp"
	"context"
	"fmt"
	"sync"

	"github.com/duet-ft/duet/hvd/daemon/internal/admit"
	"github.com/duet-ft/duet/hvd/daemon/internal/journal"
	"github.com/duet-ft/duet/hvd/daemon/platform"
	"github.com/duet-ft/duet/hvd/volume"
)

// KVM knows whether this host can run VMs, and on what hardware.
type KVM struct {
	measure func() (platform.Hardware, error)
	report  *journal.Reporter

	mu       sync.Mutex
	hardware platform.Hardware
	line     string // "ok", or what is wrong
}

// NewKVM returns one that hasn't been probed yet.
func NewKVM(measure func() (platform.Hardware, error), gate *admit.Gate, report *journal.Reporter) *KVM {
	k := &KVM{measure: measure, report: report, line: "not looked at yet"}
	gate.Watch(func(_ context.Context, _ string, f admit.Facts) {
		if _, line := k.State(); line != "ok" {
			f.Describe(admit.NoKVM, line)
		}
	}, admit.NoKVM)
	return k
}

// State returns the hardware, and "ok" or why the host can run no VM.
func (k *KVM) State() (platform.Hardware, string) {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.hardware, k.line
}

// Hardware returns what the last probe found.
func (k *KVM) Hardware() platform.Hardware {
	h, _ := k.State()
	return h
}

// CPUs returns the number of the host's processors. While that is unknown, it limits no VM.
func (k *KVM) CPUs() int { return cmp.Or(k.Hardware().CPUs, volume.MaxCPUs) }

// Probe examines the host once, and reports whether VMs can run.
func (k *KVM) Probe() bool {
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
