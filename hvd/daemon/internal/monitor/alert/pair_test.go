package alert

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/duet-ft/duet/ftlink/pair"
	"github.com/duet-ft/duet/hvd/api"
)

func seeds(t *testing.T, n uint64, test func(t *testing.T, seed uint64)) {
	for seed := range n {
		t.Run(fmt.Sprint(seed), func(t *testing.T) { test(t, seed) })
	}
}

// Whichever host dies, with however many VMs, whichever host can't reach the mail server, and
// although the survivor restarts or the host is replaced: one message, and one when all VMs are
// protected again.
func TestDeadHostIsOneMessage(t *testing.T) {
	seeds(t, 40, func(t *testing.T, seed uint64) {
		w := newWorld(t, seed, []int{64, 0, 1, 1, 2, 2, 2, 5}[seed%8])
		dead := w.r.IntN(2)
		w.transfer, w.primary = w.upTo(30*time.Second), w.r.IntN(2)
		w.kill(dead)
		w.run(2*time.Minute + w.upTo(20*time.Minute))
		m := w.expect("the host is dead", KindAlert)[0]
		if want := "[Duet a+b] FAILED: Host " + names[dead] + " doesn't answer"; !strings.HasPrefix(m.Subject, want) || !strings.Contains(m.Body, "What to do: Switch it on") {
			t.Errorf("%s\n%s", m.Subject, m.Body)
		}
		if w.hosts[1-dead].failover != nil && len(m.Alerts) != w.vms+1 || len(m.Body) > 2000 {
			t.Errorf("%d alerts in\n%s", len(m.Alerts), m.Body)
		}
		if w.r.IntN(2) == 0 {
			w.kill(1 - dead)
			w.boot(1 - dead)
			w.run(w.upTo(10 * time.Minute))
		}
		if w.r.IntN(2) == 0 {
			w.hosts[dead].stored = nil
		}
		w.hosts[w.r.IntN(2)].noMail = w.r.IntN(2) == 0
		w.boot(dead)
		w.run(time.Duration(w.vms) * w.transfer)
		w.expect("VMs are being protected")
		w.run(10 * time.Minute)
		if over := w.expect("the host is back", KindResolved)[0]; len(over.Alerts) != len(m.Alerts) {
			t.Errorf("%d of %d alerts are resolved", len(over.Alerts), len(m.Alerts))
		}
	})
}

// Both hosts see the problem. Reports get lost, one host may be unable to send, and one restarts.
func TestSharedProblemIsOneMessage(t *testing.T) {
	seeds(t, 100, func(t *testing.T, seed uint64) {
		w := newWorld(t, seed, 1)
		w.lossPercent, w.cableDown = 20, true
		w.hosts[w.r.IntN(2)].noMail = w.r.IntN(2) == 0
		w.run(5 * time.Minute)
		restarted := slices.Index(names[:], w.expect("the cable is down", KindAlert)[0].Host)
		w.primary = 1 - restarted
		w.kill(restarted)
		w.run(w.upTo(15 * time.Second))
		w.boot(restarted)
		w.run(w.upTo(10 * time.Minute))
		w.cableDown = false
		w.run(5 * time.Minute)
		w.expect("the cable works", KindResolved)
	})
}

func TestSurvivorResolvesWhatTheDeadHostSent(t *testing.T) {
	w := newWorld(t, 1, 0)
	full := true
	w.edit = func(s *api.Status) {
		if full && s.Host.Name == "a" {
			s.Components = append(s.Components, api.Component{Kind: api.ComponentSpace, State: api.StateWarning, Text: "The volume is full"})
		}
	}
	w.run(time.Hour)
	w.expect("only a sees it", KindAlert)
	w.kill(0)
	w.run(5 * time.Minute)
	if got := w.believed(); !slices.Equal(got, []string{"host/a/partner-down"}) || len(w.mailbox) != 1 || !strings.Contains(w.mailbox[0].Body, "RESOLVED: The volume is full") {
		t.Errorf("the owner has %+v", w.mailbox)
	}
}

