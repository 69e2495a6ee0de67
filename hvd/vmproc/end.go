package vmproc

import (
	"errors"
	"fmt"
	"time"

	"github.com/duet-ft/duet/ftlink/pair"
	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/api/eventtext"
	"github.com/duet-ft/duet/hvd/lockstep"
	"github.com/duet-ft/duet/hvd/vmproc/upkeep"
)

// Every end of a guest that runs here passes through Process.ended, and upkeep.Ended decides what
// follows. The protocol knows only resets and power-offs, so heed gives its events the true cause.

// causeOf is the cause of the error with which a live guest has ended.
func causeOf(err error) (cause api.Reason, hostFault bool) {
	switch {
	case errors.Is(err, lockstep.ErrPowerOff):
		return pair.ReasonGuestShutdown, false
	case errors.Is(err, lockstep.ErrReset):
		return pair.ReasonGuestReset, false
	case errors.Is(err, lockstep.ErrTripleFault):
		return api.ReasonTripleFault, false
	case errors.Is(err, lockstep.ErrHalted):
		return api.ReasonGuestHalted, false
	case errors.Is(err, lockstep.ErrKVM):
		return api.ReasonKVMFailed, true
	}
	return pair.ReasonCopyCrashed, true
}

// end describes the guest at its end, or at its panic.
func (g *guest) end(cause api.Reason) upkeep.End {
	e := upkeep.End{Cause: cause, At: time.Now(), Console: g.rim.console.Tail(), Leaving: g.p.care.leaving()}
	if report := g.rim.panic.Load(); report != nil {
		_, e.Detail = report.Panic()
		e.Panicked = true
	}
	return e
}

// judgeEnd records the end of a live guest, and returns the error from which the driver takes what
// follows: a reset, a power-off, or the failure of this replica.
func (g *guest) judgeEnd(err error) error {
	cause, hostFault := causeOf(err)
	e := g.end(cause)
	if hostFault {
		e.Detail = err.Error()
	}
	if hostFault && g.p.copy.Get().Protected { // the other host goes on with this very guest
		// KVM may fail on the partner, too, and only this host has the console.
		if cause == api.ReasonKVMFailed {
			g.p.reportCrash(e.Describe())
		}
		return err
	}
	switch off := g.p.ended(e); {
	case off && cause != pair.ReasonGuestShutdown:
		return fmt.Errorf("%w for good: %v", lockstep.ErrStopped, err)
	case off || hostFault || cause == pair.ReasonGuestReset:
		return err
	}
	return fmt.Errorf("%v, so it is as if %w", err, lockstep.ErrReset)
}

// ended records an end and emits its events. It reports whether the VM is to stay off.
func (p *Process) ended(e upkeep.End) (stayOff bool) {
	var o upkeep.Outcome
	r := p.remember(func(r *api.GuestRecord) { o = upkeep.Ended(r, e) })
	if o.Crashed {
		p.reportCrash(r.LastEnd)
	}
	values := []any{"boots", r.FailedBoots, "tries", upkeep.Tries, "console", upkeep.LastWords(e.Console)}
	switch {
	case r.GivenUp:
		p.tell(api.ReasonBootLoop, o.Cause, values...)
	case o.Failed:
		p.tell(api.ReasonBootFailed, o.Cause, values...)
	}
	return o.Off
}

// panicked records that the guest has reported a panic, and emits the event once.
func (p *Process) panicked(e upkeep.End) {
	first := false
	r := p.remember(func(r *api.GuestRecord) { first = upkeep.Panicked(r, e) })
	if first {
		p.reportCrash(r.LastEnd)
	}
}

func (p *Process) reportCrash(e api.GuestEnd) {
	p.tell(api.ReasonGuestCrashed, e.Cause, "detail", e.Line, "lines", e.Console)
}

// heed updates the record from an event of the protocol, and returns the event with its true cause.
func (p *Process) heed(e pair.Event) pair.Event {
	c := &p.care
	switch {
	case e.Reason == pair.ReasonStarting:
		c.byUser = e.CauseReason == pair.ReasonUserAsks || e.CauseReason == pair.ReasonUserForces
		if c.byUser {
			p.remember(upkeep.Asked)
		}
	case e.Reason == pair.ReasonOffAlready, e.Reason == pair.ReasonStopping && e.CauseReason == pair.ReasonUserStops:
		if c.recorded().LastEnd.Cause != "" {
			p.remember(upkeep.Stopped)
		}
	case e.Reason == pair.ReasonStopping && e.CauseReason == pair.ReasonGuestUnbootable && !c.byUser:
		// A user's start is answered with the error. Nobody waits for an automatic one.
		p.ended(upkeep.End{Cause: e.CauseReason, At: time.Now(), Detail: p.news.lastTrouble()})
	}
	if e.CauseReason != pair.ReasonGuestShutdown && e.CauseReason != pair.ReasonGuestReset {
		return e
	}
	switch r := c.recorded(); {
	case e.CauseReason == pair.ReasonGuestShutdown && r.GivenUp:
		return eventtext.Because(e, api.ReasonBootLoop)
	case e.CauseReason == pair.ReasonGuestReset && r.Hung: // older releases set no EndedBy
		return eventtext.Because(e, api.ReasonGuestHung)
	case r.EndedBy == api.ReasonTripleFault, r.EndedBy == api.ReasonGuestPanic, r.EndedBy == api.ReasonGuestHalted:
		return eventtext.Because(e, r.EndedBy)
	}
	return e
}
