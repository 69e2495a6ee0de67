package daemon

import (
	"cmp"
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"

	"github.com/duet-ft/duet/hvd/daemon/ops"
	"github.com/duet-ft/duet/hvd/daemon/platform"

	"github.com/duet-ft/duet/ftlink/pair"
	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/api/eventtext"
	"github.com/duet-ft/duet/hvd/daemon/internal/monitor/status"
	"github.com/duet-ft/duet/hvd/daemon/internal/storage"
	"github.com/duet-ft/duet/hvd/hostcfg"
	"github.com/duet-ft/duet/hvd/machine"
	"github.com/duet-ft/duet/hvd/usage"
	"github.com/duet-ft/duet/hvd/volume"
)

// registerHost adds the operations on the host as a whole.
func (d *instance) registerHost() {
	ops.GetStatus.Register(d.ops, d.Status)
	ops.GetHost.Register(d.ops, d.Host)
	ops.CheckHost.Register(d.ops, d.Check)
	ops.PairHost.Register(d.ops, d.Pair)
	ops.UnpairHost.Register(d.ops, d.Unpair)
	ops.DrainHost.Register(d.ops, func(ctx context.Context, force bool) (api.Host, error) { return d.Drain(ctx, true, force) })
	ops.UndrainHost.Register(d.ops, func(ctx context.Context) (api.Host, error) { return d.Drain(ctx, false, false) })
	ops.GetVolume.Register(d.ops, d.Volume)
	ops.MeasureSpeed.Register(d.ops, d.speed)
	ops.ListVMs.Register(d.ops, d.VMs)
}

// Host implements ops.GetHost.
func (d *instance) Host(ctx context.Context) api.Host {
	volume, link, known := d.volume.State(), d.link.State(), d.config().Peer
	onMirror := d.config().Volume.IsMirror()
	if onMirror && volume.Line != "ok" { // the session only knows that nobody answers
		if m := d.mirrorStatus(ctx); m != nil && m.State == api.MirrorWaiting {
			volume.Line = "no volume: " + status.Lower(status.MirrorState(*m).Text)
		}
	}
	hardware, kvm := d.kvm.state()
	host, pairing := d.problems()
	h := api.Host{
		Name: d.name, Version: d.opt.Version, Guests: d.opt.Guests, KVM: kvm, Volume: volume.Line, Locator: hardware.Locator,
		LocatorWhy: hardware.LocatorWhy,
		Key:        hex.EncodeToString(d.publicKey()),
	}
	h.Build, h.Usage = d.opt.Build, usage.OfProcess()
	h.AvailableBytes, h.OpenFiles = usage.OfHost()
	h.Drained, h.InMemory = d.drained(), platform.InMemory(filepath.Dir(d.opt.Config))
	h.MaxCPUs, h.MaxCPUsWhy = d.MaxCPUs()
	h.VolumeRisk, h.OnMirror = volume.Risk, onMirror
	fit, _ := d.health.state()
	h.Unfit, h.UnfitReason = fit.Why, api.Reason(fit.Reason)
	drained := ""
	if h.Drained {
		drained = "this host is drained; duet host undrain lets VMs come back"
	}
	peer, tooOld := "", ""
	if p := link.Partner; p != nil && p.CPUs == 0 { // every release since 0.2.0 tells them
		tooOld = "host " + p.Name + " runs Duet 0.1.0: update it to 0.2.0 first"
	}
	if known != nil {
		h.Peer, h.Session, h.SessionReason, h.SessionSince, h.PeerProtocol = known.Name, link.Session, link.Reason, link.Since, link.Protocol
		if key, err := known.PublicKey(); err == nil {
			h.PeerFingerprint = api.Fingerprint(key)
		}
		if link.Up() && link.Path != 0 {
			h.Path = link.Path.String()
		}
	} else {
		peer = "no peer: host.json names none, and the host isn't paired; see duet host pair"
	}
	outdated := ""
	if o := d.ledger.Verdict().Outdated; o != nil {
		outdated = status.Lower(o.Text)
	}
	d.power.describe(&h)
	d.pairer.describe(&h)
	state := func(s string) string { return strings.TrimSuffix(s, "ok") }
	for _, t := range []struct {
		line string
		why  api.Reason
	}{
		{host, api.ReasonBadSettings},
		{d.keyProblem, api.ReasonNoKey},
		{pairing, api.ReasonBadSettings},
		{tooOld, api.ReasonOlderPartner}, // before what may last: the trial of an update looks for it
		{state(kvm), api.ReasonNoKVM},
		{state(volume.Line), pair.ReasonVolumeLost},
		{d.sharing.trouble(), api.ReasonVolumeCopy},
		{outdated, api.ReasonVolumeOutdated},
		{volume.Warning, api.ReasonVolumeLacks},
		{peer, api.ReasonNoPartner},
		{apart(volume.ID, link.Partner), api.ReasonOtherVolume},
		{drained, pair.ReasonHostDrained},
	} {
		if t.line != "" {
			h.Trouble, h.TroubleReason = t.line, t.why
			break
		}
	}
	return h
}