func TestPartition(t *testing.T) {
	seeds(t, 20, func(t *testing.T, seed uint64) {
		w := newWorld(t, seed, 2)
		w.apart = true
		w.run(3*time.Minute + w.upTo(time.Hour))
		w.expect("each host misses the other", KindAlert, KindAlert)
		w.apart = false
		w.run(10 * time.Minute)
		w.expect("they meet", KindResolved)
	})
}

// After any history of crashes, partitions and mail outages, the owner's last word is
// true, both hosts list the same, and nothing is written or sent any more.
func TestOwnerEndsUpRight(t *testing.T) {
	seeds(t, 50, func(t *testing.T, seed uint64) {
		w := newWorld(t, seed, 2)
		w.lossPercent = 10
		const faults = 30
		for range faults {
			switch i := w.r.IntN(2); w.r.IntN(5) {
			case 0:
				w.apart = !w.apart
			case 1:
				w.cableDown = !w.cableDown
			case 2:
				w.hosts[i].noMail = !w.hosts[i].noMail
			default:
				if w.hosts[i].core == nil {
					w.boot(i)
				} else if w.kill(i); w.r.IntN(2) == 0 {
					w.boot(i)
				}
			}
			w.run(w.upTo(4 * time.Minute))
		}
		w.apart, w.lossPercent, w.hosts[w.r.IntN(2)].noMail = false, 0, false
		for i := range w.hosts {
			if w.hosts[i].core == nil {
				w.boot(i)
			}
		}
		w.run(settle[2] + 20*time.Minute)
		var want []string
		if w.cableDown {
			want = []string{"cable/cable-down"}
		}
		if got := w.believed(); !slices.Equal(got, want) || len(w.mailbox) > faults {
			w.logMail()
			t.Fatalf("after %d messages the owner believes %v, want %v", len(w.mailbox), got, want)
		}
		a, b := &w.hosts[0], &w.hosts[1]
		if !slices.EqualFunc(a.core.Ledger(), b.core.Ledger(), func(x, y Entry) bool { return x.Key == y.Key && x.version() == y.version() }) {
			t.Fatalf("a has %s\nb has %s", a.stored, b.stored)
		}
		before := a.writes + b.writes + w.attempts
		if w.run(10 * time.Minute); a.writes+b.writes+w.attempts != before || len(a.core.Report().Entries) > 0 {
			t.Error("the pair doesn't come to rest")
		}
	})
}

// A cable comes and goes for eight hours, at any pace from seconds to an hour, and hosts restart.
func TestFlappingCableMakesFewMessages(t *testing.T) {
	seeds(t, 12, func(t *testing.T, seed uint64) {
		w := newWorld(t, seed, 0)
		paces := []time.Duration{10 * time.Second, time.Minute, 5 * time.Minute, time.Hour}
		down, up, flaps := paces[w.r.IntN(4)], paces[w.r.IntN(3)]+w.upTo(4*time.Minute), 0
		if down >= time.Minute && w.r.IntN(2) == 0 {
			up = time.Hour
		}
		for end := w.now.Add(8 * time.Hour); w.now.Before(end); flaps++ {
			w.cableDown = true
			w.run(down/2 + w.upTo(down/2))
			w.cableDown = false
			w.run(w.upTo(up))
			if i := w.r.IntN(40); i < 2 && w.hosts[i].sending == nil {
				w.boot(i)
			}
		}
		w.run(settle[2] + 5*time.Minute)
		if n := len(w.mailbox); n == 0 || n > 2*len(settle) || len(w.believed()) > 0 {
			t.Errorf("%d flaps make %d messages, and the owner believes %v", flaps, n, w.believed())
		}
	})
}

func TestMailServerIsDown(t *testing.T) {
	w := newWorld(t, 1, 0)
	w.hosts[0].noMail, w.hosts[1].noMail, w.cableDown = true, true, true
	w.run(time.Hour)
	w.cableDown = false
	w.run(time.Hour)
	if most := 2 * (7 + int(2*time.Hour/lastRetry)); w.attempts < 12 || w.attempts > most || w.hosts[0].core.Queued(Mail) != 1 {
		t.Errorf("%d attempts, want 12 to %d; %d queued", w.attempts, most, w.hosts[0].core.Queued(Mail))
	}
	w.boot(0)
	w.boot(1)
	w.hosts[1].noMail = false
	w.run(lastRetry)
	if m := w.expect("it was, and is over", KindResolved)[0]; len(m.Missed) != 1 {
		t.Errorf("missed: %v", m.Missed)
	}
}

