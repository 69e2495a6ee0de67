package pairlab

import (
	"io"
	"net"
	"net/netip"

	"github.com/duet-ft/duet/image/internal/native"
	"github.com/duet-ft/duet/image/lab"
	"github.com/duet-ft/duet/image/lab/ether"
)

// fast is what a host's init needs for Config.Fast.
func (p *Pair) fast() *native.Fast {
	if !p.cfg.Fast {
		return nil
	}
	port := netip.MustParseAddrPort(p.Target.Portal()).Port()
	return &native.Fast{Portal: netip.AddrPortFrom(netip.MustParseAddr(lab.TargetIP), port)}
}

// connectFast carries the cable's frames and the volume's connections until the hosts are off.
func (p *Pair) connectFast() {
	for _, name := range Names {
		own, peer := p.hosts[name].Native().Ends, p.hosts[peerOf(name)].Native().Ends
		go func() {
			frame := make([]byte, ether.MaxFrame)
			for n, err := own.Cable.Read(frame); err == nil; n, err = own.Cable.Read(frame) {
				_, _ = peer.Cable.Write(frame[:n]) // as a wire, it may lose the frame
			}
		}()
		go func() {
			for conn, err := own.Volume.Accept(); err == nil; conn, err = own.Volume.Accept() {
				go splice(conn, p.Target.Portal())
			}
		}()
	}
}

// splice joins a connection to a new one. Between TCP sockets, io.Copy leaves data in the kernel.
func splice(near net.Conn, address string) {
	defer near.Close()
	far, err := net.Dial("tcp", address)
	if err != nil {
		return
	}
	go func() {
		defer far.Close()
		_, _ = io.Copy(far, near) // either end may go at any time
	}()
	_, _ = io.Copy(near, far)
}
