// Package sensors measures what a host's fitness depends on: the carrier of the VMs' network,
// whether the gateway answers, and the kernel's counts of memory and PCIe errors.
//
// # Place
//
// hvd/daemon passes the results to package fitness. hvd/warden reads them for a VM's process when
// the hosts lose contact, since the daemon would notice too late.
package sensors

import (
	"io/fs"
	"path"
	"strconv"
	"strings"

	"github.com/duet-ft/duet/hvd/internal/fitness"
)

const (
	sysNet  = "sys/class/net"
	pageKiB = 4
)

// Host reads a Linux host. Its methods may be called concurrently.
type Host struct {
	Root   fs.FS  // has sys and proc
	Bridge string // that the VMs' taps are in
}

// read returns a file's text; empty if it can't be read, as devices come and go.
func (h Host) read(elem ...string) string {
	b, _ := fs.ReadFile(h.Root, path.Join(elem...))
	return strings.TrimSpace(string(b))
}

// Uplink finds the bridge's port that is no tap. The bridge's own carrier is of no use: any tap
// keeps it up.
func (h Host) Uplink() fitness.Uplink {
	ports, _ := fs.ReadDir(h.Root, path.Join(sysNet, h.Bridge, "brif")) // none before netcfg has run
	var up fitness.Uplink
	for _, p := range ports {
		if h.isTap(p.Name()) {
			continue
		}
		// A tap that has just been closed looks like a port without a carrier, so look further.
		if h.read(sysNet, p.Name(), "carrier") == "1" {
			return fitness.Uplink{Name: p.Name(), Carrier: true}
		}
		up.Name = p.Name()
	}
	return up
}

func (h Host) isTap(name string) bool {
	_, err := fs.Stat(h.Root, path.Join(sysNet, name, "tun_flags"))
	return err == nil
}

// Counters returns those that the kernel has: EDAC's for each memory controller, the pages that it
// has taken out of use, and AER's for each PCIe device.
func (h Host) Counters() (list []fitness.Counter) {
	const controllers, devices = "sys/devices/system/edac/mc", "sys/bus/pci/devices"
	add := func(kind fitness.Kind, device string, n uint64, ok bool) {
		if ok {
			list = append(list, fitness.Counter{Kind: kind, Device: device, N: n})
		}
	}
	entries, _ := fs.ReadDir(h.Root, controllers) // none without ECC
	for _, e := range entries {
		n, ok := number(h.read(controllers, e.Name(), "ce_count"), "")
		add(fitness.MemoryCorrected, e.Name(), n, ok)
		n, ok = number(h.read(controllers, e.Name(), "ue_count"), "")
		add(fitness.MemoryUncorrected, e.Name(), n, ok)
	}
	kib, ok := number(h.read("proc/meminfo"), "HardwareCorrupted:")
	add(fitness.MemoryRetired, "", kib/pageKiB, ok)
	entries, _ = fs.ReadDir(h.Root, devices)
	for _, e := range entries {
		n, ok := number(h.read(devices, e.Name(), "aer_dev_correctable"), "TOTAL_ERR_COR")
		if !ok {
			continue
		}
		add(fitness.PCIeCorrected, e.Name(), n, ok)
		n, ok = number(h.read(devices, e.Name(), "aer_dev_nonfatal"), "TOTAL_ERR_NONFATAL")
		fatal, also := number(h.read(devices, e.Name(), "aer_dev_fatal"), "TOTAL_ERR_FATAL")
		add(fitness.PCIeUncorrected, e.Name(), n+fatal, ok && also)
	}
	return list
}

// number returns the one that follows a label.
func number(text, label string) (n uint64, ok bool) {
	_, rest, _ := strings.Cut(text, label)
	words := strings.Fields(rest)
	if len(words) == 0 {
		return 0, false
	}
	n, err := strconv.ParseUint(words[0], 10, 64)
	return n, err == nil
}
