//go:build bond

// This test needs a kernel with bonding: image/internal/cputest runs it in an emulated host.

package vmproc

import (
	"bytes"
	"context"
	"fmt"
	"net"
	"os"
	"os/exec"
	"syscall"
	"testing"
	"time"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/duet-ft/duet/ftlink/wire"
	"github.com/duet-ft/duet/hvd/board"
	"github.com/duet-ft/duet/hvd/event"
	"github.com/duet-ft/duet/hvd/hostcfg"
	"github.com/duet-ft/duet/hvd/machine"
	"github.com/duet-ft/duet/hvd/mem"
	"github.com/duet-ft/duet/hvd/tap"
	"github.com/duet-ft/duet/hvd/warden"
)

func noError(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// cable is a NIC of the bond. It is a tap, whose other end stands for the switch.
type cable struct{ *netlink.Tuntap }

func (c cable) carrier(t *testing.T, on int) {
	raw, err := c.Fds[0].SyscallConn()
	noError(t, err)
	noError(t, raw.Control(func(fd uintptr) { noError(t, unix.IoctlSetPointerInt(int(fd), unix.TUNSETCARRIER, on)) }))
}

// hear waits until all of them are announced on the cable. The test's time-out shows if they never are.
func (c cable) hear(t *testing.T, all []wire.Station) {
	missing := map[wire.Station]bool{}
	for _, s := range all {
		missing[s] = true
	}
	for buf := make([]byte, tap.MaxFrame); len(missing) > 0; {
		n, err := c.Fds[0].Read(buf)
		noError(t, err)
		if s, _ := sourceOf(buf[:n]); bytes.Equal(buf[:n], board.Tagged(tap.Announcement(s.MAC[:]), s.VLAN)) {
			delete(missing, s)
		}
	}
}

// bonded makes a bridge on a bond, as appliance/netcfg does. The first cable is the active one.
func bonded(t *testing.T) (bond *netlink.Bond, cables [2]cable) {
	bridge := &netlink.Bridge{LinkAttrs: netlink.LinkAttrs{Name: hostcfg.Bridge, Flags: net.FlagUp}}
	bond = netlink.NewLinkBond(netlink.LinkAttrs{Name: "bond1", Flags: net.FlagUp})
	bond.Mode, bond.Miimon = netlink.BOND_MODE_ACTIVE_BACKUP, 100
	noError(t, netlink.LinkAdd(bridge))
	noError(t, netlink.LinkAdd(bond))
	for i := range cables {
		nic := &netlink.Tuntap{Mode: netlink.TUNTAP_MODE_TAP, Flags: netlink.TUNTAP_NO_PI, Queues: 1}
		nic.Name = fmt.Sprint("eth", i)
		noError(t, netlink.LinkAdd(nic))
		noError(t, netlink.LinkSetMaster(nic, bond))
		cables[i] = cable{nic}
	}
	noError(t, netlink.LinkSetMaster(bond, bridge))
	return bond, cables
}

func TestBondChangeIsAnnounced(t *testing.T) {
	const inside = "DUET_TEST_OWN_NETWORK"
	if os.Getenv(inside) == "" {
		cmd := exec.CommandContext(t.Context(), os.Args[0], "-test.v", "-test.run=^"+t.Name()+"$", "-test.timeout=5m")
		cmd.Env, cmd.SysProcAttr = append(os.Environ(), inside+"=1"), &syscall.SysProcAttr{Cloneflags: syscall.CLONE_NEWNET}
		out, err := cmd.CombinedOutput()
		t.Logf("%s", out)
		noError(t, err)
		return
	}
	bond, cables := bonded(t)
	// Beside a partner of the first release, a guest may bridge without router in its definition.
	r := bridging(guarded(t, warden.Config{Host: &hostcfg.Config{Peer: &hostcfg.Peer{Name: "b"}}}), taggedCard, container)
	memory, err := mem.New(32 << 20)
	noError(t, err)
	devices, err := board.New(board.Config{CID: guestCID}, memory)
	noError(t, err)
	r.g.m = &machine.Machine{Board: devices}
	r.announcer.gate = context.Context.Err
	r.deliver = func(event.Entry) {} // there is no engine to take frames
	r.p.openNetwork(r.g)
	defer r.g.stop()
	for on := 0; r.framesOut.Load() == 0; on ^= 1 { // until the uplink is watched
		cables[1].carrier(t, on)
		time.Sleep(300 * time.Millisecond)
	}
	cables[1].carrier(t, 1)
	cables[0].hear(t, []wire.Station{ownCard})

	for i, c := range []struct {
		name   string
		change func()
		active int
	}{
		{"the active NIC loses its carrier", func() { cables[0].carrier(t, 0) }, 1},
		{"the other NIC gets its carrier back", func() { cables[0].carrier(t, 1) }, 1},
		{"the bond changes its NIC while both have one", func() {
			for netlink.LinkSetBondSlaveActive(cables[0].Tuntap, bond) != nil { // until the bond has seen the carrier
				time.Sleep(10 * time.Millisecond)
			}
		}, 0},
	} {
		r.announcer.mu.Lock()
		r.announcer.stop() // the last series would go on for a minute
		r.announcer.mu.Unlock()
		for n := range 100 {
			r.Sent(frameFrom(wire.Station{MAC: [6]byte{6, byte(i), byte(n)}, VLAN: uint16(n % 3)}))
		}
		all, begun := append(r.p.stations.all(), ownCard), time.Now()
		c.change()
		cables[c.active].hear(t, all)
		t.Logf("%s: %d addresses on eth%d after %v", c.name, len(all), c.active, time.Since(begun).Round(time.Millisecond))
	}
}
