package warden

import (
	"context"
	"errors"
	"net"
	"os"
	"os/exec"
	"syscall"
	"testing"
	"time"

	"github.com/vishvananda/netlink"

	"github.com/duet-ft/duet/hvd/hostcfg"
)

// ownNetwork runs the test again in a network namespace of its own, and says whether this is that run.
func ownNetwork(t *testing.T) bool {
	const inside = "DUET_TEST_OWN_NETWORK"
	if os.Getenv(inside) != "" {
		return true
	}
	if _, err := os.Stat("/dev/net/tun"); err != nil || os.Geteuid() != 0 {
		t.Skip("taps need root and /dev/net/tun")
	}
	cmd := exec.CommandContext(t.Context(), os.Args[0], "-test.run=^"+t.Name()+"$", "-test.timeout=5m")
	cmd.Env, cmd.SysProcAttr = append(os.Environ(), inside+"=1"), &syscall.SysProcAttr{Cloneflags: syscall.CLONE_NEWNET}
	if out, err := cmd.CombinedOutput(); errors.Is(err, syscall.EPERM) {
		t.Skip("no network namespace can be made here")
	} else if err != nil {
		t.Errorf("%v\n%s", err, out)
	}
	return false
}

// waitTap waits until the VM's tap is in a bridge and on, or off, and returns its index. If it never is, the test's time-out shows where it waits.
func waitTap(on bool) int {
	for ; ; time.Sleep(time.Millisecond) {
		if l, err := netlink.LinkByName("duet0"); err == nil && l.Attrs().MasterIndex != 0 && on == (l.Attrs().Flags&net.FlagUp != 0) {
			return l.Attrs().Index
		}
	}
}

// TestSpareTap: a copy that follows has a tap that is off, goes live with that very one, and gets another one when the guest has left.
func TestSpareTap(t *testing.T) {
	if !ownNetwork(t) {
		return
	}
	bridge := &netlink.Bridge{LinkAttrs: netlink.LinkAttrs{Name: hostcfg.Bridge}}
	if err := netlink.LinkAdd(bridge); err != nil {
		t.Fatal(err)
	}
	c := clientOf(t, lonely(t))
	ctx, cancel := context.WithCancel(t.Context())
	kept := make(chan struct{})
	go func() { c.KeepTap(ctx); close(kept) }()
	for _, anew := range []bool{false, true} {
		spare := waitTap(false)
		if anew {
			if err := errors.Join(netlink.LinkDel(bridge), netlink.LinkAdd(bridge)); err != nil {
				t.Fatal(err)
			}
		}
		live := c.GoLive()
		if live.FramesErr != nil {
			t.Fatal(live.FramesErr)
		}
		if got := waitTap(true); got != spare {
			t.Errorf("the guest has tap %d, and %d was ready", got, spare)
		}
		live.Frames.Close()
	}
	waitTap(false)
	cancel()
	<-kept
	if _, err := netlink.LinkByName("duet0"); err == nil {
		t.Error("a tap stays without a guest")
	}
}
