package main

import (
	"errors"
	"io"
	"net"
	"os"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/hostcfg"
	"github.com/duet-ft/duet/image/internal/native"
)

// directNIC is the one whose tap a fast host hands to the lab.
const directNIC = 1

// openOffloading makes a tap as native.Ends describes it.
func openOffloading(name string) (int, error) {
	const headerSize = 12
	fd, err := openTap(name, unix.IFF_VNET_HDR)
	if err != nil {
		return 0, err
	}
	return fd, errors.Join(
		unix.IoctlSetPointerInt(fd, unix.TUNSETVNETHDRSZ, headerSize),
		unix.IoctlSetInt(fd, unix.TUNSETOFFLOAD, unix.TUN_F_CSUM|unix.TUN_F_TSO4|unix.TUN_F_TSO6),
	)
}

// relayAPI serves native.APISocket.
func relayAPI() error {
	const path = "/perm/" + native.APISocket
	_ = os.Remove(path) // of the last boot
	l, err := net.Listen("unix", path)
	if err != nil {
		return err
	}
	go func() {
		for near, err := l.Accept(); err == nil; near, err = l.Accept() {
			far, err := net.DialTCP("tcp", nil, &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1), Port: api.Port})
			if err != nil {
				near.Close()
				continue
			}
			go func() { _, _ = io.Copy(far, near); far.Close() }()
			go func() { _, _ = io.Copy(near, far); near.Close() }()
		}
	}()
	return nil
}

// sendEnds makes the rest of native.Ends, and sends them to the lab.
func (n *network) sendEnds(cfg native.Fast) error {
	const name = "clients"
	clients, err := openOffloading(name)
	if err != nil {
		return err
	}
	defer unix.Close(clients)
	port, portErr := netlink.LinkByName(name)
	bridge, err := netlink.LinkByName(hostcfg.Bridge)
	if err := errors.Join(portErr, err); err != nil {
		return err
	}
	portal := &netlink.Addr{IPNet: netlink.NewIPNet(cfg.Portal.Addr().AsSlice())}
	if err := errors.Join(netlink.LinkSetMaster(port, bridge), netlink.LinkSetUp(port), netlink.AddrAdd(loopback, portal)); err != nil {
		return err
	}
	listener, err := net.ListenTCP("tcp", net.TCPAddrFromAddrPort(cfg.Portal))
	if err != nil {
		return err
	}
	defer listener.Close()
	volume, err := listener.File()
	if err != nil {
		return err
	}
	defer volume.Close()
	return unix.Sendmsg(native.ControlFile, []byte{0}, unix.UnixRights(n.nics[directNIC].fd, clients, int(volume.Fd())), nil, 0)
}
