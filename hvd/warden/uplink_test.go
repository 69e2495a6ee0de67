package warden

import (
	"testing"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/duet-ft/duet/hvd/hostcfg"
)

func TestUplinkIsWhatLiesBelowTheBridge(t *testing.T) {
	backup := &netlink.BondSlave{State: netlink.BondStateBackup}
	links := []netlink.Link{
		&netlink.Device{LinkAttrs: netlink.LinkAttrs{Index: 1, Name: "eth0", MasterIndex: 4, Slave: backup}},
		&netlink.Device{LinkAttrs: netlink.LinkAttrs{Index: 2, Name: "eth1"}},
		&netlink.Bridge{LinkAttrs: netlink.LinkAttrs{Index: 3, Name: hostcfg.Bridge}},
		&netlink.Bond{LinkAttrs: netlink.LinkAttrs{Index: 4, Name: "bond0"}},
		&netlink.Vlan{LinkAttrs: netlink.LinkAttrs{Index: 5, Name: "vlan0", MasterIndex: 3, ParentIndex: 4}},
		&netlink.Tuntap{LinkAttrs: netlink.LinkAttrs{Index: 6, Name: "duet3", MasterIndex: 3}},
	}
	for i, counts := range []bool{true, false, false, true, true, false} {
		was := uplinkOf(links)
		if links[i].Attrs().RawFlags = unix.IFF_LOWER_UP; (uplinkOf(links) != was) != counts {
			t.Errorf("a carrier on %s: from %q to %q", links[i].Attrs().Name, was, uplinkOf(links))
		}
	}
	was := uplinkOf(links)
	if backup.State = netlink.BondStateActive; uplinkOf(links) == was {
		t.Error("another active NIC changes nothing")
	}
}
