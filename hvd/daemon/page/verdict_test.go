package page_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/api/eventtext"
	"github.com/duet-ft/duet/hvd/daemon/internal/monitor/status"
	"github.com/duet-ft/duet/image/tier"
)

// TestPageShowsTheVerdict compares the overview with the status while faults add up.
func TestPageShowsTheVerdict(t *testing.T) {
	tier.In(t, "slow")
	c := newClinic()
	addr, cert, _ := serve(t, c)
	b := start(t, c, addr, cert)
	b.logIn()
	const console = "<b>oops</b>\nKernel panic"
	end := api.GuestEnd{At: time.Now(), Cause: api.ReasonGuestHalted, Line: "Kernel panic", Console: console, State: api.EndOff}
	for _, fault := range []func(*status.Facts){
		func(f *status.Facts) {
			f.VMs[0].LagMS = 4000
			f.Lags = f.Lags.After(*f)
		},
		func(f *status.Facts) { f.VMs[2].Record = &api.GuestRecord{LastEnd: end} },
		func(f *status.Facts) {
			f.Host.OnMirror, f.Probes, f.Reported = true, status.Probes{}, nil
			f.Mirror = &api.Mirror{
				State: api.MirrorDegraded, Leader: "anna", Witness: api.MirrorWitness{Address: "192.0.2.7:7444", OK: true},
				Disks: []api.MirrorDisk{{Host: "anna", State: api.DiskSole}, {Host: "bert", State: api.DiskMissing}},
			}
		},
	} {
		c.change(fault)
		count := map[api.Availability]int{}
		for _, v := range c.Status(t.Context()).VMs {
			count[v.Availability]++
			b.see("#vms", strings.ToUpper(v.Label[:1])+v.Label[1:])
		}
		for i, a := range []api.Availability{api.VMProtected, api.VMUnprotected, api.VMDown, api.VMOff} {
			b.see(fmt.Sprintf("#tally div:nth-child(%d) dd", i+1), fmt.Sprint(count[a]))
		}
	}
	b.see(`#diagram [data-kind="volume"]`, "The volume has one copy")
	b.open("#/storage")
	b.see("#paths", "on the hosts' own disks")

	b.open("#/vms/training")
	b.see("#vm-line", "Has crashed, and stays off: it halted without powering off")
	b.see("#vm-line samp", "<b>oops</b>")
	c.happen(eventtext.Render(api.Event{
		VM: "training", Reason: api.ReasonGuestCrashed, CauseReason: end.Cause, Values: api.ValuesOf("detail", end.Line, "lines", console),
	}))
	b.unfold("#vm-events", "training has failed")
	b.see("#vm-events samp", "<b>oops</b>")
	b.press("#views", "Power off")
	b.see("dialog", "its crash is no longer reported")
	b.press("dialog", "Power off")
	b.see("dialog .error", "training") // the clinic refuses all actions on it
	b.tells("POST training/stop")
}
