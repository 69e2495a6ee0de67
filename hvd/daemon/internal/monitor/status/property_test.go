package status

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"
	"unicode/utf8"

	"pgregory.net/rapid"

	"github.com/duet-ft/duet/ftlink/pair"
	"github.com/duet-ft/duet/hvd/api"
)

func oneOf[T any](t *rapid.T, values ...T) T { return rapid.SampledFrom(values).Draw(t, "") }

// anyVM is a replica in any state that a process or the daemon can report.
func anyVM(t *rapid.T, name string) api.VM {
	live := []string{"solo", "resolving", "seeding", "gating", "pairing", "primary", "pausing", "yielding", "stopping"}
	others := []string{"standby", "waiting", "failed", "starting", "receiving", "secondary", "diverged", "consuming", "claiming", "fencing"}
	v := api.VM{Name: name, Role: oneOf(t, append(others, live...)...), Owner: oneOf(t, "", api.OwnerThis, api.OwnerOther, api.OwnerNobody)}
	v.Live, v.Protected = slices.Contains(live, v.Role), v.Role == "primary" && oneOf(t, true, true, false)
	v.Booting, v.CopyQueued = v.Role == "solo" && oneOf(t, false, false, true), v.Role == "solo" && oneOf(t, false, true)
	v.LagMS, v.Unprotected = oneOf(t, 0, 3.0, 4000), oneOf(t, false, false, true)
	v.Checkpoints = oneOf(t, nil, &api.Checkpoints{}, &api.Checkpoints{SlowedPercent: 50})
	if v.ErrorReason = oneOf(t, "", "", "", pair.ReasonVolumeLost, api.ReasonStorageFull); v.ErrorReason != "" {
		v.Error = "its disks wait"
	}
	return v
}

// anyFacts has a partner whose report needn't agree with this host's replicas, as it may be old.
func anyFacts(t *rapid.T) Facts {
	f := good()
	f.Host.Session, f.Host.Path = oneOf(t, "ok", "ok", "lost"), oneOf(t, api.PathDirect, api.PathDirect, api.PathManagement)
	f.Host.Volume, f.Current = oneOf(t, "ok", "ok", "no volume: i/o timeout"), oneOf(t, true, false)
	f.Partner.Drained, f.Partner.PoweredOff = oneOf(t, false, false, true), oneOf(t, "", "", "", "a user asked for it")
	if f.Host.UnfitReason = oneOf(t, "", "", "", api.ReasonNoCarrier, api.ReasonMemoryErrors); f.Host.UnfitReason != "" {
		f.Host.Unfit = "it has a fault"
	}
	if oneOf(t, false, true) {
		f.Reported = nil
	}
	for i := range rapid.IntRange(0, 3).Draw(t, "VMs") {
		name := fmt.Sprint("vm", i)
		f.VMs, f.Partner.VMs = append(f.VMs, anyVM(t, name)), append(f.Partner.VMs, anyVM(t, name).Copy())
	}
	f.Lags = f.Lags.After(f)
	return f
}

func TestStatusIsTrue(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		for range 20 {
			f := anyFacts(t)
			s := Of(f)
			for i, v := range s.VMs {
				checkVM(t, f, s, v, f.VMs[i], f.Partner.VMs[i])
			}
			checkComponents(t, f, s)
		}
	})
}

