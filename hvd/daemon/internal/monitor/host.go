package monitor

import (
	"context"
	"encoding/hex"
	"fmt"
	"path/filepath"
	"strings"

	"github.com/duet-ft/duet/ftlink/pair"
	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/daemon/internal/monitor/status"
	"github.com/duet-ft/duet/hvd/daemon/internal/partner"
	"github.com/duet-ft/duet/hvd/daemon/platform"
	"github.com/duet-ft/duet/hvd/machine"
	"github.com/duet-ft/duet/hvd/usage"
	"github.com/duet-ft/duet/hvd/volume"
)

// Host implements ops.GetHost.
func (m *Monitor) Host(ctx context.Context) api.Host {
	volume, link, known := m.cfg.Volume.State(), m.cfg.Link.State(), m.cfg.Loaded.Config().Peer
	onMirror := m.cfg.Loaded.Config().Volume.IsMirror()
	if onMirror && volume.Line != "ok" { // The volume's session only knows that nobody answers.
		if mirror := m.cfg.Mirror(ctx); mirror != nil && mirror.State == api.MirrorWaiting {
			volume.Line = "no volume: " + status.Lower(status.MirrorState(*mirror).Text)
		}
	}
	hardware, kvm := m.cfg.KVM.State()
	host, pairing := m.cfg.Loaded.Problems()
	h := api.Host{
		Name: m.name, Version: m.cfg.Version, Guests: m.cfg.Guests, KVM: kvm, Volume: volume.Line, Locator: hardware.Locator,
		LocatorWhy: hardware.LocatorWhy,
		Key:        hex.EncodeToString(m.cfg.Identity.PublicKey()),
	}
	h.Build, h.Usage = m.cfg.Build, usage.OfProcess()
	h.AvailableBytes, h.OpenFiles = usage.OfHost()
	m.cfg.Power.Describe(&h)
	h.InMemory = platform.InMemory(filepath.Dir(m.cfg.HostJSON))
	h.MaxCPUs, h.MaxCPUsWhy = m.cfg.VMs.MaxCPUs()
	h.SATA = m.cfg.VMs.SATA()
	h.VolumeRisk, h.OnMirror = volume.Risk, onMirror
	drained := ""
	if h.Drained {
		drained = "this host is drained; duet host undrain lets VMs come back"
	}
	peer, tooOld := "", ""
	if p := link.Partner; p != nil && p.CPUs == 0 { // Every release since 0.2.0 reports them.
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
	if o := m.cfg.Storage.Outdated(); o != nil {
		outdated = status.Lower(o.Text)
	}
	describePairing(&h, m.cfg.Pairing())
	state := func(s string) string { return strings.TrimSuffix(s, "ok") }
	for _, t := range []struct {
		line string
		why  api.Reason
	}{
		{host, api.ReasonBadSettings},
		{m.cfg.Identity.KeyProblem, api.ReasonNoKey},
		{pairing, api.ReasonBadSettings},
		// An update's trial must see this before lasting troubles.
		{tooOld, api.ReasonOlderPartner},
		{state(kvm), api.ReasonNoKVM},
		{state(volume.Line), pair.ReasonVolumeLost},
		{m.cfg.Storage.Sharing.Trouble(), api.ReasonVolumeCopy},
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

// apart returns the trouble of a partner that uses another volume, or "" if it isn't known to.
func apart(own string, p *api.Partner) string {
	if p == nil || p.Volume == "" || own == "" || p.Volume == own {
		return ""
	}
	return fmt.Sprintf("host %s uses another volume (%s) than this host (%s), and protects nothing here: name one of them as \"volume\" in both hosts' host.json, and restart them",
		p.Name, p.Volume, own)
}

// Self implements link.Host.
func (m *Monitor) Self(ctx context.Context) api.Partner {
	h := m.Host(ctx)
	p := api.Partner{Name: h.Name, Version: h.Version, Addresses: m.cfg.Addresses(), Serves: m.cfg.Identity.Credentials().Token != "", Drained: h.Drained, Trouble: h.Trouble, Renews: true, Names: true, Machine: machine.Version}
	p.Volume, p.Jails, p.Extents = m.cfg.Volume.State().ID, true, m.cfg.Programs.ReleaseStays()
	p.Mirrors = p.Extents
	if p.Extents {
		p.Definitions = volume.NewestVersion
	}
	hardware, _ := m.cfg.KVM.State()
	p.CPUs, p.Features = m.cfg.KVM.CPUs(), hardware.Features
	p.MAC, p.LinkLocal = platform.Station()
	vms, _ := m.cfg.VMs.VMs(ctx) // If they aren't known yet, Trouble has the cause.
	for _, v := range vms {
		p.VMs = append(p.VMs, v.Copy())
	}
	return p
}

// describePairing adds the pairing code and the hosts on the cable.
func describePairing(h *api.Host, state partner.State) {
	if state.Code != "" {
		h.Code, h.CodeUntil = state.Code.String(), new(state.Until.UTC())
	}
	for _, n := range state.Heard {
		h.Heard = append(h.Heard, api.Heard{Name: n.Name, NIC: n.NIC, Shows: n.Shows})
	}
}
