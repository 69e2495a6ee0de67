package vmproc

import (
	"encoding/binary"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/duet-ft/duet/ftlink/wire"
	"github.com/duet-ft/duet/hvd/board"
	"github.com/duet-ft/duet/hvd/hostcfg"
	"github.com/duet-ft/duet/hvd/tap"
	"github.com/duet-ft/duet/hvd/warden"
)

// This file builds a network of Linux's own parts: a bridge as the switch, a namespace with a real
// broker for each host, and a namespace for each end of a TCP connection.

const (
	partVariable = "DUET_TEST_PART"
	switchName   = "switch"
	// protectedAddress is that of the hosts, which no guest may claim.
	protectedAddress = "192.0.2.10"
)

func succeed(t *testing.T, errs ...error) {
	t.Helper()
	for _, err := range errs {
		if err != nil {
			t.Fatal(err)
		}
	}
}

// waitFor waits for a condition. The test's time-out shows one that never holds.
func waitFor(holds func() bool) {
	for !holds() {
		time.Sleep(2 * time.Millisecond)
	}
}

// part returns a command that runs the test again in new namespaces.
func part(t *testing.T, name string) *exec.Cmd {
	cmd := exec.CommandContext(t.Context(), os.Args[0], "-test.v", "-test.run=^"+t.Name()+"$", "-test.timeout=2m")
	cmd.Env = append(os.Environ(), partVariable+"="+name)
	cmd.SysProcAttr = &syscall.SysProcAttr{Unshareflags: syscall.CLONE_NEWNET | syscall.CLONE_NEWNS}
	return cmd
}

// besideSwitch runs the test again beside a switch of its own, and reports whether this is that run.
func besideSwitch(t *testing.T) bool {
	switch os.Getenv(partVariable) {
	case switchName:
		succeed(t, netlink.LinkAdd(bridgeNamed(switchName)))
		return true
	case "broker":
		serveAsBroker(t)
		return false
	}
	if os.Geteuid() != 0 {
		t.Skip("taps need root")
	}
	out, err := part(t, switchName).CombinedOutput()
	t.Logf("%s", out)
	succeed(t, err)
	return false
}

func bridgeNamed(name string) *netlink.Bridge {
	b := &netlink.Bridge{LinkAttrs: netlink.NewLinkAttrs(), MulticastSnooping: new(false)}
	b.Name, b.Flags = name, net.FlagUp
	return b
}

func linkNamed(t *testing.T, name string) netlink.Link {
	t.Helper()
	l, err := netlink.LinkByName(name)
	succeed(t, err)
	return l
}

func addAddress(t *testing.T, to netlink.Link, address string) {
	a, err := netlink.ParseAddr(address + "/24")
	succeed(t, err, netlink.AddrAdd(to, a))
}

// serveAsBroker sets up a host's network, and serves the process at descriptor 3.
func serveAsBroker(t *testing.T) {
	succeed(t, unix.Mount("sysfs", "/sys", "sysfs", 0, ""), netlink.LinkAdd(bridgeNamed(hostcfg.Bridge)))
	waitFor(func() bool { _, err := netlink.LinkByName("eth0"); return err == nil })
	bridge, nic := linkNamed(t, hostcfg.Bridge), linkNamed(t, "eth0")
	addAddress(t, bridge, protectedAddress)
	succeed(t, netlink.LinkSetMaster(nic, bridge), netlink.LinkSetUp(nic))
	conn, err := net.FileConn(os.NewFile(3, "process"))
	succeed(t, err)
	// Beside a partner of the first release, a guest may bridge without router in its definition.
	dir := t.TempDir()
	w := warden.New(warden.Config{Host: &hostcfg.Config{Peer: &hostcfg.Peer{Name: "b"}}, HostConfig: dir + "/host.json", RunDir: dir, Out: os.Stdout})
	succeed(t, w.Serve(conn.(*net.UnixConn)))
}

// plugHost starts a host's broker, and returns it and the switch's port to that host.
func plugHost(t *testing.T, name string) (*warden.Client, netlink.Link) {
	ends, err := unix.Socketpair(unix.AF_UNIX, unix.SOCK_STREAM|unix.SOCK_CLOEXEC, 0)
	succeed(t, err)
	ours, theirs := os.NewFile(uintptr(ends[0]), "broker"), os.NewFile(uintptr(ends[1]), "process")
	defer ours.Close()
	defer theirs.Close()
	cmd := part(t, "broker")
	cmd.ExtraFiles, cmd.Cancel = []*os.File{theirs}, nil
	succeed(t, cmd.Start())
	cable := &netlink.Veth{LinkAttrs: netlink.NewLinkAttrs(), PeerName: "eth0", PeerNamespace: netlink.NsPid(cmd.Process.Pid)}
	cable.Name = "to-" + name
	succeed(t, netlink.LinkAdd(cable), netlink.LinkSetMaster(cable, linkNamed(t, switchName)), netlink.LinkSetUp(cable))
	conn, err := net.FileConn(ours)
	succeed(t, err)
	t.Cleanup(func() {
		conn.Close()
		succeed(t, cmd.Wait())
	})
	return warden.NewClient(conn.(*net.UnixConn)), cable
}

