package main

import (
	"os"
	"strings"
	"testing"

	"github.com/duet-ft/duet/appliance/netcfg/plan"
	"github.com/duet-ft/duet/ftlink/nic/nictest"
	"github.com/duet-ft/duet/hvd/hostcfg"
	"github.com/vishvananda/netlink"
)

// TestManagementSize gives the management network no packet size, one that its NIC can't have, and jumbo frames.
func TestManagementSize(t *testing.T) {
	if !nictest.Alone(t) {
		return
	}
	nictest.Cable(t, "lan")
	nictest.Cable(t, "vm")
	if _, err := os.Stat("/sys/class/net/lan0"); err != nil {
		t.Skipf("/sys can't be mounted for this namespace: %v", err)
	}
	link := func(name string) netlink.Link {
		l, err := netlink.LinkByName(name)
		if err != nil {
			t.Fatal(err)
		}
		return l
	}
	nics, own := []plan.NIC{{Name: "lan0", MAC: link("lan0").Attrs().HardwareAddr}}, link("lan0").Attrs().MTU
	for _, c := range []struct {
		mtu, want int
		finding   string
	}{{0, own, ""}, {1 << 20, own, "doesn't take packets of 1048576 bytes"}, {9100, 9100, ""}} {
		r, managed, err := arrange(nics, &hostcfg.Config{MTU: c.mtu})
		if !managed || err != nil {
			t.Fatalf("mtu %d: managed %t, %v", c.mtu, managed, err)
		}
		if nic, br := link("lan0").Attrs().MTU, link(plan.Bridge).Attrs().MTU; nic != c.want || br != c.want {
			t.Errorf("mtu %d: the NIC has %d and the bridge %d, want %d", c.mtu, nic, br, c.want)
		}
		if found := sizeFindings(r); (len(found) > 0) != (c.finding != "") || len(found) > 0 && !strings.Contains(found[0].Line, c.finding) {
			t.Errorf("mtu %d: %+v", c.mtu, found)
		}
	}
	if err := join("vm0", link(plan.Bridge), false); err != nil {
		t.Fatal(err)
	}
	if _, _, err := arrange(nics, &hostcfg.Config{MTU: 9100}); err != nil { // as after each change of a link
		t.Fatal(err)
	}
	if got := link(plan.Bridge).Attrs().MTU; got != 9100 {
		t.Errorf("with a port for smaller packets the bridge has %d", got)
	}
}
