package main

import (
	"context"
	"net/http"

	"github.com/duet-ft/duet/appliance/update/trial"
	"github.com/duet-ft/duet/hvd/api"
)

// without makes do with what a host can do that takes no updates: restart.
func (p *program) without() {
	s := p.read()
	s.Phase, s.Again = trial.Idle, false
	p.slots, p.m, p.kept = nil, trial.New(s, trial.Boot{}), s
}

// askRestart starts a user's restart with the present release.
func (p *program) askRestart(ctx context.Context, force bool) error {
	action := api.ActionRestartHost
	if force {
		action = ""
	}
	health := p.request(ctx, action)
	p.mu.Lock()
	defer p.mu.Unlock()
	if err := p.m.AskRestart(health, p.uptime(), force); err != nil {
		return err
	}
	p.say("a user has the host restart")
	return nil
}

// admit asks the daemon's admission policy about an action, unless that is "". p.mu must not be held,
// because the daemon reads the updater's state for its answer.
func (p *program) admit(ctx context.Context, action string) (api.Admission, error) {
	if action == "" {
		return api.Admission{}, nil
	}
	ctx, cancel := context.WithTimeout(ctx, admitLimit)
	defer cancel()
	return p.daemon.Admit(ctx, action)
}

// request returns the host's health with the policy's answer to a user's request.
func (p *program) request(ctx context.Context, action string) trial.Health {
	health := p.look(ctx)
	var err error
	if health.Policy, err = p.admit(ctx, action); err != nil {
		health.Is[trial.Daemon] = api.OneLine(err.Error())
	}
	return health
}

// updatable fails on a host that takes no updates at all.
func (p *program) updatable() error {
	if p.trouble != "" {
		return api.Refusef(http.StatusConflict, api.ReasonNoUpdates, "this host takes no updates: %s", p.trouble)
	}
	return nil
}

// takes fails if the host accepts no bundle now. A silent daemon doesn't keep out the release that
// may repair it.
func (p *program) takes(ctx context.Context) error {
	if err := p.updatable(); err != nil {
		return err
	}
	answer, _ := p.admit(ctx, api.ActionReceiveUpdate)
	return answer.Err()
}
