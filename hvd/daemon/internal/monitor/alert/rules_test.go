package alert

import (
	"slices"
	"strings"
	"testing"
	"time"
	"unicode"

	"github.com/duet-ft/duet/ftlink/pair"
	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/daemon/internal/monitor/status"
)

type edit = func(*api.Status)

func component(kind, host, state string, reason api.Reason) edit {
	return func(s *api.Status) {
		c := api.Component{Kind: kind, Host: host, State: state, Reason: reason, Text: "Trouble", Fix: "Fix it"}
		for i, old := range s.Components {
			if old.Kind == kind && old.Host == host {
				s.Components[i] = c
				return
			}
		}
		s.Components = append(s.Components, c)
	}
}

func vm(is api.Condition, a api.Availability) edit {
	return func(s *api.Status) {
		v := &s.VMs[0]
		v.Is, v.Availability, v.Unprotected = is, a, is == api.IsChosen
	}
}

func all(edits ...edit) edit {
	return func(s *api.Status) {
		for _, e := range edits {
			e(s)
		}
	}
}

// watcher is host a's core, whose partner runs an older release.
type watcher struct {
	*world
	*Core
}

func newWatcher(t *testing.T) watcher { return watcher{newWorld(t, 1, 1), New(1, nil)} }

// until returns after how long there are n active alerts, or never.
func (w watcher) until(e edit, n int) (time.Duration, []api.Alert) {
	w.edit = e
	for d := time.Duration(0); d < 2*planned; d += tick {
		w.world.now = w.world.now.Add(tick)
		w.Observe(w.world.now, w.world.status(0), after)
		if active, _ := w.List(); len(active) == n {
			return d, active
		}
	}
	active, _ := w.List()
	return never, active
}

const never = -1

