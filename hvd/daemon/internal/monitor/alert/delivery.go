package alert

import (
	"slices"
	"time"

	"github.com/duet-ft/duet/hvd/api"
)

// Channel is a delivery method. Its values index arrays in reports and in the stored ledger.
type Channel int

const (
	Mail Channel = iota
	Webhook
	Syslog
	Channels
)

func (ch Channel) String() string { return [...]string{"mail", "webhook", "syslog"}[ch] }

const (
	// Changes wait for gather, so that one cause makes one message: the hosts' session ends about
	// ten seconds after a failover. They wait up to gatherLimit while more are imminent, and
	// resolutions wait up to recoveryLimit while VMs recover.
	gather        = 20 * time.Second
	gatherLimit   = time.Minute
	recoveryLimit = time.Hour
	// The pause after a failed delivery doubles from firstRetry to lastRetry.
	firstRetry, lastRetry = 10 * time.Second, 10 * time.Minute
	// stale is the age at which an undelivered resolved alert is dropped.
	stale = 7 * 24 * time.Hour
	// remindAfter is when a failure that lasts is sent again.
	remindAfter = 24 * time.Hour
)

// outlet is this host's state of a channel. Its times are on Core.clock.
type outlet struct {
	configured bool
	// turn is even when the host whose name sorts first may send. Only the holder increments it.
	turn    uint64
	sending []Entry // the entries of the delivery in progress
	// These are the times since which any change, and any raised alert, has been waiting, or nil.
	newsSince, alarmSince *time.Duration
	pause, retryAt        time.Duration
}

// Configure sets whether this host has a channel. It also ends the channel's backoff, so that
// changed settings are tried at once.
func (c *Core) Configure(ch Channel, configured bool) {
	o := &c.outlets[ch]
	o.configured, o.pause, o.retryAt = configured, 0, 0
}

// news returns the entries that a channel has yet to deliver.
func (c *Core) news(ch Channel) (list []Entry) {
	for _, e := range c.ledger {
		if e.Sent[ch].Phase < e.Phase && (e.active() || c.now.Sub(*e.Until) < stale) || e.reminds(ch, c.now) {
			list = append(list, e)
		}
	}
	return list
}

// reminds reports whether a reminder is due. Most warnings get none, as owners may accept them.
func (e Entry) reminds(ch Channel, now time.Time) bool {
	failure := e.Severity == api.StateFailed || e.Reason == api.AlertVMUnprotected || e.Reason == api.ReasonAlertsUndelivered
	return e.active() && failure && now.Sub(time.Unix(e.Sent[ch].At, 0)) >= remindAfter
}

// Queued is how many alerts a channel has yet to deliver.
func (c *Core) Queued(ch Channel) int { return len(c.news(ch)) }

// Next returns the message that this host is to deliver now, if there is one. It is called after
// each Observe, and a message is followed by Done.
func (c *Core) Next(ch Channel) (m Message, ok bool) {
	o, news := &c.outlets[ch], c.news(ch)
	alarm := slices.ContainsFunc(news, func(e Entry) bool { return e.active() || e.Sent[ch].Phase < e.Phase-1 })
	waited, alarmed := c.waited(&o.newsSince, len(news) > 0), c.waited(&o.alarmSince, alarm)
	if len(news) == 0 || o.sending != nil {
		return m, false
	}
	able := o.configured && c.clock >= o.retryAt
	if !c.alone() && (!urgent(news) || alarmed < urgentTurn) {
		first := c.status.Host.Name < c.status.Host.Peer
		if !c.partner.synced || c.partner.sending[ch] || first != (o.turn%2 == 0) {
			return m, false
		}
		if !able && c.partner.has[ch] {
			o.turn++
		}
	}
	// A crash that waited for more news would be resolved by then, and never be sent as a failure.
	crash := slices.ContainsFunc(news, func(e Entry) bool { return e.active() && e.Reason == api.AlertVMCrashed })
	switch {
	case able && urgent(news):
	case !able, alarm && (alarmed < gather || c.imminent && !crash && alarmed < gatherLimit),
		!alarm && (waited < gather || (c.imminent || c.recovering) && waited < recoveryLimit):
		return m, false
	}
	o.sending = news
	alerts := make([]api.Alert, len(news))
	for i, e := range news {
		alerts[i] = c.current(e)
	}
	m = compose(c.status, c.now, alerts, flapping(news))
	m.Active, _ = c.List()
	for _, e := range news {
		if !e.active() && e.Sent[ch].Phase < e.Phase-1 {
			m.Missed = append(m.Missed, e.Key)
		}
	}
	return m, true
}

// waited returns for how long a condition has held.
func (c *Core) waited(since **time.Duration, holds bool) time.Duration {
	if !holds {
		*since = nil
		return 0
	}
	if *since == nil {
		*since = new(c.clock)
	}
	return c.clock - **since
}

// flapping returns the longest settle time of the active entries that have recurred, or 0.
func flapping(entries []Entry) (longest time.Duration) {
	for _, e := range entries {
		if e.active() && e.Flaps > 0 {
			longest = max(longest, e.settle())
		}
	}
	return longest
}

// Done records the outcome of the delivery that Next began.
func (c *Core) Done(ch Channel, delivered bool) {
	o := &c.outlets[ch]
	sent := o.sending
	o.sending = nil
	if !delivered {
		o.pause = min(max(2*o.pause, firstRetry), lastRetry)
		o.retryAt = c.clock + o.pause
		return
	}
	o.pause, o.newsSince, o.alarmSince = 0, nil, nil
	for _, s := range sent {
		if e, kept := c.ledger[s.Key]; kept {
			e.Sent[ch] = e.Sent[ch].then(s.Phase, c.now)
			c.put(e)
		}
	}
}
