package power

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
	// upsEvery is how often the UPS is polled, unless Config.Poll is shorter. NUT's drivers poll
	// as often.
	upsEvery = 2 * time.Second
	upsLimit = 5 * time.Second
)

// UPS is a connection to a NUT server, as a nut.Client is.
type UPS interface {
	Read(context.Context, hostcfg.UPS) (nut.Reading, error)
	Close()
}

// upsPoll is the last reading, or why there is none. It is zero on a host without a UPS.
type upsPoll struct {
	ups *hostcfg.UPS
	nut.Reading
	err error
}

// upsState describes a poll to users.
type upsState struct {
	line   string
	reason api.Reason // empty if all is well
}

// watchUPS polls the UPS that the settings name at the time, until ctx ends.
func (s *Service) watchUPS(ctx context.Context) {
	client := s.cfg.UPS
	defer client.Close()
	for {
		now := upsPoll{ups: s.cfg.Settings().UPS}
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
		s.mu.Lock()
		if now.Status != s.poll.Status {
			s.stepNow() // After a boot, VMs are about to start.
		}
		s.poll = now
		s.mu.Unlock()
		if !supervise.Sleep(ctx, min(upsEvery, s.cfg.Poll)) {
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

// noteUPS updates the UPS's line after a step, and emits an event if its state has changed. The
// caller holds the lock.
func (s *Service) noteUPS() {
	last := s.ups
	s.ups = s.poll.describe(s.out)
	switch {
	case s.ups.reason == last.reason || s.ups.line == "":
	case s.ups.reason == "":
		s.cfg.Report.Emit(api.EventHardware, api.ReasonUPSFine, "", "detail", s.ups.line)
	default:
		s.cfg.Report.Emit(api.EventHardware, api.ReasonUPSAlarm, "", "detail", s.ups.line)
	}
}

// describe returns the line for a poll, given what the last step has concluded from it.
func (u upsPoll) describe(out shutdown.Output) (s upsState) {
	if u.ups == nil {
		return s
	}
	status, err := shutdown.ParseStatus(u.Status), u.err
	forced := status.Forced && !out.StaleFSD
	if err == nil && status.Supply == shutdown.Unknown && !forced {
		err = fmt.Errorf("its status is %.40q", u.Status)
	}
	s.line = "is on mains"
	switch {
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

// Findings returns the UPS's line in the host's health check, if there is a UPS.
func (s *Service) Findings() []api.Finding {
	switch r := s.report(); {
	case r.UPSLine == "":
		return nil
	case r.UPSReason != "":
		return []api.Finding{{What: "UPS", Grade: api.Missing, Line: r.UPSLine}}
	default:
		return []api.Finding{{What: "UPS", Grade: api.Fine, Line: r.UPSLine}}
	}
}