func checkVM(t *rapid.T, f Facts, s api.Status, v api.VMStatus, own api.VM, other api.Copy) {
	ready := func(c api.Copy) bool { return c.CopyQueued || copies(c.Role) }
	receives := own.Role == "receiving" || own.Role == "diverged"
	for claim, holds := range map[string]bool{
		"it has a label, and a fix unless it is ok": v.Label != "" && (v.Fix == "") == (v.State == fine) && !strings.Contains(v.Fix, "{"),
		"a failure is one for scripts, too":         (v.State == failure) == (v.Grade == api.Broken),
		"the pair is no better than the VM":         v.State == fine || s.State != fine && !strings.HasPrefix(s.Sentence, "Everything"),
		"no transfer to a silent host is promised":  v.Is != api.IsCopying || !own.Live || f.Host.Session == "ok",
		"nor one that no replica knows of":          v.Is != api.IsCopying || ready(own.Copy()) || receives || !own.Live && ready(other),
		"without a replica here it is unprotected":  v.Is != api.IsProtected || own.Here() != api.HereNothing || other.Role != "primary",
		"a failed VM is down":                       v.State != failure || v.Availability == api.VMDown,
		"a protected VM survives its host":          v.Availability != api.VMProtected || v.SurvivesHost,
		"and an unprotected one doesn't":            v.Availability != api.VMUnprotected || !v.SurvivesHost,
		"a lag of seconds isn't ok":                 !own.Protected || own.LagMS < 2000 || v.State != fine,
		"a guest that isn't there has no console":   !own.Booting || !slices.Contains(v.Can, "console"),
	} {
		if !holds {
			t.Fatalf("not so: %s\n%s %s: %s\nhere: %+v\nthere: %+v", claim, v.State, v.Label, v.Line, own.Copy(), other)
		}
	}
}

func checkComponents(t *rapid.T, f Facts, s api.Status) {
	seen := map[[3]string]bool{}
	for _, c := range s.Components {
		id, needs := [3]string{c.Kind, c.Host, c.Name}, c.State == warning || c.State == failure
		if seen[id] || c.Text == "" || needs != (c.Reason != "") || needs != (c.Fix != "") || needs && s.State == fine {
			t.Fatalf("%+v, in a status that is %s", c, s.State)
		}
		if seen[id] = true; c.Host == "b" && f.Host.Session != "ok" && c.State == fine {
			t.Fatalf("of a silent host: %+v", c)
		}
	}
	if !seen[[3]string{api.ComponentHost, "a"}] || !seen[[3]string{api.ComponentHost, "b"}] || !seen[[3]string{api.ComponentCable}] {
		t.Fatalf("the pair can't be drawn: %+v", s.Components)
	}
}

// TestLagDoesNotFlicker samples a sawtooth each second, and then a secondary that has caught up.
func TestLagDoesNotFlicker(t *testing.T) {
	f, labels := good(), []string{}
	for second := range 60 {
		f.Now = f.Now.Add(time.Second)
		f.VMs = []api.VM{{Name: "db", Role: "primary", Live: true, Protected: true}}
		if second < 30 {
			f.VMs[0].LagMS = float64(second%5) * 1000
		}
		f.Lags = f.Lags.After(f)
		labels = append(labels, Of(f).VMs[0].Label)
	}
	if got := slices.Compact(labels); !slices.Equal(got, []string{"protected", "lagging", "protected"}) {
		t.Errorf("the VM was %q", got)
	}
}

func TestAcceptBoundsThePartnersReport(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		var report []api.Component
		for range rapid.IntRange(0, 50).Draw(t, "components") {
			text := strings.Repeat(rapid.String().Draw(t, "text"), oneOf(t, 1, 500))
			report = append(report, api.Component{
				Kind: oneOf(t, api.ComponentPath, api.ComponentClock, "fan"), Host: oneOf(t, "a", "b", ""), Name: oneOf(t, "", text),
				State: oneOf(t, fine, failure, "purple"), Text: text, Fix: text,
			})
		}
		seen := map[[2]string]bool{}
		for _, c := range Accept("b", report) {
			all, id := c.Name+c.Text+c.Fix, [2]string{c.Kind, c.Name}
			if c.Host != "b" || c.Kind == "fan" || c.State == "purple" || seen[id] || len(seen) == maxReported ||
				strings.ContainsAny(all, "\r\n\x1b") || !utf8.ValidString(all) || utf8.RuneCountInString(all) > 3*maxText {
				t.Fatalf("%+v", c)
			}
			seen[id] = true
		}
	})
}

// BenchmarkOf is what the status of 64 VMs costs once the facts are there.
func BenchmarkOf(b *testing.B) {
	f := good()
	for i := range 64 {
		name := fmt.Sprint("vm", i)
		f.VMs = append(f.VMs, api.VM{Name: name, Role: "secondary"})
		f.Partner.VMs = append(f.Partner.VMs, api.Copy{Name: name, Role: "primary", Live: true, Protected: true})
	}
	for b.Loop() {
		f.Lags = f.Lags.After(f)
		Of(f)
	}
}
