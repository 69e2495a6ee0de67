package alert

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/duet-ft/duet/ftlink/pair"
	"github.com/duet-ft/duet/hvd/api"
)

func TestRestartFromDiskIsReported(t *testing.T) {
	for cause, want := range map[api.Reason]int{
		pair.ReasonOwnerDead: 1, pair.ReasonRanAlone: 1, pair.ReasonStateLost: 1,
		pair.ReasonUserAsks: 0, pair.ReasonGuestReset: 0, pair.ReasonParked: 0,
	} {
		w := newWatcher(t)
		start := func(at time.Time, vm string) api.Event {
			return api.Event{At: at, VM: vm, Reason: pair.ReasonStarting, CauseReason: cause}
		}
		observe := func(d time.Duration, events ...api.Event) (active, resolved []api.Alert) {
			for ; d > 0; d -= tick {
				w.world.now = w.world.now.Add(tick)
				w.Observe(w.world.now, w.world.status(0), after, events...)
			}
			return w.List()
		}
		if active, _ := observe(tick, start(w.world.now.Add(-time.Hour), "vm0"), start(w.world.now, "deleted")); len(active) > 0 {
			t.Errorf("%s: old news: %+v", cause, active)
		}
		e := start(w.world.now, "vm0")
		if active, _ := observe(tick, e); len(active) != want || want > 0 && active[0].Reason != api.AlertVMRestarted {
			t.Errorf("%s: %+v", cause, active)
		}
		observe(time.Minute, e)
		w.Core = New(2, w.Ledger()) // the daemon restarts, and its journal still has the event
		if active, resolved := observe(2*tick, e); len(active) > 0 || len(resolved) != want {
			t.Errorf("%s: later %+v are active, and %+v resolved", cause, active, resolved)
		} else if want > 0 && !strings.Contains(compose(api.Status{}, w.world.now, resolved, 0).Body, "What to do: Check the VM's services") {
			t.Errorf("%s: the message doesn't say what to do", cause)
		}
	}
}

// A VM whose process crashes again and again must neither flood the owner nor fall silent.
func TestRepeatedFailovers(t *testing.T) {
	w := newWorld(t, 1, 1)
	w.edit = vm(api.IsCopying, api.VMUnprotected) // which keeps the first alert active
	failOver := func(host int, cause string) {
		w.hosts[host].failover, w.hosts[1-host].failover = &api.Failover{At: w.now, Cause: cause}, nil
	}
	told := func(cause string) bool {
		return slices.ContainsFunc(w.mailbox, func(m Message) bool { return strings.Contains(m.Body, cause) })
	}
	for i, cause := range []string{"the first", "the second"} {
		failOver(i, cause)
		if w.run(2 * time.Minute); !told(cause) {
			t.Errorf("no message about %s failover", cause)
		}
	}
	w.edit = nil
	for i := range 60 {
		failOver(i%2, "one of many")
		w.run(time.Minute)
	}
	failOver(0, "the last")
	w.run(10 * time.Hour)
	if n := len(w.mailbox); n > 10 || !told("the last") || w.mailbox[n-1].Kind != KindResolved {
		w.logMail()
		t.Errorf("%d messages", n)
	}
}

// The guest runs again before either host looks, and only one host has its console.
func TestCrashIsReportedOnceWithTheConsole(t *testing.T) {
	for seed := range uint64(8) {
		w := newWorld(t, seed, 1)
		end := api.GuestEnd{At: w.now, Cause: api.ReasonGuestPanic, Line: "Kernel panic", State: api.EndRestarted}
		w.edit = func(s *api.Status) {
			s.VMs[0].LastEnd = new(end)
			if s.Host.Name == names[seed%2] {
				s.VMs[0].LastEnd.Console = "BUG: \x1b[2J<b>\r\nKernel panic"
			}
		}
		w.run(time.Hour)
		w.logMail()
		const want = "VM vm0 has crashed: it panicked: Kernel panic"
		if n := len(w.mailbox); n == 0 || n > 2 || w.mailbox[n-1].Kind != KindResolved {
			t.Fatalf("%d messages", n)
		}
		if body := w.mailbox[0].Body; !strings.Contains(body, want) || !strings.Contains(body, "\n> BUG:  [2J<b>\n> Kernel panic\n") {
			t.Errorf("the message is %q", body)
		}
	}
}

// The guest runs again at once, so the alert is resolved half a minute after it was raised.
func TestShortCrashIsSentBeforeItIsResolved(t *testing.T) {
	for seed := range uint64(8) {
		w := newWorld(t, seed, 1)
		end := api.GuestEnd{At: w.now, Cause: api.ReasonTripleFault, State: api.EndRestarted}
		w.edit = func(s *api.Status) { s.VMs[0].LastEnd = &end }
		w.run(2 * tick)
		if active, _ := w.hosts[0].core.List(); len(active) != 1 {
			t.Errorf("without a console to wait for, the active alerts are %+v", active)
		}
		w.run(time.Hour)
		if len(w.mailbox) != 2 || w.mailbox[0].Kind != KindAlert || w.mailbox[1].Kind != KindResolved {
			w.logMail()
			t.Fatalf("%d messages", len(w.mailbox))
		}
	}
}
