package warden

import (
	"context"
	"crypto/ed25519"
	"errors"
	"fmt"
	"net"
	"net/netip"

	"github.com/duet-ft/duet/ftlink/session"
	"github.com/duet-ft/duet/hvd/hostcfg"
)

var errNoSignature = errors.New("the host signs no handshake for a partner that accepts deputies")

// handleLink serves the VM's link to the other host. The jailed process can neither bind nor connect a socket, so each one stays what it is here.
func (w *Warden) handleLink() {
	var sockets session.OwnSockets
	onPath := func(kind call[endpoint, none], open func(context.Context, session.PathConfig, endpoint) (descriptors, error)) {
		handleSocket(w, kind, func(ctx context.Context, e endpoint) (descriptors, error) {
			if !w.onLink(e.NIC) || int(e.Port) != session.BasePort+w.share.Definition.Slot {
				return nil, fmt.Errorf("port %d on %.20q: %w", e.Port, e.NIC, ErrRefused)
			}
			return open(ctx, session.PathConfig{Interface: e.NIC}, e)
		})
	}
	onPath(callListenUDP, func(ctx context.Context, p session.PathConfig, e endpoint) (descriptors, error) {
		c, err := sockets.ListenUDP(ctx, p, e.Port)
		if err != nil {
			return nil, err
		}
		return handOver(c)
	})
	onPath(callListenTCP, func(ctx context.Context, p session.PathConfig, e endpoint) (descriptors, error) {
		l, err := sockets.ListenTCP(ctx, p, e.Port)
		if err != nil {
			return nil, err
		}
		return handOver(l.(*net.TCPListener))
	})
	onPath(callDialTCP, func(ctx context.Context, p session.PathConfig, e endpoint) (descriptors, error) {
		if !e.Address.Is6() || e.Address.Is4In6() || !e.Address.IsLinkLocalUnicast() {
			return nil, fmt.Errorf("a connection to %v: %w", e.Address.WithZone(""), ErrRefused)
		}
		c, err := sockets.DialTCP(ctx, p, netip.AddrPortFrom(e.Address.WithZone(e.NIC), e.Port))
		if err != nil {
			return nil, err
		}
		return handOver(c.(*net.TCPConn))
	})
	handle(w, callLinkLocals, func(_ context.Context, nic string) ([]netip.Addr, error) {
		if !w.onLink(nic) {
			return nil, fmt.Errorf("the addresses of %.20q: %w", nic, ErrRefused)
		}
		return sockets.LinkLocals(nic), nil
	})
	handle(w, callDeputy, func(_ context.Context, peer ed25519.PublicKey) (*session.Deputy, error) {
		return session.NewDeputy(w.cfg.Key, peer, w.share.Definition.UUID)
	})
	handle(w, callSign, w.sign)
}

// onLink says that a NIC is one of the link's two. The process may still have the link from before the host was paired anew.
func (w *Warden) onLink(nic string) bool {
	return nic == hostcfg.Bridge || nic == direct(w.cfg.Host) || nic == direct(w.host.Load())
}

// sign signs a handshake as the host. A process could pass for the host with that, so it is done only for a partner that accepts no deputy.
func (w *Warden) sign(_ context.Context, message []byte) ([]byte, error) {
	if w.now().Partner.Jails {
		// An honest process gets here when the partner was updated during a handshake, so this makes no event.
		return nil, errNoSignature
	}
	return session.SignHandshake(w.cfg.Key, message)
}
