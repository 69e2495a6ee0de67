package trial

import (
	"net/http"
	"time"

	"github.com/duet-ft/duet/hvd/api"
)

// AskRestart has the host restart with the release that it has, for a user: its guests leave first, and come back after it. An
// error says why not. With force it waits for nothing, and a trial that is under way has failed. Nothing of it is kept: a
// program that is started anew has forgotten it.
func (m *Machine) AskRestart(h Health, now time.Duration, force bool) error {
	if !force {
		if why := m.Busy(); why != "" {
			return api.Refusef(http.StatusConflict, api.ReasonBusy, "%s", why)
		}
		if err := h.unclear(); err != nil {
			return err
		}
		if h.OnlyCopy != "" {
			return api.Refusef(http.StatusConflict, api.ReasonOnlyCopy, "%s", h.OnlyCopy)
		}
		if alone := h.alone(); len(alone) > 0 {
			return api.Refusef(http.StatusConflict, api.ReasonEndsVMs, "a restart would end %s, which no other host protects: shut it down first, or wait until it is protected", list(alone))
		}
	}
	m.asIs, m.force = true, force
	m.wait(now)
	m.guests, m.known = h.Guests, true
	return nil
}

// Stay has the host not restart, unless that was forced.
func (m *Machine) Stay(why string) {
	if m.asIs && !m.force {
		m.asIs, m.Failed = false, true
		m.Last = "the host didn't restart: " + why
	}
}

// Restarts says that the host is about to restart as it is.
func (m *Machine) Restarts() bool { return m.asIs }

// Forced says that this restart waits for nothing.
func (m *Machine) Forced() bool { return m.asIs && m.force }

// restartAsIs waits until the host can restart.
func (m *Machine) restartAsIs(h Health, now time.Duration) Do {
	switch {
	case now-m.since < Grace && (m.force || len(m.guests) == 0):
		m.missing = "a moment"
		return Nothing
	case m.force:
		return Restart
	case m.onlyCopy != "":
		m.Stay(m.onlyCopy)
		return Nothing
	case now-m.since > Patience && len(m.guests) > 0:
		m.Stay(list(m.guests) + " can't leave it")
		return Nothing
	}
	return m.leaving(h, now, Restart)
}
