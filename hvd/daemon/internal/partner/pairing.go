package partner

import (
	"cmp"
	"context"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"time"

	"github.com/duet-ft/duet/ftlink/pairing"
	"github.com/duet-ft/duet/ftlink/wire"
	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/daemon/internal/admit"
	"github.com/duet-ft/duet/hvd/daemon/internal/partner/link"
	"github.com/duet-ft/duet/hvd/daemon/platform"
	"github.com/duet-ft/duet/hvd/hostcfg"
)

const (
	// callRename announces a host's new name to its partner.
	callRename = "rename partner"
	// answerGrace lets the answer to that call leave before the session ends.
	answerGrace = 500 * time.Millisecond
)

// offered are the settings that a host gives its new partner, as JSON.
type offered struct {
	wire.PairingSettings[hostcfg.Volume]
	Mirror *hostcfg.Mirror `json:"mirror,omitempty"`
}

// cabled returns the NICs on which the partner may be: all but those for management and storage.
func (s *Service) cabled() (list []NIC) {
	nics, _ := platform.UsedNICs(s.cfg.Settings(), s.cfg.NICs())
	for _, n := range nics {
		if n.Use != platform.Management && n.Use != platform.Storage {
			list = append(list, NIC{Name: n.Name})
		}
	}
	return list
}

func (s *Service) offer() []byte {
	cfg := s.cfg.Settings()
	b, err := json.Marshal(offered{wire.PairingSettings[hostcfg.Volume]{Volume: cfg.Volume}, cfg.Mirror})
	if err != nil || len(b) > pairing.MaxPayload {
		return nil // The user then sets the volume on the partner.
	}
	return b
}

// forbidden returns why this host can't get another partner now, or nil.
func (s *Service) forbidden() error {
	return s.cfg.Gate.Check(context.Background(), admit.Pair)
}

// Pin stores a partner that has authenticated itself. If this host has no volume, it takes the one
// from raw, which is the partner's settings as JSON.
func (s *Service) Pin(peer pairing.Side, nic string, raw []byte) error {
	s.storing.Lock()
	defer s.storing.Unlock()
	key := hex.EncodeToString(peer.Key)
	cfg := s.cfg.Settings()
	known := cfg.Peer != nil && cfg.Peer.Key == key && cfg.Peer.Name == peer.Name
	if !known {
		if err := s.forbidden(); err != nil {
			return err
		}
	}
	path := hostcfg.PairingPath(s.cfg.HostJSON)
	keep := hostcfg.Pairing{Name: s.name, Peer: &hostcfg.Peer{Name: peer.Name, Key: key}, Direct: nic}
	for _, n := range s.cfg.NICs() {
		if n.Name == nic {
			keep.DirectMAC = n.MAC
		}
	}
	if old, err := hostcfg.LoadPairing(path); err == nil && old != nil {
		keep.Volume, keep.Mirror = old.Volume, old.Mirror
	} else if err == nil && cfg.Peer == nil {
		if err := s.cfg.MarkNew(); err != nil {
			return fmt.Errorf("host %s can't keep its partner: %w", s.name, err)
		}
	}
	var theirs offered
	if len(raw) > 0 && (cfg.Volume == nil || cfg.Offered) {
		if err := json.Unmarshal(raw, &theirs); err != nil {
			return errors.New("the partner's settings can't be read: give both hosts the same image")
		}
		keep.Volume, keep.Mirror = theirs.Volume, theirs.Mirror
	}
	if err := keep.Store(path); err != nil {
		return fmt.Errorf("host %s can't keep its partner: %w", s.name, err)
	}
	if !known {
		s.cfg.Report.Emit(api.EventPartner, api.ReasonPaired, "", "peer", peer.Name, "nic", nic, "key", key)
	}
	if theirs.Volume != nil {
		s.cfg.Report.Emit(api.EventPartner, api.ReasonVolumeAdopted, "", "peer", peer.Name, "target", theirs.Volume.Target, "portal", theirs.Volume.Portal)
	}
	s.adopt(!known)
	return nil
}

