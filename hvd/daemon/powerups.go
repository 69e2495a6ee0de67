package daemon

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/daemon/internal/nut"
	"github.com/duet-ft/duet/hvd/daemon/internal/shutdown"
	"github.com/duet-ft/duet/hvd/daemon/supervise"
	"github.com/duet-ft/duet/hvd/hostcfg"
)

const (
	// upsEvery is how often the UPS is polled, unless Options.Poll is shorter. NUT's drivers poll
	// as often.
	upsEvery = 2 * time.Second
	upsLimit = 5 * time.Second
)

// upsState is the last reading; the zero value is that of a host without a UPS.
type upsState struct {
	shutdown.UPS
	line   string
	reason api.Reason // empty: all is well
}

// watchUPS polls the UPS that the settings name at the time, until ctx ends.
func (p *power) watchUPS(ctx context.Context) {
	var client nut.Client
	defer client.Close()
	for last := (upsState{}); ; {
		var now upsState
		if ups := p.d.config().UPS; ups != nil {
			limit, cancel := context.WithTimeout(ctx, upsLimit)
			r, err := client.Read(limit, *ups)
			cancel()
			now = judgeUPS(ups, r, err)
		} else {
			client.Close()
		}
		if ctx.Err() != nil {
			return
		}
		p.mu.Lock()
		p.ups = now
		p.mu.Unlock()
		switch {
		case now.reason == last.reason || now.ID == "":
		case now.reason == "":
			p.d.report.Emit(api.EventHardware, api.ReasonUPSFine, "", "detail", now.line)
		default:
			p.d.report.Emit(api.EventHardware, api.ReasonUPSAlarm, "", "detail", now.line)
		}
		if last = now; !supervise.Sleep(ctx, min(upsEvery, p.d.opt.Poll)) {
			return
		}
	}
}

// judgeUPS puts a reading, or why there is none, into words.
func judgeUPS(ups *hostcfg.UPS, r nut.Reading, err error) upsState {
	s := upsState{UPS: shutdown.UPS{ID: strings.ToLower(ups.Name + "@" + ups.Address()), Supply: shutdown.SupplyOf(r.Status)}}
	if err == nil && s.Supply == shutdown.Unknown {
		err = fmt.Errorf("its status is %.40q", r.Status)
	}
	switch s.line = "is on mains"; {
	case err != nil:
		s.line, s.reason = fmt.Sprintf("can't be read, so a power failure shuts nothing down: %v", err), api.ReasonUPSUnreadable
	case s.Supply == shutdown.Low:
		s.line, s.reason = fmt.Sprintf("is about to cut the power (%.40s)", r.Status), api.ReasonBatteryLow
	case s.Supply == shutdown.Battery:
		s.line, s.reason = "is on battery", api.ReasonOnBattery
	}
	if err == nil && r.Charge >= 0 {
		s.line += fmt.Sprintf(", charged to %d %%", r.Charge)
	}
	if s.reason == "" && r.Login != nil {
		s.line, s.reason = fmt.Sprintf("%s; the login failed, so its server won't wait for this host: %v", s.line, r.Login), api.ReasonUPSLogin
	}
	s.line = api.OneLine(ups.Name + "@" + ups.Server + " " + s.line)
	return s
}

// findings are the UPS's line in the check of the host, if it has one.
func (p *power) findings() []api.Finding {
	switch r := p.report(); {
	case r.UPSLine == "":
		return nil
	case r.UPSReason != "":
		return []api.Finding{{What: "UPS", Grade: api.Missing, Line: r.UPSLine}}
	default:
		return []api.Finding{{What: "UPS", Grade: api.Fine, Line: r.UPSLine}}
	}
}