func TestWhenWhatIsReported(t *testing.T) {
	const failed, warning = api.StateFailed, api.StateWarning
	drained := func(s *api.Status) { s.Partner.Drained = true }
	silent := func(s *api.Status) { s.Host.Session = "lost" }
	alone := vm(api.IsAlone, api.VMUnprotected)
	exposed := all(alone, func(s *api.Status) { s.VMs[0].Replicated = true })
	dead := all(silent, alone, component("host", "b", failed, api.ReasonPartnerDown), component("cable", "", failed, api.ReasonCableDown))
	for name, c := range map[string]struct {
		edit  edit
		after time.Duration
		key   string
	}{
		"failover":             {func(s *api.Status) { s.VMs[0].Failover = &api.Failover{At: time.Unix(2e9, 0)} }, 0, "failover/vm0"},
		"switchover":           {func(s *api.Status) { s.VMs[0].RunsOn = "b" }, never, ""},
		"VM down":              {vm(api.IsDown, api.VMDown), after, "vm-down/vm0"},
		"VM hung":              {vm(api.IsHung, api.VMDown), after, "vm-down/vm0"},
		"VM cut off":           {vm(api.IsProtected, api.VMDown), after, "vm-down/vm0"},
		"VM waits":             {all(vm(api.IsWaiting, api.VMDown), func(s *api.Status) { s.VMs[0].Waits = &api.Wait{} }), planned, "vm-down/vm0"},
		"VM is parked":         {vm(api.IsWaiting, api.VMDown), after, "vm-down/vm0"},
		"parked, as planned":   {all(drained, vm(api.IsWaiting, api.VMDown)), planned, "vm-down/vm0"},
		"ignores its button":   {vm(api.IsDeaf, api.VMProtected), never, ""},
		"and is unprotected":   {vm(api.IsDeaf, api.VMUnprotected), after, "vm-unprotected/vm0"},
		"VM unprotected":       {alone, after, "vm-unprotected/vm0"},
		"transfer is stuck":    {vm(api.IsCopying, api.VMUnprotected), after, "vm-unprotected/vm0"},
		"transfer runs":        {all(vm(api.IsCopying, api.VMUnprotected), func(s *api.Status) { s.VMs[0].CopyPercent = 5 }), planned, "vm-unprotected/vm0"},
		"user stopped it":      {vm(api.IsOff, api.VMOff), never, ""},
		"user unprotected":     {vm(api.IsChosen, api.VMUnprotected), never, ""},
		"host dead":            {dead, briefly, "host/b"},
		"host boots later":     {all(dead, func(s *api.Status) { s.Partner = nil }), after, "host/b"},
		"host drained":         {all(drained, alone, component("host", "b", warning, pair.ReasonHostDrained)), planned, "host/b"},
		"update's restart":     {all(drained, dead), planned, "host/b"},
		"host shut down":       {all(dead, func(s *api.Status) { s.Partner.PoweredOff = "a user asked" }), planned, "host/b"},
		"UPS shut it down":     {all(drained, dead, func(s *api.Status) { s.Partner.PoweredOff = "the battery of a UPS is low" }), briefly, "host/b"},
		"UPS shuts it down":    {func(s *api.Status) { s.Partner.ShuttingDown = "the battery of a UPS is low; it waits" }, 0, "host/b"},
		"recabling":            {all(drained, component("path", "b", failed, api.ReasonPathDown)), planned, "path/b"},
		"other host's path":    {all(drained, component("path", "a", failed, api.ReasonPathDown)), briefly, "path/a"},
		"update failed":        {all(drained, component("update", "b", warning, api.ReasonUpdateFailed)), briefly, "update/b"},
		"cable":                {component("cable", "", failed, api.ReasonCableDown), briefly, "cable"},
		"clock":                {component("clock", "b", warning, api.ReasonClockUnsynced), syncing, "clock/b"},
		"UPS":                  {component("ups", "a", warning, api.ReasonOnBattery), briefly, "ups/a"},
		"space":                {component("space", "", warning, api.ReasonVolumeFull), briefly, "space"},
		"certificate":          {component("certificate", "a", warning, api.ReasonCertificateExpiring), briefly, "certificate/a"},
		"network is back":      {component("network", "a", warning, api.ReasonNetworkUnsteady), never, ""},
		"staged settings":      {component("settings", "a", warning, api.ReasonSettingsPending), never, ""},
		"one copy":             {all(exposed, component("mirror", "", warning, api.ReasonMirrorDegraded)), briefly, "mirror"},
		"one copy, as planned": {all(drained, exposed, component("mirror", "", warning, api.ReasonMirrorDegraded)), planned, "mirror"},
		"resync":               {all(exposed, component("mirror", "", warning, api.ReasonMirrorResyncing)), planned, "mirror"},
		"witness":              {all(exposed, component("witness", "", failed, api.ReasonWitnessDown)), briefly, "witness"},
		"mirror's disk":        {component("disk", "b", failed, api.ReasonMirrorDiskFailed), briefly, "disk/b"},
		"older partner":        {component("clock", "b", api.StateUnknown, ""), never, ""},
	} {
		t.Run(name, func(t *testing.T) {
			w := newWatcher(t)
			took, active := w.until(c.edit, 1)
			if took != c.after || took != never && (!strings.HasPrefix(active[0].Key, c.key) || active[0].Fix == "") {
				t.Fatalf("after %v: %+v, want %q after %v", took, active, c.key, c.after)
			}
			if took, active := w.until(c.edit, 2); took != never {
				t.Errorf("more follows: %+v", active)
			}
			if took, _ := w.until(nil, 0); took > settle[0] || took == never {
				t.Errorf("resolved after %v", took)
			}
		})
	}
}

// TestMirrorWarnings has all of them at once, so none may hide another.
func TestMirrorWarnings(t *testing.T) {
	s := status.Of(status.Facts{Mirror: &api.Mirror{
		State: api.MirrorResyncing, ScrubOverdue: true, Disputed: make([]api.MirrorRange, 1),
		Disks: []api.MirrorDisk{{Host: "a"}, {Host: "b", Slow: true, Health: "it is worn", ReplacementFault: "it failed"}},
	}})
	s.Components = slices.DeleteFunc(s.Components, func(c api.Component) bool {
		return c.Kind != api.ComponentMirror && c.Kind != api.ComponentDisk
	})
	took, active := newWatcher(t).until(func(all *api.Status) { all.Components = append(all.Components, s.Components...) }, 5)
	if took != briefly || slices.ContainsFunc(active, func(a api.Alert) bool { return a.Fix == "" }) {
		t.Errorf("after %v: %+v", took, active)
	}
}

