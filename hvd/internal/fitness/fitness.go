// Package fitness decides whether a host is fit to run VMs, and when it hands them to its partner.
//
// # Place
//
// Pure: the daemon feeds a Policy with what package sensors measures and what the partner reports,
// and orders ordinary switchovers. A wrong decision costs a switchover and never a write: which
// host runs a VM is still decided by ftlink/pair.
//
// # Why VMs don't bounce
//
// VMs leave only while a fault is present, and go only to a better host: fit, ailing, cut off. A
// host is fit again only when it has been free of network faults for a while, and that alone brings
// no VM back.
package fitness

import (
	"fmt"
	"time"

	"github.com/duet-ft/duet/ftlink/wire"
	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/vmproc/upkeep"
)

const (
	// settle is how long a fault must be present before VMs leave. It lets a bond change its NIC,
	// and the partner report a fault that has hit both hosts. The outages of a flapping link add up.
	settle = time.Second
	// hold is how long a host stays unfit after a network fault. A switch port with classic
	// spanning tree takes that long to forward.
	hold = 30 * time.Second
	// linkUp is how long a port may take to get its first carrier after the host's start.
	linkUp = 30 * time.Second
	// stale is the age at which the partner's report no longer counts.
	stale = 3 * time.Second
	// probes is how many in a row must go unanswered here, and be answered at the partner's.
	probes = 5
)

// Uplink is the port that carries all networks of all VMs: a NIC, a bond, or a VLAN on either.
type Uplink struct {
	Name    string // empty: the bridge has none
	Carrier bool
}

// Policy judges one host. Its zero value is a host that has just started; times count from then.
type Policy struct {
	own, partner wire.Fitness
	heard        time.Duration // when the partner's report came
	linked       bool          // there has been a carrier
	isolated     bool          // the gateway answers only the partner
	onBattery    bool

	now       time.Duration // of the last Step
	since     time.Duration // when the host became unfit
	faulty    time.Duration // for how long a fault has been present since then
	cutSince  time.Duration // when it last lost the network
	heldUntil time.Duration

	counters map[string]*history
	failing  Counter // the one that makes the host unfit; zero if none does
}

// Heard takes the partner's report.
func (p *Policy) Heard(at time.Duration, report wire.Fitness) { p.partner, p.heard = report, at }

// OnBattery takes whether this host runs on its UPS's battery while its partner doesn't.
func (p *Policy) OnBattery(on bool) { p.onBattery = on }

// Probed takes the result of one probe. gateway is empty if there is none to probe.
func (p *Policy) Probed(gateway string, answered bool) {
	if gateway != p.own.Gateway {
		p.own.Gateway, p.own.Answered, p.own.Missed = gateway, 0, 0
	}
	switch {
	case gateway == "":
	case answered:
		p.own.Answered, p.own.Missed = min(p.own.Answered+1, probes), 0
	default:
		p.own.Answered, p.own.Missed = 0, min(p.own.Missed+1, probes)
	}
}

// Step judges the host. It returns the report for the partner, and whether VMs are to leave now.
func (p *Policy) Step(now time.Duration, up Uplink) (report wire.Fitness, leave bool) {
	if now-p.heard > stale {
		p.partner = wire.Fitness{}
	}
	p.linked = p.linked || up.Carrier
	sameGateway := p.partner.Gateway == p.own.Gateway
	switch {
	case p.own.Missed < probes, sameGateway && p.partner.Missed >= probes:
		p.isolated = false
	case sameGateway && p.partner.Answered >= probes:
		p.isolated = true
	}

	before := api.Reason(p.own.Reason)
	reason, why := p.fault(now, up)
	p.own.Fit, p.own.Reason, p.own.Why = reason == "" && p.linked, string(reason), why
	if CutOff(reason) {
		p.heldUntil = now + hold
	}
	if !CutOff(before) {
		p.cutSince = now
	}
	if before == "" {
		p.since, p.faulty = now, 0
	} else if Present(before) {
		p.faulty += now - p.now
	}
	p.now = now

	// Such a partner may be about to find itself unfit.
	losesGateway := sameGateway && p.partner.Missed > 0 && p.own.Answered > 0
	toFit := p.partner.Fit && p.heard > p.since && Present(reason) && p.faulty >= settle
	// Outages don't add up here: a link that merely flaps is no reason to go to failing hardware.
	toAiling := RankOf(p.partner) == upkeep.Ailing && p.heard > p.cutSince && CutOff(reason) && now-p.cutSince >= settle
	return p.own, (toFit || toAiling) && !losesGateway
}

// fault returns the worst one, if there is any.
func (p *Policy) fault(now time.Duration, up Uplink) (reason api.Reason, why string) {
	switch {
	case up.Name == "" && p.linked:
		return api.ReasonNoCarrier, "its network port is gone"
	case up.Name != "" && !up.Carrier && (p.linked || now > linkUp):
		return api.ReasonNoCarrier, fmt.Sprintf("its network port %s has no carrier", up.Name)
	case p.isolated:
		return api.ReasonNoGateway, fmt.Sprintf("the gateway %s answers only its partner", p.own.Gateway)
	case p.failing.N > 0:
		return kinds[p.failing.Kind].reason, "a rising count of " + p.failing.name()
	case p.onBattery:
		return api.ReasonOnBattery, "its UPS is on battery"
	case now < p.heldUntil:
		return api.ReasonNetworkUnsteady, fmt.Sprintf("its network has been back for less than %.0f s", hold.Seconds())
	}
	return "", ""
}

// CutOff reports whether a host that is unfit for this reason can't serve clients.
func CutOff(r api.Reason) bool { return r == api.ReasonNoCarrier || r == api.ReasonNoGateway }

// Present reports whether the reason is a fault that is there now, so that VMs leave.
func Present(r api.Reason) bool { return r != "" && r != api.ReasonNetworkUnsteady }

// RankOf places a host in the order that decides every move.
func RankOf(report wire.Fitness) upkeep.Rank {
	switch r := api.Reason(report.Reason); {
	case CutOff(r):
		return upkeep.CutOff
	case Present(r):
		return upkeep.Ailing
	}
	return upkeep.Fit
}

// Worse reports whether a move between hosts with these reports would go to the worse one.
func Worse(from, to wire.Fitness) bool { return RankOf(to) > RankOf(from) }
