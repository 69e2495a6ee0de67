package power

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/daemon/internal/admit"
	"github.com/duet-ft/duet/hvd/daemon/internal/partner/link"
	"github.com/duet-ft/duet/hvd/daemon/internal/partner/v020"
)

// ShutDownHost implements ops.ShutDownHost.
func (s *Service) ShutDownHost(ctx context.Context, _ string, r api.ShutdownRequest) (api.Shutdown, error) {
	return s.begin(ctx, v020.Shutdown{Force: r.Force})
}

// ShutDownPair implements ops.ShutDownPair. It begins only if both hosts' policies accept it.
func (s *Service) ShutDownPair(ctx context.Context, r api.ShutdownRequest) (api.Shutdown, error) {
	order, peer := v020.Shutdown{Pair: true, Force: r.Force}, s.cfg.Link.Partner()
	answer := s.ask(ctx, order)
	if err := answer.Err(); err != nil {
		return api.Shutdown{}, err
	}
	if peer == "" {
		return s.accept(order, answer), nil
	}
	_, err := link.Call[api.Shutdown](ctx, s.cfg.Link, v020.CallShutDown, order)
	refusal := new(api.Error)
	errors.As(err, &refusal)
	switch {
	case err == nil:
		out := s.accept(order, answer)
		out.Hosts = slices.Sorted(slices.Values([]string{s.cfg.Name, peer}))
		out.Line = "the guests shut down in reverse start order, and then both hosts power off"
		return out, nil
	case refusal.Reason == api.ReasonPartnerDown || refusal.Reason == api.ReasonUndecided:
		alone := admit.Request{Action: admit.ShutDownAlone, Force: r.Force}
		if err := s.cfg.Gate.Ask(ctx, alone).Err(); err != nil {
			return api.Shutdown{}, err
		}
		out := s.accept(order, answer)
		out.Line += fmt.Sprintf("; host %s doesn't answer: if it is on, it starts them again", peer)
		return out, nil
	case r.Force: // The partner would start the VMs parked here, so they may as well move there.
		out := s.accept(v020.Shutdown{Force: true}, answer)
		out.Line += fmt.Sprintf("; host %s stays on: %v", peer, err)
		return out, nil
	}
	return api.Shutdown{}, err
}

func (s *Service) ask(ctx context.Context, o v020.Shutdown) api.Admission {
	r := admit.Request{Action: admit.ShutDownHost, Force: o.Force}
	if o.Pair {
		r.Action = admit.ShutDownPair
	}
	return s.cfg.Gate.Ask(ctx, r)
}

// begin starts this host's part of a shutdown, unless the policy refuses it.
func (s *Service) begin(ctx context.Context, o v020.Shutdown) (api.Shutdown, error) {
	answer := s.ask(ctx, o)
	if err := answer.Err(); err != nil {
		return api.Shutdown{}, err
	}
	return s.accept(o, answer), nil
}

func (s *Service) accept(o v020.Shutdown, answer api.Admission) api.Shutdown {
	s.mu.Lock()
	defer s.mu.Unlock()
	m := &s.machine
	m.Host, m.Pair, m.Force = m.Host || !o.Pair, m.Pair || o.Pair, m.Force || o.Force
	s.save()
	line := "host %s powers off when its VMs have left"
	if m.Pair {
		line = "the guests shut down in reverse start order, and then host %s powers off"
	} else if m.Force {
		line = "host %s powers off when its VMs have left; those that can't are shut down, and start again where they can"
	}
	line = fmt.Sprintf(line, s.cfg.Name)
	if waits := answer.Waits(); waits != "" {
		line += "; it waits while " + waits
	}
	return api.Shutdown{Hosts: []string{s.cfg.Name}, Line: line}
}
