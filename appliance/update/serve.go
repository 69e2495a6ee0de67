package main

import (
	"context"
	"errors"
	"io"
	"net/http"

	"github.com/duet-ft/duet/appliance/bundle"
	"github.com/duet-ft/duet/appliance/release"
	"github.com/duet-ft/duet/appliance/update/trial"
	"github.com/duet-ft/duet/hvd/api"
)

// maxBundle is as much as a bundle can have, in bytes, and what is read of one that is refused: a client that is still sending
// wouldn't hear why.
const maxBundle = 700 << 20

// handler serves the part of the host's API that hvd/api.Update describes.
func (p *program) handler() http.Handler {
	mux := http.NewServeMux()
	mux.HandleFunc("GET /v1/update", func(w http.ResponseWriter, _ *http.Request) { answer(w, p.state(), nil) })
	mux.HandleFunc("PUT /v1/update", func(w http.ResponseWriter, r *http.Request) {
		err := p.receive(r.Context(), r.Body, r.URL.Query().Get("again") != "")
		_, _ = io.Copy(io.Discard, io.LimitReader(r.Body, maxBundle))
		answer(w, p.state(), err)
	})
	mux.HandleFunc("POST /v1/update/try", func(w http.ResponseWriter, r *http.Request) {
		err := p.try(r.Context())
		answer(w, p.state(), err)
	})
	mux.HandleFunc("POST /v1/update/restart", func(w http.ResponseWriter, r *http.Request) {
		err := p.askRestart(r.Context(), r.URL.Query().Get("force") != "")
		answer(w, p.state(), err)
	})
	mux.HandleFunc("PUT /v1/update/schedule", func(w http.ResponseWriter, r *http.Request) {
		err := p.setSchedule(http.MaxBytesReader(w, r.Body, 4<<10))
		answer(w, p.state(), err)
	})
	mux.HandleFunc("/", api.NotFound)
	return mux
}

func answer(w http.ResponseWriter, u api.Update, err error) {
	if err != nil {
		status := http.StatusConflict
		if e, ok := errors.AsType[*api.Error](err); ok && e.Status == http.StatusServiceUnavailable || errors.Is(err, trial.ErrUnknown) {
			status = http.StatusServiceUnavailable
		}
		api.WriteError(w, api.ErrorOf(status, err))
		return
	}
	api.WriteJSON(w, u)
}

func (p *program) state() api.Update {
	u := api.Update{Version: release.Version, Number: release.Number, Trouble: p.trouble, Phase: api.UpdateIdle}
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.slots != nil {
		u.Slot, u.Runs = p.slots.running.String(), p.m.Runs.ID
	}
	u.Phase = string(p.m.Phase)
	if p.m.Restarts() {
		u.Phase = api.UpdateRestart
	}
	u.Waits, u.Last, u.Failed = p.m.Waits(), p.m.Last, p.m.Failed
	if p.m.Phase != trial.Idle {
		u.Next, u.NextID, u.Tries, u.Again = p.m.Bundle.Version, p.m.Bundle.ID, p.m.Tries, p.m.Again
	}
	if p.schedule != nil {
		u.Schedule = p.schedule.String()
	}
	return u
}

// receive puts a bundle into the slot that isn't in use.
func (p *program) receive(ctx context.Context, body io.Reader, again bool) error {
	if err := p.takes(ctx); err != nil {
		return err
	}
	p.look(ctx) // for what the partner speaks
	b, err := p.accept(body, func(next trial.Bundle) error {
		if why := p.m.SetAside(next.ID); why != "" && !again {
			return api.Refusef(http.StatusConflict, api.ReasonUpdateRefused, "%s", why)
		}
		return nil
	})
	if err != nil {
		return err
	}
	if err := p.store(ctx, b); err != nil {
		return api.Refusef(http.StatusConflict, api.ReasonUpdateRefused, "%v", err)
	}
	return nil
}

// accept reads the manifest and begins to receive, if nothing speaks against it.
func (p *program) accept(body io.Reader, check func(trial.Bundle) error) (*bundle.Reader, error) {
	policy := bundle.Policy{Root: p.root, KeyFloor: release.KeyFloor, Machine: release.Machine, Floor: release.Floor}
	p.mu.Lock()
	policy.PeerProtocol = p.speaks
	p.mu.Unlock()
	b, err := bundle.Open(body, policy) // it may come slowly
	if err != nil {
		return nil, api.Refusef(http.StatusConflict, api.ReasonUpdateRefused, "%v", err)
	}
	m := b.Manifest()
	next := trial.Bundle{ID: m.ID(), Version: m.Version, Number: m.Number, Guests: m.Guests}
	p.mu.Lock()
	defer p.mu.Unlock()
	if busy := p.m.Busy(); busy != "" { // Another request may have come since the policy's answer.
		return nil, api.Refusef(http.StatusConflict, api.ReasonBusy, "not now: %s", busy)
	}
	if err := check(next); err != nil {
		return nil, err
	}
	p.m.Receive(next)
	if err := p.keep(); err != nil {
		p.m.Received(err.Error()) // or the host would wait for the rest of it for ever
		return nil, err
	}
	return b, nil
}

// store writes what was accepted.
func (p *program) store(ctx context.Context, b *bundle.Reader) error {
	err := p.slots.receive(ctx, b)
	why := ""
	if err != nil {
		why = err.Error()
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.m.Received(why)
	if kept := p.keep(); err == nil {
		err = kept
	}
	return err
}

func (p *program) try(ctx context.Context) error {
	if err := p.updatable(); err != nil {
		return err
	}
	health := p.request(ctx, api.ActionTryUpdate)
	p.mu.Lock()
	defer p.mu.Unlock()
	if err := p.m.Ask(health, p.uptime()); err != nil {
		return err
	}
	err := p.keep()
	if err != nil { // who asked hears that it isn't tried
		p.m.Untried(err.Error())
	}
	return err
}
