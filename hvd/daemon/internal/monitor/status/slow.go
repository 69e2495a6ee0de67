package status

import (
	"fmt"
	"time"

	"github.com/duet-ft/duet/hvd/api"
)

// The warning begins when a guest stands still for slowFrom percent of its time, and ends lagHold
// after that was last slowUntil or more. With one limit, a load near it would raise alert on alert.
const slowFrom, slowUntil = 10, 3

// Slowed has, for each VM that is reported as slowed down, when it last was. It is replaced, never
// changed.
type Slowed map[string]time.Time

// After returns the slowed VMs with a new sample.
func (s Slowed) After(f Facts) Slowed {
	next := Slowed{}
	for _, v := range f.VMs {
		primary := f.primary(v)
		if !primary.Protected || primary.Checkpoints == nil {
			continue
		}
		switch last, was := s[v.Name]; {
		case primary.Checkpoints.SlowedPercent >= slowFrom, was && primary.Checkpoints.SlowedPercent >= slowUntil:
			next[v.Name] = f.Now
		case was && f.Now.Sub(last).Abs() < lagHold:
			next[v.Name] = last
		}
	}
	return next
}

// judge turns the verdict on a protected VM into a warning if its guest is slowed down. It replaces
// the warning of a lag, which large checkpoints cause too.
func (s Slowed) judge(v api.VM, d verdict) verdict {
	if _, is := s[v.Name]; is && (d.is == protected || d.is == lagging) {
		d.is, d.reason = slowed, api.ReasonGuestSlowed
		d.why = fmt.Sprintf("it changes its memory faster than checkpoints reach host %s", d.by)
	}
	return d
}