func TestChannelThatIsAddedGetsWhatIsActive(t *testing.T) {
	w := newWorld(t, 1, 0)
	w.hosts[0].core.Configure(Mail, false)
	w.hosts[1].core.Configure(Mail, false)
	w.apart = true
	w.run(5 * time.Minute)
	w.apart, w.cableDown = false, true
	w.run(5 * time.Minute)
	if active, resolved := w.hosts[0].core.List(); len(active) != 1 || len(resolved) != 2 || w.attempts > 0 {
		t.Errorf("without a channel: active %v, resolved %v", active, resolved)
	}
	w.hosts[1].core.Configure(Mail, true)
	w.run(2 * time.Minute)
	if m := w.expect("only b has mail", KindAlert)[0]; len(m.Alerts) != 1 {
		t.Errorf("it has %v", m.Alerts)
	}
}

func TestFailureIsRepeatedDaily(t *testing.T) {
	w := newWorld(t, 1, 0)
	w.cableDown, w.edit = true, component("space", "", api.StateWarning, api.ReasonVolumeFull)
	w.run(time.Hour)
	w.expect("the cable is down", KindAlert)
	for i := range 2 {
		w.boot(i)
		w.now = w.now.Add(22 * time.Hour)
		w.run(time.Hour)
		w.expect("within a day")
		w.run(time.Hour)
		if m := w.expect("after a day", KindAlert)[0]; len(m.Alerts) != 1 || m.Alerts[0].Reason != api.ReasonCableDown || len(m.Active) != 2 {
			t.Errorf("%+v", m)
		}
	}
}

func TestSubjectWhenTheTargetIsDown(t *testing.T) {
	w := newWorld(t, 1, 0)
	w.edit = all(component("path", "a", api.StateFailed, pair.ReasonVolumeLost), component("volume", "", api.StateFailed, pair.ReasonVolumeLost),
		func(s *api.Status) { s.Grade, s.Sentence = api.Broken, "The storage is unreachable" })
	w.run(5 * time.Minute)
	if m := w.expect("the target is down", KindAlert)[0]; m.Subject != "[Duet a+b] FAILED: The storage is unreachable" || m.Alerts[0].Host != "" {
		t.Errorf("%+v", m)
	}
}

func TestLedgerIsBounded(t *testing.T) {
	w := newWorld(t, 1, 64)
	w.hosts[0].noMail, w.hosts[1].noMail = true, true
	for round := range 6 {
		w.edit = func(s *api.Status) {
			for i := range s.VMs {
				v := &s.VMs[i]
				v.Name, v.Availability, v.Line, v.Fix = fmt.Sprint(v.Name, "-", round), api.VMDown, strings.Repeat("<", 2000), strings.Repeat("\x00&", 2000)
			}
		}
		w.run(after + time.Minute)
	}
	for _, h := range w.hosts {
		if active, resolved := h.core.List(); len(active) != 64 || len(resolved) != maxResolved || len(h.core.watches) != 64 || len(h.core.partner.knows) > 64+maxResolved {
			t.Errorf("%d active, %d resolved, %d watched", len(active), len(resolved), len(h.core.watches))
		}
	}
}

// BenchmarkObserve is one status with 64 unprotected VMs. A host takes one every 5 s.
func BenchmarkObserve(b *testing.B) {
	w := newWorld(b, 1, 64)
	w.kill(0)
	w.run(10 * time.Minute)
	c, s := w.hosts[1].core, w.status(1)
	for b.Loop() {
		w.now = w.now.Add(tick)
		c.Observe(w.now, s, after)
		for ch := range Channels {
			c.Next(ch)
		}
		c.Report()
	}
}
