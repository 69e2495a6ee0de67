package daemon

import (
	"context"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"sync"

	"github.com/duet-ft/duet/ftlink/pairing"
	"github.com/duet-ft/duet/ftlink/wire"
	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/daemon/internal/fleet"
	"github.com/duet-ft/duet/hvd/daemon/internal/journal"
	"github.com/duet-ft/duet/hvd/daemon/internal/monitor/checkup"
	"github.com/duet-ft/duet/hvd/daemon/internal/partner"
	"github.com/duet-ft/duet/hvd/daemon/internal/partner/link"
	"github.com/duet-ft/duet/hvd/daemon/internal/storage"
	"github.com/duet-ft/duet/hvd/daemon/platform"
	"github.com/duet-ft/duet/hvd/hostcfg"
)

// given are what a host gives its new partner, as JSON.
type given struct {
	wire.PairingSettings[hostcfg.Volume]
	Mirror *hostcfg.Mirror `json:"mirror,omitempty"`
}

// pairer finds a partner for this host, and keeps or forgets it.
type pairer struct {
	*identity
	*settings
	report *journal.Reporter
	fleet  *fleet.Fleet
	volume *storage.Session
	link   *link.Link
	nics   func() []checkup.NIC
	host   *partner.Host
	// markNew has the host take the settings that it lacks from the partner that it is getting.
	markNew func() error

	keeping sync.Mutex // held while a partner is kept or forgotten
}

// search makes what looks for the other host.
func (p *pairer) search() (err error) {
	p.host, err = partner.New(partner.Config{
		Name: p.name, Key: p.key, NICs: p.cabled, HasPeer: func() bool { return p.config().Peer != nil }, Forbidden: p.forbidden,
		Settings: p.given, Pin: p.pin, Log: func(reason api.Reason, values ...any) { p.report.Emit(api.EventPartner, reason, "", values...) },
	})
	return err
}

// cabled are the NICs on which the partner may be: all but those to the management network and to the target.
func (p *pairer) cabled() (list []partner.NIC) {
	nics, _ := platform.UsedNICs(p.config(), p.nics())
	for _, n := range nics {
		if n.Use != platform.Management && n.Use != platform.Storage {
			list = append(list, partner.NIC{Name: n.Name})
		}
	}
	return list
}

func (p *pairer) given() []byte {
	cfg := p.config()
	b, err := json.Marshal(given{wire.PairingSettings[hostcfg.Volume]{Volume: cfg.Volume}, cfg.Mirror})
	if err != nil || len(b) > pairing.MaxPayload {
		return nil // then the partner's user names the volume
	}
	return b
}

// forbidden says why this host can't get another partner now.
func (p *pairer) forbidden() error {
	if p.keyProblem != "" {
		return fmt.Errorf("host %s can't keep a partner: %s", p.name, p.keyProblem)
	}
	peer := p.config().Peer
	if peer == nil {
		return nil
	}
	if p.link.State().Up() {
		return fmt.Errorf("host %s has a partner, host %s, which is alive and in session; to part them, say duet host unpair to both", p.name, peer.Name)
	}
	return p.guarded()
}

// guarded says which VM is in lockstep with the partner, as an error.
func (p *pairer) guarded() error {
	ctx, cancel := context.WithTimeout(context.Background(), fleet.AskLimit)
	defer cancel()
	for _, v := range p.fleet.List() {
		state := v.State(ctx)
		if state.Silent {
			return fmt.Errorf("VM %s may be in lockstep between this host and its partner: %s; try again", v.Name, state.Error)
		}
		if state.Protected || holding(state) {
			return fmt.Errorf("VM %s is in lockstep between this host and its partner (%s here): stop it, or drain this host first", v.Name, state.Role)
		}
	}
	return nil
}

// holding says that this host's copy follows the partner's, or is about to take over from it.
func holding(v api.VM) bool {
	switch v.Role {
	case "receiving", "secondary", "diverged", "consuming", "claiming", "fencing", "seeding", "gating", "pairing", "resolving", "pausing", "yielding":
		return true
	}
	return false
}

// pin keeps a partner that has proven who it is. Settings, if they have come, fill what this host doesn't know.
func (p *pairer) pin(peer pairing.Side, nic string, raw []byte) error {
	p.keeping.Lock()
	defer p.keeping.Unlock()
	key := hex.EncodeToString(peer.Key)
	cfg := p.config()
	known := cfg.Peer != nil && cfg.Peer.Key == key && cfg.Peer.Name == peer.Name
	if !known {
		if err := p.forbidden(); err != nil {
			return err
		}
	}
	path := hostcfg.PairingPath(p.path)
	keep := hostcfg.Pairing{Name: p.name, Peer: &hostcfg.Peer{Name: peer.Name, Key: key}, Direct: nic}
	for _, n := range p.nics() {
		if n.Name == nic {
			keep.DirectMAC = n.MAC
		}
	}
	if old, err := hostcfg.LoadPairing(path); err == nil && old != nil {
		keep.Volume, keep.Mirror = old.Volume, old.Mirror // a damaged file tells none
	} else if err == nil && cfg.Peer == nil {
		if err := p.markNew(); err != nil {
			return fmt.Errorf("host %s can't keep its partner: %w", p.name, err)
		}
	}
	var theirs given
	if len(raw) > 0 && (cfg.Volume == nil || cfg.Offered) {
		if err := json.Unmarshal(raw, &theirs); err != nil {
			return errors.New("the partner's settings can't be read: give both hosts the same image")
		}
		keep.Volume, keep.Mirror = theirs.Volume, theirs.Mirror
	}
	if err := keep.Store(path); err != nil {
		return fmt.Errorf("host %s can't keep its partner: %w", p.name, err)
	}
	if !known {
		p.report.Emit(api.EventPartner, api.ReasonPaired, "", "peer", peer.Name, "nic", nic, "key", key)
	}
	if theirs.Volume != nil {
		p.report.Emit(api.EventPartner, api.ReasonVolumeAdopted, "", "peer", peer.Name, "target", theirs.Volume.Target, "portal", theirs.Volume.Portal)
	}
	p.adopt(!known)
	return nil
}

