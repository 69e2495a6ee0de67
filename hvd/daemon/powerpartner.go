package daemon

import (
	"context"
	"strings"
	"time"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/daemon/internal/partner/link"
	"github.com/duet-ft/duet/hvd/daemon/internal/power/shutdown"
	"github.com/duet-ft/duet/hvd/daemon/internal/supervise"
	"github.com/duet-ft/duet/hvd/volume"
)

const (
	// reportCall exchanges a powerReport for the partner's.
	reportCall = "power report"
	// reportLimit bounds that, and reportLasts is for how long a report counts.
	reportLimit = 3 * time.Second
	reportLasts = 10 * time.Second
)

// powerReport is what the hosts tell each other of their power.
type powerReport struct {
	shutdown.Report
	Off bool `json:"off,omitempty"` // it is the host's last one
	// MirrorParked asks the partner, which is shutting down too, to park its mirror.
	MirrorParked bool `json:"mirror_parked,omitempty"`
	// For people, as in api.Host.
	ShuttingDown string     `json:"shutting_down,omitempty"`
	UPSLine      string     `json:"ups_line,omitempty"`
	UPSReason    api.Reason `json:"ups_reason,omitempty"`
}

// report is this host's.
func (p *power) report() powerReport {
	p.mu.Lock()
	defer p.mu.Unlock()
	r := powerReport{Report: p.out.Report, UPSLine: p.ups.line, UPSReason: p.ups.reason}
	if s := p.machine.State; s.Going() {
		r.ShuttingDown = strings.TrimSuffix(s.Cause()+"; "+p.out.Waits, "; ")
	}
	return r
}

// keepReporting tells the partner until ctx ends. A host without a UPS is silent until it shuts
// down, and tells once that it no longer does.
func (p *power) keepReporting(ctx context.Context) {
	for owed := false; supervise.Sleep(ctx, min(powerEvery, p.d.opt.Poll)); {
		r := p.report()
		if news := r.Going() || r.UPSLine != ""; news || owed {
			owed = !p.exchange(ctx, r) && owed || news
		}
	}
}

// exchange reports whether the partner has answered.
func (p *power) exchange(ctx context.Context, own powerReport) bool {
	ctx, cancel := context.WithTimeout(ctx, reportLimit)
	defer cancel()
	asked := time.Now()
	r, err := link.Call[powerReport](ctx, p.d.link, reportCall, own)
	if err == nil {
		p.learn(r, asked)
	}
	return err == nil
}

func (p *power) serveReport(ctx context.Context, r powerReport) (powerReport, error) {
	p.learn(r, time.Now())
	if r.MirrorParked && p.state().Going() {
		p.parkMirror(ctx, true)
	}
	if r.Off {
		p.d.report.Emit(api.EventPartner, api.ReasonPartnerOff, "", "peer", p.d.link.Partner(), "detail", r.Cause())
	}
	return p.report(), nil
}

// learn keeps a report that the partner made no earlier than at, unless a later one has come.
func (p *power) learn(r powerReport, at time.Time) {
	r.ShuttingDown, r.UPSLine, r.UPSReason = api.OneLine(r.ShuttingDown), api.OneLine(r.UPSLine), api.Reason(api.OneLine(string(r.UPSReason)))
	r.Guests = r.Guests[:min(len(r.Guests), volume.MaxVMs)]
	session := p.d.link.State()
	p.mu.Lock()
	defer p.mu.Unlock()
	if at.After(p.heard) && !(p.partner.Off && p.inSession(session)) {
		p.partner, p.heard, p.session = r, at, session.Since
	}
}

// inSession reports whether the partner's report is from the present session. With the lock held.
func (p *power) inSession(s link.State) bool { return s.Up() && p.session == s.Since }

// recent returns the partner's report if it still counts, else nil. With the lock held.
func (p *power) recent(s link.State) *shutdown.Report {
	if !p.inSession(s) || p.partner.Off || time.Since(p.heard) > reportLasts {
		return nil
	}
	r := p.partner.Report
	return &r
}

// describePartner adds its shutdown and its UPS. That it was shut down is told until it is back.
func (p *power) describePartner(to *api.Partner) {
	s := p.d.link.State()
	p.mu.Lock()
	defer p.mu.Unlock()
	switch r := p.partner; {
	case r.Off && (!s.Up() || p.inSession(s)):
		to.PoweredOff = r.Cause()
	case p.recent(s) != nil:
		to.ShuttingDown, to.UPS, to.UPSReason = r.ShuttingDown, r.UPSLine, r.UPSReason
	}
}
