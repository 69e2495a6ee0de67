package power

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
	// callReport exchanges this host's report for the partner's.
	callReport = "power report"
	// reportLimit bounds that call, and reportLasts is how long a report stays valid.
	reportLimit = 3 * time.Second
	reportLasts = 10 * time.Second
)

// report is what the hosts exchange about their power.
type report struct {
	shutdown.Report
	Off bool `json:"off,omitempty"` // the host sends no more
	// MirrorParked asks the partner, which is shutting down too, to park its mirror.
	MirrorParked bool `json:"mirror_parked,omitempty"`
	// These are shown to users, as in api.Host.
	ShuttingDown string     `json:"shutting_down,omitempty"`
	UPSLine      string     `json:"ups_line,omitempty"`
	UPSReason    api.Reason `json:"ups_reason,omitempty"`
}

// report returns this host's report.
func (s *Service) report() report {
	s.mu.Lock()
	defer s.mu.Unlock()
	r := report{Report: s.out.Report, UPSLine: s.ups.line, UPSReason: s.ups.reason}
	if state := s.machine.State; state.Going() {
		r.ShuttingDown = strings.TrimSuffix(state.Cause()+"; "+s.out.Waits, "; ")
	}
	return r
}

// keepReporting sends reports until ctx ends. A host without a UPS sends none until it shuts down,
// and one more if the shutdown is called off.
func (s *Service) keepReporting(ctx context.Context) {
	for owed := false; supervise.Sleep(ctx, min(stepEvery, s.cfg.Poll)); {
		r := s.report()
		if news := r.Going() || r.UPSLine != ""; news || owed {
			owed = !s.exchange(ctx, r) && owed || news
		}
	}
}

// exchange sends a report, and returns whether the partner answered.
func (s *Service) exchange(ctx context.Context, own report) bool {
	ctx, cancel := context.WithTimeout(ctx, reportLimit)
	defer cancel()
	asked := time.Now()
	r, err := link.Call[report](ctx, s.cfg.Link, callReport, own)
	if err == nil {
		s.learn(r, asked)
	}
	return err == nil
}

func (s *Service) serveReport(ctx context.Context, r report) (report, error) {
	// The mirror is parked first. A step that found the partner off and the mirror not yet parked
	// would hand the volume over to that partner.
	arrived := time.Now()
	if r.MirrorParked && s.state().Going() {
		s.parkMirror(ctx, true)
	}
	s.learn(r, arrived)
	if r.Off {
		s.cfg.Report.Emit(api.EventPartner, api.ReasonPartnerOff, "", "peer", s.cfg.Link.Partner(), "detail", r.Cause())
	}
	return s.report(), nil
}

// learn stores a report that the partner made no earlier than at, unless a later one has arrived.
func (s *Service) learn(r report, at time.Time) {
	r.ShuttingDown, r.UPSLine, r.UPSReason = api.OneLine(r.ShuttingDown), api.OneLine(r.UPSLine), api.Reason(api.OneLine(string(r.UPSReason)))
	r.Guests = r.Guests[:min(len(r.Guests), volume.MaxVMs)]
	session := s.cfg.Link.State()
	s.mu.Lock()
	defer s.mu.Unlock()
	if at.After(s.heard) && !(s.partner.Off && s.inSession(session)) {
		s.partner, s.heard, s.session = r, at, session.Since
	}
}

// inSession reports whether the partner's report is from this session. The caller holds the lock.
func (s *Service) inSession(session link.State) bool {
	return session.Up() && s.session == session.Since
}

// recent returns the partner's report if it is still valid, or nil. The caller holds the lock.
func (s *Service) recent(session link.State) *shutdown.Report {
	if !s.inSession(session) || s.partner.Off || time.Since(s.heard) > reportLasts {
		return nil
	}
	r := s.partner.Report
	return &r
}

// DescribePartner adds the partner's shutdown and UPS. A power-off is shown until it is back.
func (s *Service) DescribePartner(to *api.Partner) {
	session := s.cfg.Link.State()
	s.mu.Lock()
	defer s.mu.Unlock()
	switch r := s.partner; {
	case r.Off && (!session.Up() || s.inSession(session)):
		to.PoweredOff = r.Cause()
	case s.recent(session) != nil:
		to.ShuttingDown, to.UPS, to.UPSReason = r.ShuttingDown, r.UPSLine, r.UPSReason
	}
}
