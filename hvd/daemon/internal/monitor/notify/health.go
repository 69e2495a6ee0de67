package notify

import (
	"context"
	"errors"
	"fmt"
	"reflect"
	"strings"
	"time"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/daemon/internal/monitor/alert"
	"github.com/duet-ft/duet/hvd/hostcfg"
)

// lostBeats is how many heartbeats in a row must fail to be a fault.
const lostBeats = 3

// checkAfter is how long a channel may be idle before it is tested, by its state. The first check
// leaves the network time to come up.
var checkAfter = map[string]time.Duration{
	"": 2 * time.Minute, api.StateOK: 24 * time.Hour, api.StateWarning: time.Hour, api.StateFailed: 10 * time.Minute,
}

// health is a destination's state, as its delivery attempts show it.
type health struct {
	state    string    // empty before the first attempt; a warning if some recipients fail
	failures int       // in a row
	idle     time.Time // the first status after the last attempt
	checking bool
}

func (h *health) note(err error) {
	h.state, h.failures, h.idle = api.StateFailed, h.failures+1, time.Time{}
	if err == nil {
		h.state, h.failures = api.StateOK, 0
	} else if errors.Is(err, errPartly) || errors.Is(err, errDeferred) {
		h.state = api.StateWarning
	}
}

func sameChannel(a, b *hostcfg.Alerts, ch int) bool {
	of := func(a *hostcfg.Alerts) any {
		return [...]any{alert.Mail: a.Mail, alert.Webhook: a.Webhook, alert.Syslog: a.Syslog, beat: a.Heartbeat}[ch]
	}
	return a.CA == b.CA && reflect.DeepEqual(of(a), of(b))
}

// check tests an idle channel. A failed one gets a test message, since only a delivery proves that
// it works again, and the partner may be sending all real alerts. The lock must be held.
func (s *Service) check(ctx context.Context, ch alert.Channel, now time.Time, host api.Host) {
	h, to := &s.health[ch], s.senders[ch]
	if h.idle.IsZero() {
		h.idle = now
	}
	if to == nil || h.checking || now.Sub(h.idle) < checkAfter[h.state] || s.core.Queued(ch) > 0 {
		return
	}
	m := alert.Test(host, now)
	m.Unasked = true
	switch {
	case h.state == api.StateFailed:
		h.checking = true
		s.start(ctx, ch, m, func(bool) { h.checking = false })
	case to.probe != nil:
		h.checking = true
		idle := h.idle
		s.attempts.Go(func() {
			err := to.probe.attempt(ctx, m, attemptLimit)
			s.mu.Lock()
			defer s.mu.Unlock()
			h.checking = false
			if ctx.Err() == nil && h.idle.Equal(idle) { // unless a delivery has ended meanwhile
				delivered := s.states[ch].Delivered
				s.note(ch, to, err)
				s.states[ch].Delivered = delivered
			}
		})
	}
}

// silenced reports whether this host can't deliver alerts. It then withholds its heartbeat, so that
// the external monitor raises the alarm. Syslog confirms nothing, so it can't make up for a failed
// channel. The lock must be held.
func (s *Service) silenced() (failed bool) {
	for ch := range alert.Channels {
		if s.health[ch].state == api.StateFailed {
			failed = true
		} else if s.senders[ch] != nil && ch != alert.Syslog {
			return false
		}
	}
	return failed
}

// title begins the text of a destination's component.
func title(c api.AlertChannel) string {
	return fmt.Sprintf("Alerts from host %s by %s", c.Host, c.Kind)
}

// recallFaults restores the channels' faults after a restart, from their active alerts.
func (s *Service) recallFaults() {
	active, _ := s.core.List()
	for _, a := range active {
		for ch, to := range s.senders {
			if why, ok := strings.CutPrefix(a.Text, title(s.states[ch])+" fail: "); ok && to != nil {
				s.states[ch].Error, s.health[ch] = why, health{state: a.Severity, failures: lostBeats}
			}
		}
	}
}

// Components returns a component for each destination. none means that no channel is set up.
func (s *Service) Components() (list []api.Component, none bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.damaged != nil {
		return []api.Component{{
			Kind: api.ComponentAlerts, Host: s.cfg.Host, State: api.StateWarning, Reason: api.ReasonBadSettings,
			Text: s.damaged.Error(), Fix: "Set the alerts again, with duet host set or in the web UI",
		}}, false
	}
	none = true
	for ch := range beat + 1 {
		if s.senders[ch] == nil {
			continue
		}
		none = none && ch == beat
		state, h := s.states[ch], s.health[ch]
		c := api.Component{Kind: api.ComponentAlerts, Host: state.Host, Name: state.Kind, State: api.StateOK, Text: title(state) + " go to " + state.Target}
		if state.Error != "" && (ch != beat || h.failures >= lostBeats) {
			c.State, c.Reason, c.Text = h.state, api.ReasonAlertsUndelivered, title(state)+" fail: "+state.Error
			c.Fix = "Check alerts." + state.Kind + " in the settings, and its server. Then run duet alert test"
			if ch == beat { // a failed heartbeat loses no alert
				c.State = api.StateWarning
			}
		}
		list = append(list, c)
	}
	return list, none
}
