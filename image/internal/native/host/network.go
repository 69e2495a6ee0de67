package main

import (
	"bufio"
	"errors"
	"fmt"
	"net"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/duet-ft/duet/hvd/hostcfg"
	"github.com/duet-ft/duet/image/internal/native"
	"github.com/duet-ft/duet/image/lab/ether"
)

// network is the host's NICs, set up as appliance/netcfg does it.
type network struct {
	nics   []*nic
	frozen bool
	// running is locked while the host is frozen. Its kernel isn't, and would answer for it.
	running sync.RWMutex
}

// nic is a tap whose other end is a port of the lab's.
type nic struct {
	fd        int
	unplugged atomic.Bool
}

var loopback = &netlink.Device{LinkAttrs: netlink.LinkAttrs{Index: 1}}

func newNetwork(cfg native.Config) (*network, error) {
	// Nobody else has these addresses, and detecting that would take a second of each start.
	if err := os.WriteFile("/proc/sys/net/ipv6/conf/default/accept_dad", []byte("0"), 0); err != nil {
		return nil, err
	}
	n := &network{}
	for i, c := range cfg.NICs {
		name := fmt.Sprint("eth", i)
		card, err := &nic{}, error(nil)
		if cfg.Fast != nil && i == directNIC {
			card.fd, err = openOffloading(name)
		} else {
			card, err = n.open(name, native.ControlFile+1+i, i > directNIC)
		}
		if err == nil {
			err = configure(name, c, i == 0)
		}
		if err != nil {
			return nil, fmt.Errorf("%s: %w", name, err)
		}
		n.nics = append(n.nics, card)
	}
	return n, errors.Join(
		netlink.LinkSetUp(loopback),
		netlink.RouteAdd(&netlink.Route{Gw: cfg.Gateway.AsSlice()}),
	)
}

func configure(name string, c native.NIC, bridged bool) error {
	link, err := netlink.LinkByName(name)
	if err != nil {
		return err
	}
	mac, err := net.ParseMAC(c.MAC)
	if err != nil {
		return err
	}
	errs := []error{netlink.LinkSetHardwareAddr(link, mac)}
	if bridged {
		bridge := &netlink.Bridge{LinkAttrs: netlink.NewLinkAttrs(), MulticastSnooping: new(false)}
		bridge.Name, bridge.HardwareAddr = hostcfg.Bridge, mac
		errs = append(errs, os.WriteFile("/proc/sys/net/ipv6/conf/"+name+"/disable_ipv6", []byte("1"), 0),
			netlink.LinkAdd(bridge), netlink.LinkSetMaster(link, bridge), netlink.LinkSetUp(link))
		link = bridge
	}
	if a := c.Address; a.IsValid() {
		own := &net.IPNet{IP: a.Addr().AsSlice(), Mask: net.CIDRMask(a.Bits(), a.Addr().BitLen())}
		errs = append(errs, netlink.AddrAdd(link, &netlink.Addr{IPNet: own}))
	}
	return errors.Join(append(errs, netlink.LinkSetUp(link), passForNIC(name))...)
}

func openTap(name string, flags uint16) (int, error) {
	fd, err := unix.Open("/dev/net/tun", unix.O_RDWR|unix.O_CLOEXEC|unix.O_NONBLOCK, 0)
	if err != nil {
		return 0, fmt.Errorf("open /dev/net/tun: %w", err)
	}
	request, err := unix.NewIfreq(name)
	if err != nil {
		return 0, err
	}
	request.SetUint16(unix.IFF_TAP | unix.IFF_NO_PI | flags)
	return fd, unix.IoctlIfreq(fd, unix.TUNSETIFF, request)
}

// open makes a tap, and carries its frames from and to a socket.
func (n *network) open(name string, socket int, storage bool) (*nic, error) {
	fd, err := openTap(name, 0)
	if err := errors.Join(err, unix.SetNonblock(socket, true)); err != nil {
		return nil, err
	}
	c, tap, port := &nic{fd: fd}, os.NewFile(uintptr(fd), name), os.NewFile(uintptr(socket), "port")
	in, frame, framed := bufio.NewReaderSize(port, ether.MaxFrame), make([]byte, ether.MaxFrame), []byte(nil)
	go n.carry(c, tap, func() ([]byte, error) {
		frame, err := ether.ReadFrame(in)
		// Frames from the NAS wait for the cable. A real one would resend them within seconds, but
		// the lab's TCP stack takes minutes to recover from the loss of a whole window.
		for storage && c.unplugged.Load() {
			time.Sleep(10 * time.Millisecond)
		}
		return frame, err
	})
	go n.carry(c, port, func() ([]byte, error) {
		size, err := tap.Read(frame)
		framed = ether.AppendFrame(framed[:0], frame[:size])
		return framed, err
	})
	return c, nil
}

func (n *network) carry(c *nic, to *os.File, next func() ([]byte, error)) {
	for {
		b, err := next()
		if err != nil {
			return
		}
		n.running.RLock()
		if !c.unplugged.Load() {
			_, _ = to.Write(b) // as a wire, it may lose the frame
		}
		n.running.RUnlock()
	}
}

func (n *network) freeze(on bool) {
	switch {
	case on && !n.frozen:
		n.running.Lock()
	case !on && n.frozen:
		n.running.Unlock()
	}
	n.frozen = on
}

// plug gives the NIC a carrier, or takes it.
func (c *nic) plug(in bool) error {
	c.unplugged.Store(!in)
	return unix.IoctlSetPointerInt(c.fd, unix.TUNSETCARRIER, map[bool]int{true: 1}[in])
}
