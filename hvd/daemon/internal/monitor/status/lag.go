package status

import (
	"fmt"
	"time"

	"github.com/duet-ft/duet/ftlink/pair"
	"github.com/duet-ft/duet/hvd/api"
)

const (
	// lagLimit is the lag that is a warning. The primary slows its guest down at a small fraction
	// of it, so a secondary that is this far behind is overloaded or cut off.
	lagLimit = 2 * time.Second
	// lagHold is how long the warning outlasts the lag. Lag is a sawtooth: without the hold, the
	// state would change from one sample to the next.
	lagHold = 15 * time.Second
)

// Lags has the last excessive lag of each VM's secondary. It is replaced, never changed.
type Lags map[string]lag

type lag struct {
	behind time.Duration
	at     time.Time
}

// After returns the lags with a new sample. Only the primary's measurement counts, and only while
// the VM is protected: a new secondary begins far behind.
func (l Lags) After(f Facts) Lags {
	next := Lags{}
	for _, v := range f.VMs {
		primary := f.primary(v)
		behind := time.Duration(primary.LagMS * float64(time.Millisecond))
		switch last, lagged := l[v.Name]; {
		case !primary.Protected:
		case behind >= lagLimit:
			next[v.Name] = lag{behind, f.Now}
		case lagged && f.Now.Sub(last.at).Abs() < lagHold: // the clock may be set back
			next[v.Name] = last
		}
	}
	return next
}

// primary is the replica that runs a VM, on whichever host, or else this host's.
func (f Facts) primary(v api.VM) api.Copy {
	if c := f.there(v.Name); c != nil && !v.Live {
		return *c
	}
	return v.Copy()
}

// judge turns the verdict on a protected VM into a warning if its secondary lags.
func (l Lags) judge(v api.VM, d verdict) verdict {
	if last, lagged := l[v.Name]; lagged && d.is == protected {
		d.is, d.reason = lagging, pair.ReasonSecondarySlow
		d.why = fmt.Sprintf("host %s has fallen %d s behind", d.by, last.behind/time.Second)
		if v.Output != "received" {
			d.why += ", and replies to clients wait for it"
		}
	}
	return d
}
