package vmproc

import (
	"fmt"

	"github.com/duet-ft/duet/ftlink/wire"
	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/driver"
	"github.com/duet-ft/duet/hvd/kvm"
	"github.com/duet-ft/duet/hvd/locate"
	"github.com/duet-ft/duet/hvd/machine"
)

// chooseLocator says how this host finds points between two exits, and why so, in
// a line for people. want is one of
//
//	auto  the processor's counters, if they pass the self-test; else none: the guest
//	      is stopped at traps, and by resyncs
//	pmu   the counters, or the VM's process fails
//	step  single-stepping, for tests: the guest is slower by a factor of thousands
//	none  no points
func chooseLocator(sys *kvm.System, want string) (by locate.Locator, why string, err error) {
	switch want {
	case "step":
		return locate.Locator{Method: locate.ByStep}, "asked for", nil
	case "none":
		return by, "asked for", nil
	case "auto", "pmu", "":
	default:
		return by, "", fmt.Errorf("there is no locator %q: auto, pmu, step or none", want)
	}
	e, err := locate.Probe(sys)
	switch {
	case err == nil:
		return locate.Locator{Method: locate.ByPMU, Event: e}, "the counters of this " + e.Name + " passed the self-test", nil
	case want == "pmu":
		return by, "", err
	}
	return by, "no pmu: " + err.Error(), nil
}

// tellAbilities answers a state transfer's begin.
func (g *guest) tellAbilities(to driver.Stream) error {
	c := wire.Control{Points: new(g.p.by.Method != locate.None), Answers: new(true), Resizes: new(true)}
	if g.smp != nil {
		c.Checkpoints = new(g.reads())
	}
	f, err := c.Frame()
	if err != nil {
		return err
	}
	return to.Send(f)
}

// miscounted says whether a secondary has stopped because its counter let it run past a point. That is no divergence: it gets the pages that
// differ, and no more points. If the executions do differ, a log with traps shows it again.
func (g *guest) miscounted(host string, d wire.Divergence) bool {
	if d.Kind != machine.MissedPoint {
		return false
	}
	g.missed.Store(true)
	g.p.tell(api.ReasonPointMissed, "", "peer", plain(host), "detail", plain(d.Detail))
	return true
}

// makesPoints says whether the next log has points, given whether its reader says that it finds them. A processor whose overflow came too
// late once would cost the guest its secondary again and again. Traps and resyncs need no counter.
func (g *guest) makesPoints(finds bool) bool { return finds && !g.missed.Load() }

// locator is what the guest is stopped by, in a word.
func (g *guest) locator() string {
	switch by := g.p.by.Method; {
	case by == locate.None:
		return "trap"
	case g.missed.Load():
		return "trap, since the other host has missed a point"
	case g.blind.Load():
		return "trap, since the other host has no " + by.String()
	default:
		return by.String()
	}
}