// renamePeer keeps the new name of the partner, which is about to restart with it.
func (p *pairer) renamePeer(name string) error {
	p.keeping.Lock()
	defer p.keeping.Unlock()
	path, peer := hostcfg.PairingPath(p.path), p.config().Peer
	if peer == nil {
		return api.Refusef(http.StatusConflict, api.ReasonNoPartner, "host %s has no partner", p.name)
	}
	if err := p.guarded(); err != nil {
		return api.Refusef(http.StatusConflict, api.ReasonPartnerKept, "%v", err)
	}
	keep, _ := hostcfg.LoadPairing(path) // a host with a damaged file has no partner
	if keep == nil {
		keep = &hostcfg.Pairing{}
	}
	keep.Name, keep.Peer = p.name, &hostcfg.Peer{Name: name, Key: peer.Key}
	return keep.Store(path)
}

// adopt makes the configuration on disk count. A new partner is met at once: by the hosts' own session, and by the VMs'
// processes. Those of VMs that don't run here begin anew.
func (p *pairer) adopt(parted bool) {
	if err := p.reload(); err != nil {
		p.report.Log(err.Error())
		return
	}
	if !parted {
		p.volume.Wake()
		return
	}
	p.link.Relink()
	p.fleet.Introduce(context.Background())
	p.volume.Wake()
}

// pair pairs this host with the one that shows a code; without one, it shows a code here.
func (p *pairer) pair(ctx context.Context, text string) error {
	if text == "" {
		if err := p.forbidden(); err != nil {
			return api.Refusef(http.StatusConflict, api.ReasonPartnerKept, "%v", err)
		}
		p.host.Open()
		return nil
	}
	code, err := pairing.ParseCode(text)
	if err != nil {
		return api.Errorf(http.StatusBadRequest, "%v", err)
	}
	if code == p.host.State().Code { // a wrong try would void the other host's
		return api.Errorf(http.StatusBadRequest, "that is the code of host %s itself: type the one on the other host's screen", p.name)
	}
	if _, err := p.host.Join(ctx, code); err != nil {
		return api.Refusef(http.StatusConflict, api.ReasonPairingUnfinished, "%v", err)
	}
	return nil
}

// unpair forgets the partner.
func (p *pairer) unpair() error {
	p.keeping.Lock()
	defer p.keeping.Unlock()
	peer := p.config().Peer
	if peer == nil {
		return api.Refusef(http.StatusConflict, api.ReasonNoPartner, "host %s has no partner", p.name)
	}
	if err := p.guarded(); err != nil {
		return api.Refusef(http.StatusConflict, api.ReasonPartnerKept, "%v", err)
	}
	path := hostcfg.PairingPath(p.path)
	keep := hostcfg.Pairing{Name: p.name}
	if old, err := hostcfg.LoadPairing(path); err == nil && old != nil {
		keep.Volume, keep.Mirror = old.Volume, old.Mirror
	}
	if err := keep.Store(path); err != nil {
		return api.Errorf(http.StatusInternalServerError, "host %s can't forget its partner: %v", p.name, err)
	}
	p.report.Emit(api.EventPartner, api.ReasonUnpaired, "", "peer", peer.Name)
	p.adopt(true)
	p.host.Open()
	return nil
}

// describe adds what is known of pairing to the host's state.
func (p *pairer) describe(h *api.Host) {
	s := p.host.State()
	if s.Code != "" {
		until := s.Until.UTC()
		h.Code, h.CodeUntil = s.Code.String(), &until
	}
	for _, n := range s.Heard {
		h.Heard = append(h.Heard, api.Heard{Name: n.Name, NIC: n.NIC, Shows: n.Shows})
	}
}

// takeOffer takes the volume that a DHCP server has named meanwhile, if host.json and the partner name none. The host joins it only if it
// is Duet's; nothing formats it unasked.
func (p *pairer) takeOffer() {
	if p.config().Volume != nil {
		return
	}
	if cfg, err := hostcfg.Load(p.path); err == nil && cfg.Offered {
		p.report.Emit(api.EventVolume, api.ReasonVolumeNamed, "", "target", cfg.Volume.Target, "portal", cfg.Volume.Portal)
		p.adopt(false)
	}
}