func TestUnknownIsNotOver(t *testing.T) {
	ups := component("ups", "b", api.StateWarning, api.ReasonOnBattery)
	for name, edits := range map[string][2]edit{
		"unknown":        {ups, component("ups", "b", api.StateUnknown, "")},
		"worse":          {ups, component("ups", "b", api.StateFailed, api.ReasonBatteryLow)},
		"unreadable":     {ups, component("ups", "b", api.StateWarning, api.ReasonUPSUnreadable)},
		"login":          {component("ups", "b", api.StateWarning, api.ReasonUPSLogin), ups},
		"silent partner": {ups, func(s *api.Status) { s.Host.Session = "lost" }},
		"no volume":      {vm(api.IsDown, api.VMDown), func(s *api.Status) { s.VMs, s.Host.Volume = nil, "no volume" }},
		"it is down now": {vm(api.IsAlone, api.VMUnprotected), vm(api.IsDown, api.VMDown)},
	} {
		w := newWatcher(t)
		w.until(edits[0], 1)
		w.until(edits[1], never)
		if _, resolved := w.List(); len(resolved) > 0 {
			t.Errorf("%s: resolved %v", name, resolved)
		}
	}
}

func TestLastingProblemKeepsNoOtherAlertActive(t *testing.T) {
	const failed, warning = api.StateFailed, api.StateWarning
	for over, edits := range map[api.Reason][2]edit{
		api.ReasonOnBattery:   {component("ups", "b", warning, api.ReasonOnBattery), component("ups", "b", warning, api.ReasonUPSLogin)},
		api.ReasonNoVolume:    {component("volume", "", warning, api.ReasonNoVolume), component("volume", "", warning, api.ReasonVolumeUnsafe)},
		api.ReasonPartnerDown: {component("host", "b", failed, api.ReasonPartnerDown), component("host", "b", failed, api.ReasonNoKVM)},
	} {
		w := newWatcher(t)
		w.until(edits[0], 1)
		w.until(edits[1], never)
		if active, resolved := w.List(); len(active) != 1 || len(resolved) != 1 || resolved[0].Reason != over {
			t.Errorf("%s: %+v are active, and %+v resolved", over, active, resolved)
		}
	}
}

func TestAnotherReasonIsNewsAndOtherWordsAreNot(t *testing.T) {
	w := newWorld(t, 1, 0)
	state, reason := api.StateWarning, api.ReasonVolumeFull
	w.edit = func(s *api.Status) {
		s.Components = append(s.Components, api.Component{Kind: "space", State: state, Reason: reason, Text: "Full at " + moment(w.now)})
	}
	w.run(5 * time.Minute)
	w.expect("nearly full", KindAlert)
	writes := w.hosts[0].writes
	w.run(time.Hour)
	w.expect("other figures")
	if active, _ := w.hosts[0].core.List(); w.hosts[0].writes != writes || !strings.HasSuffix(active[0].Text, moment(w.now.Add(-tick))) {
		t.Errorf("%d writes, and the list has %+v", w.hosts[0].writes-writes, active)
	}
	state, reason = api.StateFailed, api.ReasonStorageFull
	w.run(5 * time.Minute)
	if m := w.expect("full", KindAlert)[0]; m.Severity != api.StateFailed {
		t.Errorf("severity %s", m.Severity)
	}
	state, reason = api.StateWarning, api.ReasonVolumeFull
	w.run(5 * time.Minute)
	if m := w.expect("nearly full again", KindResolved)[0]; len(m.Alerts) != 1 || m.Alerts[0].Reason != api.ReasonStorageFull {
		t.Errorf("resolved %+v", m.Alerts)
	}
}

func TestFrozenHostRaisesNothing(t *testing.T) {
	w := newWorld(t, 1, 1)
	w.apart = true
	w.run(tick)
	w.now = w.now.Add(time.Hour)
	w.run(tick)
	w.apart = false
	w.run(time.Hour)
	w.expect("a blip")
}

func FuzzTextStaysText(f *testing.F) {
	f.Add("db\r\nBcc: x@example.org\r\n\r\n.\r\n\x00\x1b[2J\xff\u0085")
	f.Fuzz(func(t *testing.T, text string) {
		a := api.Alert{Key: text, Severity: text, VM: text, Text: text, Fix: text}
		s := api.Status{Sentence: text, Host: api.Host{Name: text, Peer: text}}
		m, plain := compose(s, time.Time{}, []api.Alert{a}, 0), compose(api.Status{}, time.Time{}, []api.Alert{{Fix: text}}, 0)
		if strings.ContainsFunc(m.Subject+strings.ReplaceAll(m.Body, "\n", ""), unicode.IsControl) || len(m.Subject) > maxSubject ||
			strings.Count(m.Body, "\n") != strings.Count(plain.Body, "\n") {
			t.Errorf("%q\n%q", m.Subject, m.Body)
		}
	})
}
