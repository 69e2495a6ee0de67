package partner

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"syscall"
	"time"

	"github.com/duet-ft/duet/ftlink/nic"
	"github.com/duet-ft/duet/ftlink/pairing"
	"github.com/duet-ft/duet/hvd/daemon/internal/supervise"
	"golang.org/x/sys/unix"
)

// allNodes is the group of all nodes of a link (RFC 4291, section 2.7.1).
var allNodes = netip.MustParseAddr("ff02::1")

// retry is the pause before a socket that failed is opened again: the NIC may be down still.
const retry = time.Second

// A neighbour is dialled every dialAgain, for at most dialPatience.
const (
	dialPatience = 6 * time.Second
	dialAgain    = 100 * time.Millisecond
)

// maxAddresses limits how many of a NIC's addresses send beacons.
const maxAddresses = 4

// bind makes a socket see the traffic of one NIC only.
func bind(nic string) func(network, address string, c syscall.RawConn) error {
	return func(_, _ string, c syscall.RawConn) error {
		if nic == "" {
			return nil
		}
		var err error
		if e := c.Control(func(fd uintptr) {
			err = unix.SetsockoptString(int(fd), unix.SOL_SOCKET, unix.SO_BINDTODEVICE, nic)
		}); e != nil {
			return e
		}
		return err
	}
}

func (n NIC) listen() netip.Addr {
	if n.Listen.IsValid() {
		return n.Listen
	}
	return netip.IPv6Unspecified()
}

// dial connects to a neighbour. It retries, because just after a boot the neighbour may not listen
// yet, or duplicate address detection may still run here (RFC 4862, section 5.4: EADDRNOTAVAIL).
func (s *Search) dial(ctx context.Context, n pairing.Neighbour) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, dialPatience)
	defer cancel()
	for {
		c, err := s.dialOnce(ctx, n)
		if err == nil || !errors.Is(err, unix.EADDRNOTAVAIL) && !errors.Is(err, unix.ECONNREFUSED) {
			return c, err
		}
		if !supervise.Sleep(ctx, dialAgain) {
			return nil, err
		}
	}
}

func (s *Search) dialOnce(ctx context.Context, n pairing.Neighbour) (net.Conn, error) {
	d := net.Dialer{Control: bind(n.NIC)}
	address := n.Address
	if n.NIC != "" {
		address = address.WithZone(n.NIC)
	}
	return d.DialContext(ctx, "tcp", netip.AddrPortFrom(address, uint16(s.cfg.Port)).String())
}

// accept serves the runs that other hosts begin on a NIC, until ctx ends.
func (s *Search) accept(ctx context.Context, nic NIC) {
	for ctx.Err() == nil {
		lc := net.ListenConfig{Control: bind(nic.Name)}
		l, err := lc.Listen(ctx, "tcp", netip.AddrPortFrom(nic.listen(), uint16(s.cfg.Port)).String())
		if err == nil {
			stop := context.AfterFunc(ctx, func() { l.Close() })
			s.acceptFrom(ctx, l, nic.Name)
			stop()
			l.Close()
		}
		supervise.Sleep(ctx, retry)
	}
}

func (s *Search) acceptFrom(ctx context.Context, l net.Listener, nic string) {
	for {
		c, err := l.Accept()
		if err != nil {
			return
		}
		select {
		case s.runs <- struct{}{}:
			go func() {
				defer func() { <-s.runs }()
				s.serve(ctx, c, nic)
			}()
		default:
			c.Close()
		}
	}
}

// beacons sends and receives beacons on a NIC until ctx ends.
func (s *Search) beacons(ctx context.Context, nic NIC) {
	for ctx.Err() == nil {
		lc := net.ListenConfig{Control: bind(nic.Name)}
		p, err := lc.ListenPacket(ctx, "udp6", fmt.Sprintf("[::]:%d", s.cfg.Port))
		if err != nil {
			supervise.Sleep(ctx, retry)
			continue
		}
		life, cancel := context.WithCancel(ctx)
		stop := context.AfterFunc(life, func() { p.Close() })
		go s.send(life, p, nic.Name)
		s.receive(p, nic.Name)
		cancel()
		stop()
		p.Close()
		supervise.Sleep(ctx, retry)
	}
}

// send sends a beacon each second, from each address that the NIC has.
func (s *Search) send(ctx context.Context, p net.PacketConn, name string) {
	to := net.UDPAddrFromAddrPort(netip.AddrPortFrom(allNodes.WithZone(name), uint16(s.cfg.Port)))
	var last [maxAddresses]signedBeacon
	for ctx.Err() == nil {
		list := nic.LinkLocals(name)
		for i, a := range list[:min(len(list), maxAddresses)] {
			// A beacon that is lost is repeated in a second.
			_, _ = p.WriteTo(s.beacon(a, &last[i]), to)
		}
		supervise.Sleep(ctx, pairing.BeaconEvery)
	}
}

// receive records beacons until the socket is closed.
func (s *Search) receive(p net.PacketConn, nic string) {
	b := make([]byte, pairing.MaxBeacon+1)
	var known beaconCache
	for {
		n, from, err := p.ReadFrom(b)
		if err != nil {
			return
		}
		u, ok := from.(*net.UDPAddr)
		if !ok {
			continue
		}
		if beacon, ok := known.parse(b[:n], u.AddrPort().Addr()); ok {
			s.hear(beacon, nic)
		}
	}
}

// beaconCache has a NIC's latest valid beacons: the neighbour's, and this host's, which loop back.
type beaconCache []signedBeacon

// parse is pairing.ParseBeacon without the signature check for a cached beacon.
func (c *beaconCache) parse(p []byte, from netip.Addr) (pairing.Beacon, bool) {
	for _, s := range *c {
		if bytes.Equal(s.bytes, p) && s.beacon.Address == from.WithZone("") {
			return s.beacon, true
		}
	}
	b, ok := pairing.ParseBeacon(p, from)
	if ok {
		*c = append((*c)[max(0, len(*c)+1-2*maxAddresses):], signedBeacon{b, bytes.Clone(p)})
	}
	return b, ok
}
