package settings

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/duet-ft/duet/hvd/daemon/internal/admit"
	"github.com/duet-ft/duet/hvd/hostcfg"
)

const restore = "VM db is being restored"

var (
	job        = admit.Facts{admit.Job: restore}
	jobAndVM   = admit.Facts{admit.Job: restore, admit.Occupied: "db"}
	stallLimit = patch(`{"stall_limit_ms": 800}`)
)

func TestRestartWaitsForLongWork(t *testing.T) {
	for _, c := range []admit.Condition{admit.Job, admit.Move, admit.Installing} {
		onPair(t, func(t *testing.T, a, b *host) {
			a.set(admit.Facts{c: "x"})
			for _, s := range []string{a.must(dry(`{"vlan": 7}`)).Waits, a.must(patch(`{"vlan": 7}`)).Waits} {
				if s == "" {
					t.Errorf("%s: the answer doesn't wait", c)
				}
			}
			pass(5 * time.Minute)
			a.wantRestarts(0)
			s := a.must(do("restart"))
			if s.Waits == "" || s.Restart != nil || s.Unconfirmed.SecondsLeft != nil || a.Logged("settings wait while") != 1 ||
				a.warnings() != "changes of vlan apply by themselves, but wait while "+s.Waits {
				t.Errorf("%s: %+v, and the warnings %q", c, s, a.warnings())
			}
			a.refuses(do("confirm"), "wait while "+s.Waits)
			a.set(nil)
			pass(15 * time.Second)
			a.wantRestarts(1)
			if s := a.must(do("confirm")); s.Waits != "" || s.Unconfirmed != nil || !a.has("vlan") || a.warnings() != "" {
				t.Errorf("%s, afterwards: %+v", c, s)
			}
		})
	}
}

func TestEachHostWaitsForItsOwnWork(t *testing.T) {
	onPair(t, func(t *testing.T, a, b *host) {
		b.set(job)
		if s := a.must(stallLimit); s.Waits != "" || s.Note != "host b applies stall_limit_ms later: it waits while "+restore {
			t.Errorf("%+v", s)
		}
		pass(time.Minute)
		a.wantRestarts(1)
		b.wantRestarts(0)
		b.set(nil)
		pass(time.Minute)
		b.wantRestarts(1)
		if !b.has("800") {
			t.Error("host b lacks the change")
		}
	})
}

func TestChangeThatIsTakenBackRestartsNothing(t *testing.T) {
	for _, back := range []string{"undo", "patch"} {
		onPair(t, func(t *testing.T, a, _ *host) {
			a.set(job)
			a.must(patch(`{"vlan": 7}`))
			r := patch(`{"vlan": null}`)
			r.Action = back
			if planned, s := a.must(dry(`{"vlan": null}`)), a.must(r); planned.Waits != "" || s.Waits != "" || a.warnings() != "" {
				t.Errorf("%s: %+v after the dry run %+v", back, s, planned)
			}
			a.set(nil)
			pass(time.Minute)
			a.wantRestarts(0)
		})
	}
}

func TestSecondChangeJoinsTheWait(t *testing.T) {
	onPair(t, func(t *testing.T, a, _ *host) {
		a.set(job)
		a.must(stallLimit)
		a.must(patch(`{"vlan": 7, "ntp": ["192.0.2.1"]}`))
		if s := a.must(do("undo")); s.Waits != restore || !a.has("ntp") {
			t.Errorf("%+v", s)
		}
		a.set(nil)
		pass(time.Minute)
		a.wantRestarts(1)
		if !a.has("800") || a.has("vlan") {
			t.Error("want the stall limit, and no VLAN")
		}
	})
}

func TestWaitEndsOnlyForAVMThatStays(t *testing.T) {
	onPair(t, func(t *testing.T, a, _ *host) {
		a.set(job)
		a.must(stallLimit)
		pass(time.Minute)
		a.set(jobAndVM)
		pass(10 * time.Second)
		if s := a.must(do("get")); s.Waits != restore {
			t.Errorf("after a VM's short silence: %+v", s)
		}
		pass(refusalLimit)
		a.set(nil)
		pass(time.Minute)
		a.wantRestarts(0)
		if s := a.must(do("get")); s.Waits != "" || !slices.Equal(s.Restart, []string{"stall_limit_ms"}) ||
			!strings.HasSuffix(a.warnings(), "duet host restart") || a.Logged("need duet host restart now: VM db") != 1 {
			t.Errorf("%+v, and the warnings %q", s, a.warnings())
		}
		a.set(jobAndVM)
		a.refuses(do("restart"), errUpdater.Error())
		a.set(nil)
		a.must(do("restart"))
		pass(time.Second)
		a.wantRestarts(1)
	})
}

