package status

import (
	"cmp"
	"fmt"
	"time"

	"github.com/duet-ft/duet/ftlink/pair"
	"github.com/duet-ft/duet/hvd/api"
)

const (
	// lagLimit is the lag that causes a warning. The primary slows its guest down at a fraction of
	// it, so a secondary that is this far behind is overloaded or cut off.
	lagLimit = 2 * time.Second
	// lagHold is how long the warning outlasts the lag. Lag is a sawtooth: without the hold, the
	// state would change from one sample to the next.
	lagHold = 15 * time.Second
	// A guest counts as slowed down once it is paused for slowFrom percent of its time, until that
	// falls below slowUntil. With a single threshold, a load near it would make alerts flap.
	slowFrom, slowUntil = 10, 3
)

// Lags has each protected VM's recent troubles with its secondary. It is replaced, never changed.
type Lags map[string]lag

type lag struct {
	behind         time.Duration
	lagged, slowed time.Time // when each was last true, or zero if not within lagHold
}

// After returns the lags with a new sample. Only the primary's measurement counts, and only while
// the VM is protected: a new secondary begins far behind.
func (l Lags) After(f Facts) Lags {
	next := Lags{}
	hold := func(last time.Time, now bool) time.Time {
		switch {
		case now:
			return f.Now
		case f.Now.Sub(last).Abs() < lagHold: // The clock may be set back.
			return last
		}
		return time.Time{}
	}
	for _, v := range f.VMs {
		primary, last := f.primary(v), l[v.Name]
		if !primary.Protected {
			continue
		}
		behind := time.Duration(primary.LagMS * float64(time.Millisecond))
		if behind >= lagLimit {
			last.behind = behind
		}
		waits := cmp.Or(primary.Checkpoints, &api.Checkpoints{}).SlowedPercent
		slow := waits >= slowFrom || waits >= slowUntil && !last.slowed.IsZero()
		next[v.Name] = lag{last.behind, hold(last.lagged, behind >= lagLimit), hold(last.slowed, slow)}
	}
	return next
}

// primary returns the replica that runs a VM, on either host, or else this host's replica.
func (f Facts) primary(v api.VM) api.Copy {
	if c := f.there(v.Name); c != nil && !v.Live {
		return *c
	}
	return v.Copy()
}

// judge turns the verdict on a protected VM into a warning if its guest is slowed down, or else if
// its secondary lags. Large checkpoints cause both.
func (l Lags) judge(v api.VM, d verdict) verdict {
	switch last := l[v.Name]; {
	case d.is != protected:
	case !last.slowed.IsZero():
		d.is, d.reason = slowed, api.ReasonGuestSlowed
		d.why = fmt.Sprintf("it changes its memory faster than checkpoints reach host %s", d.by)
	case !last.lagged.IsZero():
		d.is, d.reason = lagging, pair.ReasonSecondarySlow
		d.why = fmt.Sprintf("host %s has fallen %d s behind", d.by, last.behind/time.Second)
		if v.Output != "received" {
			d.why += ", and replies to clients wait for it"
		}
	}
	return d
}
