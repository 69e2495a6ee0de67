package status

import (
	"fmt"
	"strings"
	"testing"

	"github.com/duet-ft/duet/hvd/api"
)

func ended(serial uint64, cause api.Reason, state api.EndState) api.VMState {
	end := api.GuestEnd{At: good().Now, Cause: cause, Line: "no init", Console: "oops\nno init", State: state}
	return api.VMState{Record: &api.GuestRecord{Serial: serial, LastEnd: end}}
}

func TestVerdicts(t *testing.T) {
	stopped := api.VM{Name: "db", Role: "standby", Owner: api.OwnerNobody}
	halted, acknowledged := stopped, stopped
	halted.VMState = ended(1, api.ReasonGuestHalted, api.EndOff)
	acknowledged.Record = &api.GuestRecord{Serial: 2}
	primary, secondary := mirrored().VMs[0], api.VM{Name: "db", Role: "secondary"}
	with := func(v api.VM, s api.VMState) api.VM { v.VMState = s; return v }
	dumping := with(primary, ended(1, api.ReasonGuestPanic, api.EndPanicked))
	barred := api.VM{Name: "db", Role: "failed", Error: "outdated", ErrorReason: api.ReasonVolumeOutdated}
	oneCopy := func(f *Facts) { set(f.Mirror, api.MirrorDegraded, api.DiskSole, api.DiskMissing) }
	pressed := api.VMState{PowerButton: new(good().Now.Add(-2 * patience))}
	const crashed = "broken down false: has crashed, and stays off: it halted without powering off: no init"
	for name, c := range map[string]struct {
		here, there api.VM
		edit        func(*Facts)
		want        string // the pair's grade, the availability, whether it survives a host, and the line
	}{
		"stopped":            {stopped, stopped, nil, "ok off false: is switched off"},
		"halted here":        {halted, stopped, nil, crashed},
		"halted there":       {stopped, halted, nil, crashed},
		"acknowledged there": {halted, acknowledged, nil, "ok off false: is switched off"},
		"started by 0.3.0":   {with(secondary, halted.VMState), primary, nil, "ok protected true: is protected"},
		"stopped by 0.3.0":   {with(stopped, dumping.VMState), stopped, nil, "ok off false: is switched off"},
		"dumps":              {secondary, dumping, nil, "broken down true: has crashed: it panicked: no init"},
		"dumps on one copy":  {dumping, secondary, oneCopy, "broken down false: has crashed: it panicked"},
		"rebooted":           {with(primary, ended(1, api.ReasonTripleFault, api.EndRestarted)), secondary, nil, "ok protected true: is protected"},
		"deaf":               {with(primary, pressed), secondary, nil, "missing protected true: doesn't shut down"},
		"deaf on one copy":   {with(primary, pressed), secondary, oneCopy, "missing unprotected false: runs without protection, and doesn't shut down"},
		"ended, outdated":    {barred, barred, func(f *Facts) { f.Outdated, f.Interrupted = &api.Outdated{}, []string{"db"} }, "broken down false: doesn't run: the volume is outdated"},
		"stopped, outdated":  {barred, barred, func(f *Facts) { f.Outdated = &api.Outdated{} }, "broken off false: is switched off"},
		"cut off":            {primary, secondary, func(f *Facts) { f.Host.Unfit, f.Host.UnfitReason = "no link", api.ReasonNoCarrier }, "broken down true: is cut off"},
		"open mismatch": {primary, secondary, func(f *Facts) {
			f.Mirror.LastScrub = &api.MirrorScrub{Mismatches: make([]api.MirrorRange, 1)}
		}, "missing protected true: is protected"},
	} {
		f := mirrored()
		f.VMs, f.Partner.VMs = []api.VM{c.here}, []api.Copy{c.there.Copy()}
		if c.edit != nil {
			c.edit(&f)
		}
		s := Of(f)
		v := s.VMs[0]
		if got := fmt.Sprintf("%s %s %t: %s", s.Grade, v.Availability, v.SurvivesHost, v.Line); !strings.HasPrefix(got, c.want) {
			t.Errorf("%s: %q, want %q", name, got, c.want)
		}
	}
}
