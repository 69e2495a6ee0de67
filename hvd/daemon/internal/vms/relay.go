package vms

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"strconv"
	"time"

	"github.com/duet-ft/duet/ftlink/pair"
	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/daemon/internal/fleet"
	"github.com/duet-ft/duet/hvd/daemon/internal/partner/link"
	"github.com/duet-ft/duet/hvd/daemon/internal/supervise"
	"github.com/duet-ft/duet/hvd/daemon/server"
)

// A stream of a VM that runs on the partner is relayed through the partner's API. The hosts
// authenticate each other by their keys: see server.Config.Partner.

// follows reports whether a replica in this role follows a primary on the other host.
func follows(role string) bool {
	return role == "receiving" || role == "secondary" || role == "diverged"
}

// elsewhere returns a client of the partner's API if the VM runs there, and otherwise nil.
func (s *Actions) elsewhere(ctx context.Context, name string) (*api.Client, error) {
	if server.ByPartner(ctx) {
		return nil, nil
	}
	v, err := s.find(name)
	if err != nil {
		return nil, err
	}
	other, _ := s.cfg.Link.Copy(name)
	if own := s.look(ctx, v); own.Live || !follows(own.Role) && (other == nil || !other.Live) {
		return nil, nil
	}
	return s.PartnerAPI(name)
}

// PartnerAPI returns a client of the partner's API. vm is only for the error messages.
func (s *Actions) PartnerAPI(vm string) (*api.Client, error) {
	peer := s.cfg.Settings().Peer
	_, p := s.cfg.Link.Copy(vm)
	switch {
	case peer == nil:
		return nil, api.Refusef(http.StatusConflict, api.ReasonNoPartner, "VM %s doesn't run on this host", vm)
	case p == nil:
		return nil, api.Refusef(http.StatusServiceUnavailable, api.ReasonPartnerDown, "VM %s runs on host %s, which this host isn't in session with: ask host %s itself", vm, peer.Name, peer.Name)
	case !p.Serves || len(p.Addresses) == 0:
		return nil, api.Refusef(http.StatusConflict, pair.ReasonRunsElsewhere, "VM %s runs on host %s: ask that host%s", vm, peer.Name, at(p))
	}
	return api.Dial(api.Config{
		Address: p.Addresses[0], Fingerprint: api.Fingerprint(link.Key(peer)), Certificate: s.cfg.Certificate,
		DialContext: func(ctx context.Context, network, _ string) (conn net.Conn, err error) {
			ctx, cancel := context.WithTimeout(ctx, relayLimit)
			defer cancel()
			for _, a := range p.Addresses {
				if conn, err = (&net.Dialer{}).DialContext(ctx, network, net.JoinHostPort(a, strconv.Itoa(api.Port))); err == nil {
					return conn, nil
				}
			}
			return nil, err
		},
	}), nil
}

// at returns a hint on how to reach the partner, or "" if its address isn't known.
func at(p *api.Partner) string {
	if p == nil || len(p.Addresses) == 0 {
		return ""
	}
	return fmt.Sprintf(" (duet --host %s, with its token)", p.Addresses[0])
}

// ConsoleText returns a guest's last output. If the partner fails, this host's replica answers.
func (s *Actions) ConsoleText(ctx context.Context, name string) ([]byte, error) {
	if other, err := s.elsewhere(ctx, name); err == nil && other != nil {
		defer other.Close()
		if text, err := other.Console(ctx, name); err == nil {
			return text, nil
		}
	}
	v, err := s.unblocked(name)
	if err != nil {
		return nil, err
	}
	reply, err := v.Socket.Do(ctx, http.MethodGet, "/console")
	if err == nil && reply.Status != http.StatusOK {
		return nil, refusal(reply)
	}
	return reply.Body, v.Unanswered(http.StatusServiceUnavailable, err)
}

// open opens a stream to a VM, through the partner's API or to its process on this host.
func open[T any](ctx context.Context, s *Actions, name string, there func(*api.Client) (T, error), here func(v *fleet.VM) (T, error)) (none T, err error) {
	other, err := s.elsewhere(ctx, name)
	if err != nil {
		return none, err
	}
	if other != nil {
		return there(other)
	}
	v, err := s.unblocked(name)
	if err != nil {
		return none, err
	}
	return here(v)
}

// Stream implements ops.RecordVM.
func (s *Actions) Stream(ctx context.Context, name, path string) (*http.Response, error) {
	return open(ctx, s, name, func(other *api.Client) (*http.Response, error) {
		return other.Send(ctx, http.MethodGet, vmPath(name)+path)
	}, func(v *fleet.VM) (*http.Response, error) {
		a, err := v.Socket.Stream(ctx, path)
		return a, v.Unanswered(http.StatusServiceUnavailable, err)
	})
}

// Vsock implements ops.OpenVsock.
func (s *Actions) Vsock(ctx context.Context, name string, port uint32) (net.Conn, error) {
	return open(ctx, s, name, func(other *api.Client) (net.Conn, error) { return other.Vsock(ctx, name, port) }, func(v *fleet.VM) (net.Conn, error) {
		conn, err := v.Socket.Vsock(ctx, port)
		return conn, v.Unanswered(http.StatusBadGateway, err)
	})
}

// Console implements ops.OpenConsole.
func (s *Actions) Console(ctx context.Context, name string) (net.Conn, error) {
	return open(ctx, s, name, func(other *api.Client) (net.Conn, error) { return other.OpenConsole(ctx, name) }, func(v *fleet.VM) (net.Conn, error) {
		conn, err := v.Socket.Console(ctx)
		return conn, v.NoConsole(err)
	})
}

// Screen implements ops.OpenScreen.
func (s *Actions) Screen(ctx context.Context, name string) (net.Conn, error) {
	return open(ctx, s, name, func(other *api.Client) (net.Conn, error) {
		conn, err := other.OpenScreen(ctx, name)
		if err != nil {
			return nil, err
		}
		return s.untilTakeover(name, conn), nil
	}, func(v *fleet.VM) (net.Conn, error) {
		conn, err := v.Socket.Screen(ctx)
		if err != nil && !s.look(ctx, v).Screen {
			return nil, api.Refusef(http.StatusConflict, api.ReasonNoScreen, "VM %s has no screen: it gets one at its next start once both hosts are updated, or by duet vm set %s boot=firmware", name, name)
		}
		return conn, v.NoConsole(err)
	})
}

// takeoverEvery is how often a relayed stream checks whether its VM has moved to this host.
const takeoverEvery = 500 * time.Millisecond

// untilTakeover closes a relayed stream when its VM moves here. A dead host closes nothing, and a
// still screen sends nothing, so the viewer would otherwise wait for minutes.
func (s *Actions) untilTakeover(name string, conn net.Conn) net.Conn {
	ctx, cancel := context.WithCancel(context.Background())
	go func() {
		defer conn.Close()
		for supervise.Sleep(ctx, takeoverEvery) {
			if v := s.cfg.Fleet.Find(name); v == nil || v.State(ctx).Live {
				return
			}
		}
	}()
	return watched{conn, cancel}
}

// watched is a stream whose watcher closes it.
type watched struct {
	net.Conn
	end context.CancelFunc
}

func (w watched) Close() error {
	w.end()
	return nil
}

func vmPath(name string) string { return "/v1/vms/" + url.PathEscape(name) }
