package trial

import (
	"cmp"
	"time"

	"github.com/duet-ft/duet/hvd/api"
)

// AskRestart starts a user's restart with the present release, unless h.Policy refuses it. The
// guests leave first, and come back afterwards. With force it waits for nothing, and a trial that is
// under way has failed. The request isn't stored, so an updater that restarts has forgotten it.
func (m *Machine) AskRestart(h Health, now time.Duration, force bool) error {
	if !force {
		if err := cmp.Or(h.Policy.Err(), m.refuseBusy(), h.refusal()); err != nil {
			return err
		}
	}
	m.asIs, m.force = true, force
	m.wait(now)
	m.hear(h.Policy, now)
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
	case now-m.since < Grace && (m.force || len(m.guests) == 0 && m.policy.Waits() == ""):
		m.missing = "a moment"
		return Nothing
	case m.force:
		return Restart
	case m.policy.Reason == api.ReasonOnlyCopy:
		m.Stay(m.policy.Text)
		return Nothing
	}
	return m.leaving(h, now, Restart)
}