// portOf returns the switch's port behind which an address is, or 0.
func portOf(mac [6]byte) int {
	table, _ := netlink.NeighList(0, unix.AF_BRIDGE) // a list that was interrupted is asked for again
	i := slices.IndexFunc(table, func(n netlink.Neigh) bool { return slices.Equal(n.HardwareAddr, mac[:]) })
	if i < 0 {
		return 0
	}
	return table[i].LinkIndex
}

// linuxEnd is a network namespace with one tap, whose frames get and lose a VLAN tag on their way.
type linuxEnd struct {
	wire.Station
	tap  *tap.Tap
	work chan func()
}

func newLinuxEnd(t *testing.T, s wire.Station, address string) *linuxEnd {
	e := &linuxEnd{Station: s, work: make(chan func())}
	go func() {
		runtime.LockOSThread() // for good, since it leaves the switch's namespace
		for f := range e.work {
			f()
		}
	}()
	succeed(t, e.inside(func() (err error) {
		if err := unix.Unshare(unix.CLONE_NEWNET); err != nil {
			return err
		}
		if e.tap, err = tap.Open("eth0", ""); err != nil {
			return err
		}
		nic := linkNamed(t, "eth0")
		addAddress(t, nic, address)
		return netlink.LinkSetHardwareAddr(nic, s.MAC[:])
	}))
	return e
}

// inside runs f in the namespace.
func (e *linuxEnd) inside(f func() error) error {
	done := make(chan error)
	e.work <- func() { done <- f() }
	return <-done
}

// transmit passes each frame that Linux sends to send.
func (e *linuxEnd) transmit(send func(frame []byte)) {
	pump(e.tap, func(frame []byte) { send(board.Tagged(frame, e.VLAN)) })
}

func (e *linuxEnd) receive(frame []byte) {
	switch {
	case board.VLANOf(frame) != e.VLAN:
		return
	case e.VLAN != 0:
		frame = slices.Concat(frame[:12], frame[16:])
	}
	_ = e.tap.Write(frame) // as a wire, it may lose the frame
}

func pump(from *tap.Tap, to func(frame []byte)) {
	for buf := make([]byte, tap.MaxFrame); ; {
		n, err := from.Read(buf)
		if err != nil {
			return
		}
		to(slices.Clone(buf[:n]))
	}
}

// linuxClient is a TCP connection from a port of the switch.
type linuxClient struct {
	net.Conn
	// once drops its retransmissions, so that a test fails for a lost frame, and not for a slow one.
	once            atomic.Bool
	retransmissions atomic.Int64 // that have passed

	mu   sync.Mutex
	seen map[uint32]bool // sequence numbers of segments with data
}

// passes reports whether a frame of the client goes to the switch.
func (c *linuxClient) passes(frame []byte) bool {
	ip := frame[14:]
	if board.VLANOf(frame) != 0 {
		ip = frame[18:]
	}
	if ip[0] != 0x45 || ip[9] != unix.IPPROTO_TCP || len(ip) == 20+4*int(ip[32]>>4) {
		return true
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	sequence := binary.BigEndian.Uint32(ip[24:])
	if !c.seen[sequence] {
		c.seen[sequence] = true
		return true
	}
	if c.once.Load() {
		return false
	}
	c.retransmissions.Add(1)
	return true
}

// dialFromSwitch connects a new client to an address in a VLAN. n makes its own addresses.
func dialFromSwitch(t *testing.T, n int, vlan uint16, address string) *linuxClient {
	c := &linuxClient{seen: map[uint32]bool{}}
	end := newLinuxEnd(t, wire.Station{MAC: [6]byte{2, 0xc, 0, 0, 0, byte(n)}, VLAN: vlan}, fmt.Sprint("192.0.2.", 100+n))
	port, err := tap.Open(fmt.Sprint("client", n), switchName)
	succeed(t, err)
	go pump(port, end.receive)
	go end.transmit(func(frame []byte) {
		if c.passes(frame) {
			_ = port.Write(frame) // as a wire, it may lose the frame
		}
	})
	succeed(t, end.inside(func() (err error) {
		if c.Conn, err = net.Dial("tcp", address); err != nil {
			return err
		}
		return pinNeighbours()
	}))
	return c
}

// pinNeighbours makes the namespace's ARP entries permanent. Linux sends no more segments to a
// guest that has left its probes unanswered, and an outage on a busy computer can last that long.
func pinNeighbours() error {
	table, err := netlink.NeighList(0, unix.AF_INET)
	for _, n := range table {
		n.State = netlink.NUD_PERMANENT
		err = errors.Join(err, netlink.NeighSet(&n))
	}
	return err
}