// apart says that the partner uses another volume, which is no pair; "" if it doesn't, or that isn't known.
func apart(own string, partner *api.Partner) string {
	if partner == nil || partner.Volume == "" || own == "" || partner.Volume == own {
		return ""
	}
	return fmt.Sprintf("host %s uses another volume (%s) than this host (%s), and protects nothing here: name one of them as \"volume\" in both hosts' host.json, and restart them",
		partner.Name, partner.Volume, own)
}

// Volume implements ops.GetVolume.
func (d *core) Volume(ctx context.Context) (api.Report, error) {
	blocks, err := d.volume.Blocks()
	if err != nil {
		return api.Report{}, err
	}
	cfg := d.config()
	hosts := []string{cfg.Name}
	if cfg.Peer != nil {
		hosts = append(hosts, cfg.Peer.Name)
	}
	r, err := d.surveyor.Report(ctx, blocks, hosts)
	if d.extentsAllowed() { // then a disk can have all free pieces, in whole MiB
		r.LargestBytes = r.FreeBytes >> 20 << 20
	}
	return r, storage.Refusal(err)
}

// Outages implements ops.ListOutages: those that this host's events show, and those that its partner told last. A VM's outage is
// only in the events of the host that ran it.
func (d *core) Outages(ctx context.Context) []api.Outage {
	d.fleet.Collect(ctx)
	return eventtext.Join(d.OwnOutages(), d.link.State().Outages)
}

// Pair implements ops.PairHost.
func (d *instance) Pair(ctx context.Context, code string) (api.Host, error) {
	if err := d.pairer.pair(ctx, code); err != nil {
		return api.Host{}, err
	}
	return d.Host(ctx), nil
}

// Unpair implements ops.UnpairHost.
func (d *instance) Unpair(ctx context.Context) (api.Host, error) {
	if err := d.pairer.unpair(); err != nil {
		return api.Host{}, err
	}
	return d.Host(ctx), nil
}

// Self implements link.Host.
func (d *instance) Self(ctx context.Context) api.Partner {
	h := d.Host(ctx)
	p := api.Partner{Name: h.Name, Version: h.Version, Addresses: d.opt.Addresses(), Serves: d.credentials().token != "", Drained: h.Drained, Trouble: h.Trouble, Renews: true, Names: true, Machine: machine.Version}
	p.Volume, p.Jails, p.Extents = d.volume.State().ID, true, d.releaseStays()
	if p.Mirrors = p.Extents; p.Extents {
		p.Definitions = volume.DefinitionsVersion
	}
	hardware, _ := d.kvm.state()
	p.CPUs, p.Features = d.kvm.cpus(), hardware.Features
	p.MAC, p.LinkLocal = platform.Station()
	vms, _ := d.VMs(ctx) // not known yet: then Trouble says so
	for _, v := range vms {
		p.VMs = append(p.VMs, v.Copy())
	}
	return p
}

// OwnOutages implements link.Host.
func (d *core) OwnOutages() []api.Outage {
	return eventtext.Outages(d.report.Events(), d.link.Partner())
}

// Learned implements link.Host. The VMs' processes know what the partner's release can do.
func (d *core) Learned(now api.Partner) {
	for _, c := range now.VMs {
		if own := d.fleet.Find(c.Name); own != nil && c.Live {
			own.Pressed(c.PowerButton) // for when the VM goes on here
		}
	}
	peer, can, at := d.config().Peer, abilities(now), station(now)
	if peer == nil {
		return
	}
	// The file is compared, so that a write that has failed is tried again.
	kept := hostcfg.PartnerStation(d.opt.Config, peer)
	if hostcfg.PartnerAbilities(d.opt.Config, peer, can) == can && kept.MAC == at.MAC && slices.Equal(kept.Addresses, at.Addresses) {
		return
	}
	if err := hostcfg.StorePartnerAt(d.opt.Config, *peer, can, at); err != nil {
		cause := cmp.Or(errors.Unwrap(err), err) // without the temporary file's name, which is new each time
		d.report.LogChange("partner's abilities", "what the partner's release can do isn't kept: "+api.OneLine(cause.Error()))
	}
}

// partnerAbilities is what both hosts can do for good: one whose update is on trial may return to
// a release that can't read the newest definitions.
func (d *core) partnerAbilities() hostcfg.Abilities {
	all := hostcfg.Abilities{CPUs: volume.MaxCPUs, Definitions: volume.DefinitionsVersion}
	can := hostcfg.PartnerAbilities(d.opt.Config, d.config().Peer, all)
	if !d.releaseStays() {
		can.Definitions = 0
	}
	return can
}

// abilities are what the partner's release can do.
func abilities(p api.Partner) hostcfg.Abilities {
	return hostcfg.Abilities{Names: p.Names, Machine: p.Machine, Jails: p.Jails, CPUs: p.CPUs, Features: p.Features, Extents: p.Extents, Definitions: p.Definitions}
}

// station is where the partner is on the management network.
func station(p api.Partner) hostcfg.Station {
	return hostcfg.Station{MAC: p.MAC, Addresses: slices.Concat(p.Addresses, p.LinkLocal)}
}
