package alert

import (
	"slices"
	"strings"
	"time"

	"github.com/duet-ft/duet/ftlink/pair"
	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/daemon/internal/power/shutdown"
)

// urgentTurn is how long an urgent alert waits for a partner that has the turn but may be off.
const urgentTurn = 10 * time.Second

func shutdownKey(host string) string {
	return api.ComponentHost + "/" + host + "/" + string(pair.ReasonShuttingDown)
}

// judgeShutdown raises an alert at once when a UPS shuts a host down. It doesn't rely on the host's
// component, which may show another problem.
func (f *findings) judgeShutdown(host, shuttingDown string) {
	if cause, _, _ := strings.Cut(shuttingDown, ";"); shutdown.ByUPS(cause) {
		f.add(api.Alert{
			Key: shutdownKey(host), Reason: pair.ReasonShuttingDown, Severity: api.StateFailed, Host: host,
			Text: "Host " + host + " is shutting down: " + cause,
			Fix:  "Restore the mains power, and switch the host on if it doesn't start by itself",
		}, 0)
	}
}

// urgent reports whether an entry must be sent before the host loses power.
func urgent(news []Entry) bool {
	return slices.ContainsFunc(news, func(e Entry) bool {
		return e.active() && e.Key == shutdownKey(e.Host) && e.Severity == api.StateFailed
	})
}

// RetryNow ends the pauses of channels that have failed.
func (c *Core) RetryNow() {
	for ch := range Channels {
		c.outlets[ch].pause, c.outlets[ch].retryAt = 0, 0
	}
}

// ShutdownSent reports whether all of this host's channels have sent its shutdown alert.
func (c *Core) ShutdownSent() bool {
	e := c.ledger[shutdownKey(c.status.Host.Name)]
	for ch := range Channels {
		if c.outlets[ch].configured && (!e.active() || e.Sent[ch].Phase < e.Phase) {
			return false
		}
	}
	return true
}
