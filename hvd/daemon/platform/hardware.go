package platform

import (
	"bytes"
	"cmp"
	"fmt"
	"os"
	"runtime"
	"strings"

	"github.com/duet-ft/duet/hvd/daemon/internal/monitor/checkup"
	"github.com/duet-ft/duet/hvd/internal/smp"
	"github.com/duet-ft/duet/hvd/kvm"
	"github.com/duet-ft/duet/hvd/locate"
	"github.com/duet-ft/duet/hvd/vcpu"
	"github.com/duet-ft/duet/hvd/volume"
	"golang.org/x/sys/unix"
)

// Hardware is what a host offers to VMs.
type Hardware struct {
	MemoryMiB int
	// Locator is how a guest is stopped where it makes no exit: "pmu", "trap", or "resync" without our kernel.
	Locator string
	// LocatorWhy says in one line what the host's performance counters have to do with it.
	LocatorWhy string
	// CPU is the processor's name, Virtual "SVM", "VMX" or empty, and Nested says that it has nested page tables.
	CPU       string
	Virtual   string
	Nested    bool
	Microcode string // its version
	// CPUs is the number of logical processors; 0: not known. Features is what they offer to
	// guests, in the form that hosts exchange.
	CPUs     int
	Features string
	// LacksOfV3 says what the processor lacks for guests with x86-64-v3; empty if nothing.
	LacksOfV3 string
	// Undriven are disk controllers and network cards without a driver.
	Undriven []checkup.Device
}

// Measure opens KVM and measures the memory. It also has the processor count branches exactly. The memory is known with an error about KVM, too.
func Measure() (Hardware, error) {
	cpuinfo, _ := os.ReadFile("/proc/cpuinfo") // what it doesn't tell is told as not known
	h := processor(cpuinfo)
	if h.CPUs = runtime.NumCPU(); vcpu.Emulated() { // an emulator runs them in turn anyway
		h.CPUs = max(h.CPUs, volume.MaxCPUs)
	}
	h.Undriven = undriven("/sys/bus/pci/devices")
	var info unix.Sysinfo_t
	if err := unix.Sysinfo(&info); err != nil {
		return h, fmt.Errorf("memory: %w", err)
	}
	h.MemoryMiB = int(uint64(info.Totalram) * uint64(info.Unit) >> 20)
	h.Locator = "none"
	s, err := kvm.Open()
	if err != nil {
		return h, err
	}
	defer s.Close()
	leaves, err := s.SupportedCPUID()
	if err != nil {
		return h, err
	}
	h.Features, h.Locator = smp.FeaturesOf(leaves).String(), "resync"
	flags := s.Supported()
	if flags&kvm.FlagCR3 != 0 {
		h.Locator = "trap"
	}
	if flags == 0 {
		h.LocatorWhy = "this kernel counts no traps: it isn't Duet's"
		return h, nil
	}
	if _, err := vcpu.Choose(vcpu.V3, leaves); err != nil {
		h.LacksOfV3 = err.Error()
	}
	unprepared := locate.Prepare()
	if event, err := locate.Probe(s); err != nil {
		h.LocatorWhy = "no pmu: " + cmp.Or(unprepared, err).Error()
	} else {
		h.Locator, h.LocatorWhy = "pmu", "the counters of this "+event.Name+" passed the self-test"
	}
	return h, nil
}

// processor reads what Linux says of the first processor: its name, "SVM", "VMX" or neither, whether it has nested page
// tables, and the microcode's version.
func processor(cpuinfo []byte) (h Hardware) {
	first, _, _ := bytes.Cut(cpuinfo, []byte("\n\n"))
	for line := range strings.Lines(string(first)) {
		name, value, _ := strings.Cut(line, ":")
		value = strings.TrimSpace(value)
		switch strings.TrimSpace(name) {
		case "model name":
			h.CPU = value
		case "microcode":
			h.Microcode = value
		case "flags", "vmx flags":
			for _, f := range strings.Fields(value) {
				switch f {
				case "svm":
					h.Virtual = "SVM"
				case "vmx":
					h.Virtual = "VMX"
				case "npt", "ept":
					h.Nested = true
				}
			}
		}
	}
	return h
}