// AnnounceName sends this host's new name to the partner, if there is one.
func (s *Service) AnnounceName(ctx context.Context, name string) (err error) {
	if s.cfg.Link.Partner() != "" {
		_, err = link.Call[struct{}](ctx, s.cfg.Link, callRename, name)
	}
	return err
}

// renamePeer stores the new name of the partner, which is about to restart with it.
func (s *Service) renamePeer(ctx context.Context, name string) (none struct{}, err error) {
	s.storing.Lock()
	defer s.storing.Unlock()
	if err := s.cfg.Gate.Check(ctx, admit.Unpair); err != nil {
		return none, err
	}
	path := hostcfg.PairingPath(s.cfg.HostJSON)
	keep, _ := hostcfg.LoadPairing(path) // A host with a damaged file has no partner.
	keep = cmp.Or(keep, &hostcfg.Pairing{})
	keep.Name, keep.Peer = s.name, &hostcfg.Peer{Name: name, Key: s.cfg.Settings().Peer.Key}
	if err = keep.Store(path); err == nil {
		time.AfterFunc(answerGrace, func() { s.adopt(true) })
	}
	return none, err
}

// adopt applies the settings on disk. With a new partner, the hosts' session and the VMs' processes
// connect to it at once.
func (s *Service) adopt(newPartner bool) {
	if err := s.cfg.Reload(); err != nil {
		s.cfg.Report.Log(err.Error())
		return
	}
	if newPartner {
		s.cfg.Link.Relink()
		s.cfg.Fleet.Introduce(context.Background())
	}
	s.cfg.WakeVolume()
}

// Pair implements ops.PairHost. Without a code, this host shows one.
func (s *Service) Pair(ctx context.Context, code string) (api.Host, error) {
	if err := s.pair(ctx, code); err != nil {
		return api.Host{}, err
	}
	return s.cfg.Host(ctx), nil
}

func (s *Service) pair(ctx context.Context, text string) error {
	if text == "" {
		err := s.forbidden()
		if err == nil {
			s.Search.Open()
		}
		return err
	}
	code, err := pairing.ParseCode(text)
	if err != nil {
		return api.Errorf(http.StatusBadRequest, "%v", err)
	}
	if code == s.Search.State().Code { // A wrong try would void the other host's code.
		return api.Errorf(http.StatusBadRequest, "that is the code of host %s itself: type the one on the other host's screen", s.name)
	}
	if _, err := s.Search.Join(ctx, code); err != nil {
		return api.Refusef(http.StatusConflict, api.ReasonPairingUnfinished, "%v", err)
	}
	return nil
}

// Unpair implements ops.UnpairHost.
func (s *Service) Unpair(ctx context.Context) (api.Host, error) {
	if err := s.unpair(ctx); err != nil {
		return api.Host{}, err
	}
	return s.cfg.Host(ctx), nil
}

func (s *Service) unpair(ctx context.Context) error {
	s.storing.Lock()
	defer s.storing.Unlock()
	if err := s.cfg.Gate.Check(ctx, admit.Unpair); err != nil {
		return err
	}
	peer := s.cfg.Settings().Peer
	path := hostcfg.PairingPath(s.cfg.HostJSON)
	keep := hostcfg.Pairing{Name: s.name}
	if old, err := hostcfg.LoadPairing(path); err == nil && old != nil {
		keep.Volume, keep.Mirror = old.Volume, old.Mirror
	}
	if err := keep.Store(path); err != nil {
		return api.Errorf(http.StatusInternalServerError, "host %s can't forget its partner: %v", s.name, err)
	}
	s.cfg.Report.Emit(api.EventPartner, api.ReasonUnpaired, "", "peer", peer.Name)
	s.adopt(true)
	s.Search.Open()
	return nil
}

// TakeDHCPOffer uses the volume that a DHCP server has named, if the settings have none. The host
// joins it only if it is Duet's, and never formats it unasked.
func (s *Service) TakeDHCPOffer() {
	if s.cfg.Settings().Volume != nil {
		return
	}
	if cfg, err := hostcfg.Load(s.cfg.HostJSON); err == nil && cfg.Offered {
		s.cfg.Report.Emit(api.EventVolume, api.ReasonVolumeNamed, "", "target", cfg.Volume.Target, "portal", cfg.Volume.Portal)
		s.adopt(false)
	}
}
