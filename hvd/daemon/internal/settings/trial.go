package settings

import (
	"context"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/duet-ft/duet/ftlink/pair"
	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/daemon/define"
	"github.com/duet-ft/duet/hvd/daemon/internal/admit"
	"github.com/duet-ft/duet/hvd/daemon/internal/partner/link"
	"github.com/duet-ft/duet/hvd/daemon/internal/settings/hostset"
	"github.com/duet-ft/duet/hvd/daemon/internal/storage"
	"github.com/duet-ft/duet/hvd/daemon/internal/supervise"
	"github.com/duet-ft/duet/hvd/internal/fitness"
	"github.com/duet-ft/duet/hvd/volume"
)

// partnerLimit is how long a host on trial waits for its partner to run the VMs. After the host's
// start, when its switch ports may not forward yet, it waits networkLimit longer.
const partnerLimit = 5 * time.Second

// partnerServes reports whether the VMs can run without this host, which is on trial.
func partnerServes(session link.State) bool {
	p := session.Partner
	if !session.Up() || p == nil || fitness.CutOff(api.Reason(session.Fitness.Reason)) {
		return false
	}
	return !slices.ContainsFunc(p.VMs, func(c api.Copy) bool {
		held := p.Drained || c.ErrorReason == api.ReasonSettingsUnconfirmed || c.ErrorReason == pair.ReasonVolumeLost
		return held && !c.Live && c.Owner != api.OwnerNobody
	})
}

// neededByVMs reports whether VMs should be running, and this host could run them with its settings
// from before the trial. VMs that were shut down with the whole pair count only once the partner
// has come and gone again, so that the hosts can start at a new site one after the other.
func (s *Service) neededByVMs(ctx context.Context, partnerLeft bool) bool {
	if s.cfg.Drained() || !locked(s.store, func(st *hostset.Store) bool { return st.Worked }) {
		return false
	}
	v, err := s.cfg.Volume.Volume()
	if err != nil {
		p := s.cfg.Link.State().Partner
		return p != nil && slices.ContainsFunc(p.VMs, func(c api.Copy) bool { return c.Live })
	}
	ctx, cancel := context.WithTimeout(ctx, partnerLimit)
	defer cancel()
	return slices.ContainsFunc(s.cfg.Definitions(), func(def volume.Definition) bool {
		block, err := define.Block(ctx, v, def)
		return err == nil && !block.Off() && (partnerLeft || !block.Parked())
	})
}

// watchTrial undoes a trial whose time is over or that keeps VMs down, and confirms one that came
// from the partner, until ctx ends.
func (s *Service) watchTrial(ctx context.Context) {
	for served, met := time.Now().Add(networkLimit), false; supervise.Sleep(ctx, min(time.Second, s.cfg.Poll)); {
		session := s.cfg.Link.State()
		met = met || session.Up()
		if partnerServes(session) {
			served = time.Now()
		}
		switch {
		case !s.store.OnTrial() || s.Restarting():
		case locked(s.store, func(st *hostset.Store) bool { return st.Expired(time.Now()) }),
			time.Since(served) > partnerLimit && s.neededByVMs(ctx, met && !session.Up()):
			if err := s.undo(ctx); err != nil {
				s.cfg.Report.LogChange("settings", api.OneLine(err.Error()))
			}
		case locked(s.store, func(st *hostset.Store) bool { return st.Adopted }):
			_ = s.confirm(ctx) // It fails until the host has the volume, which is its only test.
		}
	}
}

// awaitSession gives the partner time to reconnect after the restart that began a volume's trial.
// If the trial were confirmed first, a VM could start here before the partner has followed, and
// its secondary would keep the partner on the old volume.
func (s *Service) awaitSession(ctx context.Context) {
	if !locked(s.store, func(st *hostset.Store) bool { return st.Worked && st.Old.Has("volume") }) {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, partnerLimit)
	defer cancel()
	for !s.cfg.Link.State().Up() && supervise.Sleep(ctx, answerGrace/10) {
	}
}

// confirmForUser implements ops.ConfirmSettings.
func (s *Service) confirmForUser(ctx context.Context) error {
	s.awaitSession(ctx)
	if s.store.OnTrial() {
		if err := s.cfg.Storage.Sharing.Confirmable(ctx); err != nil {
			return err
		}
	}
	return s.confirm(ctx)
}

// confirm keeps the change that is on trial, if the host works with it. It is idempotent.
func (s *Service) confirm(ctx context.Context) error {
	refuse := func(reason api.Reason, format string, args ...any) error {
		return api.Refusef(http.StatusConflict, reason, format, args...)
	}
	confirmed, waits := false, s.waits()
	err := locked(s.store, func(st *hostset.Store) error {
		if err := s.cfg.Gate.Check(ctx, admit.ChangeSettings); err != nil {
			return err
		}
		line, outdated := s.cfg.Volume.State().Line, storage.OutdatedCopy(s.cfg.Storage.Outdated())
		switch {
		case st.Expired(time.Now()):
			return refuse(api.ReasonBusy, "the host is applying new settings: try again in a moment")
		case !st.OnTrial() && waits != "":
			return refuse(api.ReasonBusy, "the new settings wait while %s", waits)
		case !st.OnTrial() && len(st.Staged) > 0:
			return refuse(api.ReasonRestartFirst, "the change applies from the host's next restart on: confirm it then")
		case !st.OnTrial() && len(st.Undone) > 0:
			return refuse(api.ReasonSettingsUndone, "%s", st.Describe(nil, time.Now()).Undone)
		case !st.OnTrial():
			return nil
		case st.NeedsVolume && line != "ok":
			return refuse(api.ReasonBusy, "with the new settings the host has %s", line)
		case st.Worked && !st.Adopted && st.Old.Has("volume") && outdated != nil:
			return outdated
		}
		confirmed = true
		return st.Confirm(time.Now())
	})
	if confirmed {
		s.cfg.Volume.Wake() // The VMs get their processes now.
	}
	return err
}

// ConfirmByStart ends a trial for a forced start of a VM while the partner is gone. The request
// shows that users reach the host, and confirm checks the volume.
func (s *Service) ConfirmByStart(ctx context.Context) error {
	if err := s.cfg.Gate.Check(ctx, admit.ConfirmByStart); err != nil {
		return err
	}
	return s.confirm(ctx)
}

// undo returns to the settings before the trial, or drops the staged ones that would go on trial.
func (s *Service) undo(ctx context.Context) error {
	return locked(s.store, func(st *hostset.Store) error {
		if err := s.cfg.Gate.Check(ctx, admit.ChangeSettings); err != nil {
			return err
		}
		paths, err := st.Undo()
		if len(paths) > 0 {
			s.reportUndone(paths)
			s.restartSoon(admit.RevertSettings)
		}
		return err
	})
}

func (s *Service) reportUndone(paths []string) {
	if len(paths) > 0 {
		s.cfg.Report.Emit(api.EventCommand, api.ReasonSettingsUndone, "", "settings", strings.Join(paths, ", "))
	}
}
