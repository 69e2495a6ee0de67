// Package platform is what a host runs on: its hardware, network interfaces, consoles and the file system for its settings.
//
// # Place
//
// hvd/daemon asks it, for the API and for the check of the host (hvd/daemon/internal/monitor/checkup).
package platform

import (
	"cmp"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/duet-ft/duet/ftlink/nic"
	"github.com/duet-ft/duet/hvd/daemon/internal/monitor/checkup"
	"github.com/duet-ft/duet/hvd/hostcfg"
	"golang.org/x/sys/unix"
)

const sysNet = "/sys/class/net"

// What a NIC is used for.
const (
	Management = "management"
	Direct     = "direct"
	Storage    = "storage"
)

// NICs are the Ethernet interfaces that are backed by a device. Use is set for the management network's.
func NICs() (list []checkup.NIC) {
	all, err := net.Interfaces()
	if err != nil {
		return nil
	}
	for _, i := range all {
		if _, err := os.Stat(filepath.Join(sysNet, i.Name, "device")); err != nil || len(i.HardwareAddr) != 6 {
			continue
		}
		n := checkup.NIC{Name: i.Name, MAC: i.HardwareAddr.String(), MTU: i.MTU}
		carrier, _ := os.ReadFile(filepath.Join(sysNet, i.Name, "carrier")) // not to be read while it is down
		n.Carrier = strings.TrimSpace(string(carrier)) == "1"
		// The bridge, a bond or a VLAN is on top of it.
		if above, _ := filepath.Glob(filepath.Join(sysNet, i.Name, "upper_*")); len(above) > 0 {
			n.Use = Management
		}
		n.Addresses = reached(i.Name)
		list = append(list, n)
	}
	return list
}

// UsedNICs adds to NICs what host.json uses them for. absent are those that it names for storage, and that aren't there.
func UsedNICs(cfg *hostcfg.Config, nics []checkup.NIC) (list []checkup.NIC, absent []string) {
	list = slices.Clone(nics)
	there := map[string]bool{}
	for i, n := range list {
		if s := cfg.StorageAt(n.Name, n.MAC); s != nil {
			there[s.NIC] = true
			list[i].Use = cmp.Or(n.Use, Storage)
		}
	}
	for _, s := range cfg.Storage {
		if !there[s.NIC] {
			absent = append(absent, s.NIC)
		}
	}
	return list, absent
}

// Addresses are those of the management network at which the API can be reached.
func Addresses() []string { return reached(hostcfg.Bridge) }

// Station returns this host's hardware address on the management network, and its link-local addresses there.
func Station() (mac string, linkLocal []string) {
	if i, err := net.InterfaceByName(hostcfg.Bridge); err == nil {
		mac = i.HardwareAddr.String()
	}
	for _, ip := range nic.LinkLocals(hostcfg.Bridge) {
		linkLocal = append(linkLocal, ip.String())
	}
	return mac, linkLocal
}

// reached are the addresses of an interface that are valid beyond its own cable.
func reached(name string) (list []string) {
	for _, ip := range nic.Addresses(name) {
		if !ip.IsLinkLocalUnicast() {
			list = append(list, ip.String())
		}
	}
	return list
}

// InMemory says that a directory is on no real disk: on one that is a file in memory, as on a host that was booted over the
// network, or on none, as where /perm can't be used.
func InMemory(dir string) bool {
	var fs unix.Statfs_t
	if err := unix.Statfs(dir, &fs); err == nil && fs.Type == unix.TMPFS_MAGIC {
		return true
	}
	var st unix.Stat_t
	if err := unix.Stat(dir, &st); err != nil {
		return false
	}
	disk, err := os.Readlink(fmt.Sprintf("/sys/dev/block/%d:%d", unix.Major(st.Dev), unix.Minor(st.Dev)))
	return err == nil && strings.Contains(disk, "/block/loop")
}

// Damaged is what is wrong with the file system at /perm; empty if nothing is.
func Damaged(fs unix.Statfs_t) string {
	if fs.Flags&unix.ST_RDONLY != 0 {
		return "damaged, and now read-only: changes are lost at the next boot"
	}
	return ""
}
