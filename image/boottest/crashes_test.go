package boottest

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/api/console"
	"github.com/duet-ft/duet/hvd/vmproc/upkeep"
	"github.com/duet-ft/duet/hvd/volume"
	"github.com/duet-ft/duet/image/pairlab"
	"github.com/duet-ft/duet/image/tier"
)

// TestGuestCrashes has Debian's kernel panic with nothing that would reboot it, as after a boot by
// firmware, and then reboot by a triple fault. It is protected both times, and comes back by itself.
func TestGuestCrashes(t *testing.T) {
	tier.In(t, "nightly", tier.Cost{Cores: 2, Minutes: 17})
	for method, cpus := range map[string]int{"lockstep": 0, "checkpoints": 2} {
		t.Run(method, func(t *testing.T) {
			ctx, hosts := startHosts(t, pairlab.Config{Debian: true, CPUs: cpus, Define: func(d *volume.Definition) { d.Cmdline += " panic=0 reboot=t" }})
			p := startGuest(ctx, t, hosts, "a")
			p.crashes(t, "echo c >/proc/sysrq-trigger", api.ReasonGuestPanic, "Kernel panic - not syncing: sysrq triggered crash")
			p.crashes(t, "sync; reboot -ff", api.ReasonTripleFault, "reboot: Restarting system")
			for _, host := range pairlab.Names {
				if list, err := hosts.Divergences(ctx, host); err != nil || len(list) > 0 {
					t.Errorf("host %s: the copies have differed: %+v, %v", host, list, err)
				}
			}
		})
	}
}

// crashes types a command at a protected guest. Both hosts must report the end that it causes, with
// the console's line, and a new guest must serve.
func (p *trial) crashes(t *testing.T, command string, cause api.Reason, line string) {
	p.logInAlone(t, func() {
		// The test guest skips this part of Debian's boot, which loads drivers by their ACPI IDs.
		p.answers(t, "udevadm trigger --action=add --subsystem-match=platform; udevadm settle")
		p.answers(t, "echo events=$(cat /sys/bus/platform/devices/QEMU0001:00/events)", "events=3")
	})
	if t.Failed() {
		t.FailNow()
	}
	from := p.protected(t)
	conn := p.console(t)
	defer conn.Close()
	p.typeAt(t, conn, command+"\r", line)
	var end *api.GuestEnd
	for _, host := range []string{p.pair.Peer(from), from} {
		p.until(t, "host "+host+" to report the restart", func() (bool, string) {
			vm, err := p.look(host)
			end = api.LastEnd(api.Copy{VMState: vm.VMState})
			return end != nil && end.Cause == cause && end.State == api.EndRestarted, fmt.Sprint(end, err)
		})
	}
	after := time.Since(end.At)
	t.Logf("%s: restarted within %v; %q; the console:\n%s", cause, after.Round(time.Second), end.Line, end.Console)
	if !strings.Contains(end.Console, line) && !strings.Contains(end.Line, line) {
		t.Errorf("the report lacks %q", line)
	}
	var crashed []api.Event
	for _, e := range p.told(t, api.ReasonGuestCrashed, "a", "b") {
		if e.CauseReason == cause {
			crashed = append(crashed, e)
		}
	}
	if len(crashed) != 1 || crashed[0].Values.Get("lines") == "" {
		t.Errorf("want one event with the console's lines: %+v", crashed)
	}
	if cause == api.ReasonGuestPanic && after < upkeep.DumpPause/2 { // the hosts' clocks aren't the test's
		t.Error("the guest had no time for a crash dump")
	}
	p.until(t, "an alert with the console's line", func() (bool, string) {
		alerts, err := p.pair.API(from).Alerts(p.ctx)
		return slices.ContainsFunc(slices.Concat(alerts.Active, alerts.Resolved), func(a api.Alert) bool {
			// A long call trace pushes the line out of the console's last lines, but not out of the text.
			return a.Reason == api.AlertVMCrashed && a.Console != "" && strings.Contains(a.Text+a.Console, line)
		}), fmt.Sprint(alerts, err)
	})
	if err := p.pair.Alone(p.ctx); err != nil { // or its boot takes half an hour
		t.Fatal(err)
	}
	p.until(t, "a new guest to serve", func() (bool, string) {
		info, err := p.pair.Info(p.ctx)
		if err != nil || info.BootID == p.info.BootID {
			return false, fmt.Sprint(err)
		}
		p.info = info
		return true, ""
	})
	var err error
	if p.primary, err = p.pair.WaitLive(p.ctx); err != nil {
		t.Fatal(err)
	}
	p.typist = console.Typist{} // a new guest counts its input anew
}
