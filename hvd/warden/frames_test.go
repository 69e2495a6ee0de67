package warden

import (
	"errors"
	"net"
	"os"
	"os/exec"
	"syscall"
	"testing"
	"time"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/duet-ft/duet/hvd/hostcfg"
)

// ownNetwork runs the test again in a network namespace of its own, and says whether this is that run.
func ownNetwork(t *testing.T) bool {
	const inside = "DUET_TEST_OWN_NETWORK"
	if os.Getenv(inside) != "" {
		return true
	}
	if os.Geteuid() != 0 {
		t.Skip("taps need root")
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

// waitTap waits until the VM's tap is on, in a bridge, and as wanted. If it never is, the test's time-out shows where it waits.
func waitTap(wanted func(*netlink.LinkAttrs) bool) *netlink.LinkAttrs {
	for ; ; time.Sleep(time.Millisecond) {
		if l, err := netlink.LinkByName("duet0"); err == nil && l.Attrs().MasterIndex != 0 && l.Attrs().Flags&net.FlagUp != 0 && wanted(l.Attrs()) {
			return l.Attrs()
		}
	}
}

// experiment is the header of a broadcast with the EtherType for experiments (IEEE 802).
const experiment = "\xff\xff\xff\xff\xff\xff" + "\x02\x00\x00\x00\x00\x01" + "\x88\xb5"

// broadcast sends a frame with each text on the bridge.
func broadcast(t *testing.T, texts ...string) {
	t.Helper()
	bridge, err := netlink.LinkByName(hostcfg.Bridge)
	if err != nil {
		t.Fatal(err)
	}
	fd, err := unix.Socket(unix.AF_PACKET, unix.SOCK_RAW|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer unix.Close(fd)
	for _, text := range texts {
		if err := unix.Sendto(fd, []byte(experiment+text), 0, &unix.SockaddrLinklayer{Ifindex: bridge.Attrs().Index}); err != nil && !errors.Is(err, unix.ENOBUFS) { // callers repeat it
			t.Fatal(err)
		}
	}
}

// hear broadcasts a text until the guest gets it.
func hear(t *testing.T, frames net.Conn, text string) {
	t.Helper()
	for buf := make([]byte, 2048); ; {
		broadcast(t, text)
		_ = frames.SetReadDeadline(time.Now().Add(10 * time.Millisecond)) // the read reports a closed socket
		n, err := frames.Read(buf)
		switch {
		case err != nil && !errors.Is(err, os.ErrDeadlineExceeded):
			t.Fatal(err)
		case string(buf[:max(n, 0)]) == experiment+text:
			return
		}
	}
}

// A secondary goes live with the tap and the socket that it has, also if the bridge was made anew.
func TestSecondaryKeepsItsTap(t *testing.T) {
	if !ownNetwork(t) {
		return
	}
	addBridge := func() error {
		return netlink.LinkAdd(&netlink.Bridge{LinkAttrs: netlink.LinkAttrs{Name: hostcfg.Bridge, Flags: net.FlagUp}})
	}
	if err := addBridge(); err != nil {
		t.Fatal(err)
	}
	c := clientOf(t, lonely(t))
	used := 0
	fresh := func(a *netlink.LinkAttrs) bool { return a.Index != used }
	for _, anew := range []bool{false, true} {
		frames, err := c.OpenTap(false)
		if err != nil {
			t.Fatal(err)
		}
		ready := waitTap(fresh)
		hear(t, frames, "early")
		if anew {
			if err := errors.Join(netlink.LinkDel(&netlink.Bridge{LinkAttrs: netlink.LinkAttrs{Index: ready.MasterIndex}}), addBridge()); err != nil {
				t.Fatal(err)
			}
		}
		live := c.TakeOver(false, frames)
		if live.FramesErr != nil || live.Frames != frames {
			t.Fatalf("the guest has another socket: %v", live.FramesErr)
		}
		if used = waitTap(fresh).Index; used != ready.Index {
			t.Errorf("the guest has tap %d, and %d was ready", used, ready.Index)
		}
		hear(t, frames, "late")
		frames.Close()
	}
	for _, err := netlink.LinkByName("duet0"); err == nil; _, err = netlink.LinkByName("duet0") {
		time.Sleep(time.Millisecond) // the test's time-out shows a tap that stays without a guest
	}
}