func TestRestartSparesWhatBeginsJustBeforeIt(t *testing.T) {
	for restarts, f := range []admit.Facts{jobAndVM, job} {
		onPair(t, func(t *testing.T, a, _ *host) {
			a.must(stallLimit)
			a.refuses(patch(`{"vlan": 7}`), "applying new settings")
			a.set(f)
			pass(time.Minute)
			a.wantRestarts(0)
			a.set(nil)
			pass(time.Minute)
			a.wantRestarts(int32(restarts))
		})
	}
}

func TestUndoAndEndOfMoveDoNotWait(t *testing.T) {
	onPair(t, func(t *testing.T, a, b *host) {
		a.must(patch(`{"vlan": 7}`))
		pass(time.Second)
		a.set(job)
		a.must(do("undo"))
		pass(time.Second)
		a.wantRestarts(2)

		a.set(admit.Facts{admit.Move: ""})
		b.set(admit.Facts{admit.Move: ""})
		a.must(stallLimit)
		if err := a.service.Load().UseVolume(t.Context(), &hostcfg.Volume{Portal: "192.0.2.6", Target: a.Settings().Volume.Target}); err != nil {
			t.Fatal(err)
		}
		pass(time.Second)
		a.wantRestarts(3)
		b.wantRestarts(1)
		if s := b.must(do("get")); s.Unconfirmed != nil || s.Waits != "" || !b.has("192.0.2.6") || !b.has("800") {
			t.Errorf("%+v", s)
		}
	})
}

// The partner's call arrives while the daemon's next instance starts, which has read the files.
func TestEndedServiceChangesNothing(t *testing.T) {
	onPair(t, func(t *testing.T, a, b *host) {
		old := b.service.Load()
		b.crash <- struct{}{}
		pass(5 * time.Second)
		moved := &hostcfg.Volume{Portal: "192.0.2.6", Target: a.Settings().Volume.Target}
		if _, err := old.impose(t.Context(), imposing("volume", moved)); err == nil || b.has("192.0.2.6") {
			t.Errorf("the volume is changed: %v", err)
		}
		if _, err := old.Configure(t.Context(), stallLimit); err == nil {
			t.Error("a change is accepted")
		}
	})
}

// A VM whose process is slow to answer counts as running, although a move has stopped all VMs.
func TestRestartAfterAMoveOutlastsASilentProcess(t *testing.T) {
	onPair(t, func(t *testing.T, a, b *host) {
		a.set(admit.Facts{admit.Occupied: "db"})
		moved := &hostcfg.Volume{Portal: "192.0.2.6", Target: a.Settings().Volume.Target}
		if err := a.service.Load().UseVolume(t.Context(), moved); err != nil {
			t.Fatal(err)
		}
		pass(10 * time.Second)
		a.wantRestarts(0)
		a.set(nil)
		pass(time.Second)
		a.wantRestarts(1)
	})
}

func TestOnlyARepairedFileRestartsTheDaemon(t *testing.T) {
	onPair(t, func(t *testing.T, a, _ *host) {
		good := string(content(a.service.Load().cfg.Loaded.path))
		a.write("host.json", good+"\n")
		pass(time.Minute)
		a.wantRestarts(0)
		if n := a.Logged("counts from the next start"); n != 1 {
			t.Errorf("%d lines about the edit", n)
		}
		a.write("host.json", "{")
		a.crash <- struct{}{}
		pass(time.Second)
		a.set(admit.Facts{admit.Installing: "sda"})
		a.write("host.json", good)
		pass(time.Minute)
		a.wantRestarts(1)
		a.set(nil)
		pass(time.Minute)
		a.wantRestarts(2)
	})
}

// A partner of release 0.3.0 restarts as soon as it has a staged setting, as host b does here.
func TestOlderPartnerGetsStagedSettingsAfterAMove(t *testing.T) {
	onPair(t, func(t *testing.T, a, b *host) {
		a.set(admit.Facts{admit.Move: "", admit.PartnerBefore040: ""})
		a.must(patch(`{"stall_limit_ms": 800, "ntp": ["192.0.2.1"]}`))
		pass(time.Minute)
		b.wantRestarts(0)
		hasLive := b.has("ntp")
		a.set(admit.Facts{admit.PartnerBefore040: ""})
		pass(time.Minute)
		if !hasLive || !b.has("800") {
			t.Error("host b should get the time server at once, and the stall limit after the move")
		}
	})
}
