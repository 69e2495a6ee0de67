package daemon

import (
	"cmp"
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/daemon/internal/power/nut"
	"github.com/duet-ft/duet/hvd/daemon/internal/power/shutdown"
	"github.com/duet-ft/duet/hvd/daemon/internal/supervise"
	"github.com/duet-ft/duet/hvd/hostcfg"
)

const (
	// upsEvery is how often the UPS is polled, unless Options.Poll is shorter. NUT's drivers poll
	// as often.
	upsEvery = 2 * time.Second
	upsLimit = 5 * time.Second
)

// upsPoll is the last reading, or why there is none. The zero value is a host's without a UPS.
type upsPoll struct {
	ups *hostcfg.UPS
	nut.Reading
	err error
}

// upsState is a poll in words.
type upsState struct {
	line   string
	reason api.Reason // empty: all is well
}

// watchUPS polls the UPS that the settings name at the time, until ctx ends.
func (p *power) watchUPS(ctx context.Context) {
	var client nut.Client
	defer client.Close()
	for {
		now := upsPoll{ups: p.d.config().UPS}
		if now.ups != nil {
			limit, cancel := context.WithTimeout(ctx, upsLimit)
			now.Reading, now.err = client.Read(limit, *now.ups)
			cancel()
		} else {
			client.Close()
		}
		if ctx.Err() != nil {
			return
		}
		p.mu.Lock()
		if now.Status != p.poll.Status {
			select {
			case p.news <- struct{}{}:
			default:
			}
		}
		p.poll = now
		p.mu.Unlock()
		if !supervise.Sleep(ctx, min(upsEvery, p.d.opt.Poll)) {
			return
		}
	}
}

func (u upsPoll) addTo(f *shutdown.Facts) {
	if u.ups != nil {
		s := shutdown.ParseStatus(u.Status)
		f.UPS = shutdown.UPS{ID: strings.ToLower(u.ups.Name + "@" + u.ups.Address()), Supply: s.Supply}
		f.Forced, f.Limit = s.Forced, time.Duration(u.ups.ShutdownAfterMinutes)*time.Minute
	}
}

// noteUPS updates the UPS's line after a step, and tells of a change. With the lock held.
func (p *power) noteUPS() {
	last := p.ups
	switch p.ups = p.poll.judge(p.out); {
	case p.ups.reason == last.reason || p.ups.line == "":
	case p.ups.reason == "":
		p.d.report.Emit(api.EventHardware, api.ReasonUPSFine, "", "detail", p.ups.line)
	default:
		p.d.report.Emit(api.EventHardware, api.ReasonUPSAlarm, "", "detail", p.ups.line)
	}
}

// judge puts a poll, and what a step has made of it, into words.
func (u upsPoll) judge(out shutdown.Output) (s upsState) {
	if u.ups == nil {
		return s
	}
	status, err := shutdown.ParseStatus(u.Status), u.err
	forced := status.Forced && !out.StaleFSD
	if err == nil && status.Supply == shutdown.Unknown && !forced {
		err = fmt.Errorf("its status is %.40q", u.Status)
	}
	switch s.line = "is on mains"; {
	case err != nil && out.SilentOnBattery:
		s = upsState{fmt.Sprintf("was on battery and can't be read, which counts as a low battery: %v", err), api.ReasonUPSUnreadable}
	case err != nil:
		s = upsState{fmt.Sprintf("can't be read, so a power failure shuts nothing down: %v", err), api.ReasonUPSUnreadable}
	case status.Supply == shutdown.Low || forced:
		s = upsState{fmt.Sprintf("is about to cut the power (%.40s)", u.Status), api.ReasonBatteryLow}
	case status.Supply == shutdown.Battery:
		s = upsState{"is on battery", api.ReasonOnBattery}
	}
	if err == nil && u.Charge >= 0 {
		s.line += fmt.Sprintf(", charged to %d %%", u.Charge)
	}
	if out.StaleFSD {
		status.Faults = append(status.Faults, "its server reports an old forced shutdown (FSD) until you restart it")
	}
	if out.Report.Delayed {
		status.Faults = append(status.Faults, "VMs wait some minutes before they start, in case it cuts the power")
	}
	for _, fault := range status.Faults {
		s = upsState{s.line + "; " + fault, cmp.Or(s.reason, api.ReasonUPSFault)}
	}
	if s.reason == "" && u.Login != nil {
		s = upsState{fmt.Sprintf("%s; the login failed, so its server won't wait for this host: %v", s.line, u.Login), api.ReasonUPSLogin}
	}
	s.line = api.OneLine(u.ups.Name + "@" + u.ups.Server + " " + s.line)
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
