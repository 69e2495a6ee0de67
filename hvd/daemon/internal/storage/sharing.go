package storage

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/daemon/define"
	"github.com/duet-ft/duet/hvd/daemon/internal/monitor/status"
	"github.com/duet-ft/duet/hvd/daemon/internal/partner/link"
	"github.com/duet-ft/duet/hvd/daemon/internal/supervise"
	"github.com/duet-ft/duet/hvd/durable"
	"github.com/duet-ft/duet/hvd/volume"
)

// The hosts prove that they share one volume at each new session and after each login to the
// target: each writes a nonce, and the other one reads it. Both directions count, since a
// replicated LUN may follow its original at once. On two copies the arbiter blocks decide nothing,
// so each host then keeps the VMs that it runs and starts no other, even after a restart or its
// partner's death.

const (
	callNonce = "volume nonce"
	// nonceTries is how many nonces in a row must be missing. A target's restart may lose one,
	// and an earlier one that lands late may overwrite it.
	nonceTries = 3
)

// nonces is the argument and the result of callNonce.
type nonces struct {
	Volume string `json:"volume"` // its GUID
	Slot   uint   `json:"slot"`   // of the caller's nonce; the answer's is in the next
	Nonce  string `json:"nonce,omitempty"`
	Found  bool   `json:"found,omitempty"` // whether the volume has the caller's nonce
}

// split is the file which records that the hosts use two copies of the volume.
type split struct {
	Setup string   `json:"setup"` // the partner and the volume's address for which it holds
	Keeps []string `json:"keeps"` // the VMs that ran here when it was found
}

// Sharing knows whether the partner uses the same volume as this host.
type Sharing struct {
	cfg     ServiceConfig
	path    string
	proving sync.Mutex  // guards this host's two slots, and the file
	doubted atomic.Bool // set when one of the partner's nonces was missing
	split   atomic.Pointer[split]
}

func newSharing(cfg ServiceConfig) *Sharing {
	s := &Sharing{cfg: cfg, path: filepath.Join(cfg.Dir, "volume-copy.json")}
	if b, err := os.ReadFile(s.path); err == nil {
		found := &split{Setup: s.setup()}
		_ = json.Unmarshal(b, found) // A damaged file keeps no VM, until the next proof.
		s.split.Store(found)
	}
	link.Serve(cfg.Link, callNonce, s.answer)
	return s
}

func (s *Sharing) setup() string {
	v := s.cfg.Settings().Volume
	if v == nil {
		return ""
	}
	return fmt.Sprintf("%s %s %s %d", s.cfg.Link.PartnerKey(), v.Portal, v.Target, v.LUN)
}

// apart returns nil unless the hosts are known to have two volumes.
func (s *Sharing) apart() *split {
	if found := s.split.Load(); found != nil && found.Setup == s.setup() {
		return found
	}
	return nil
}

// Trouble returns the line for api.Host.Trouble while the hosts use two copies, or "".
func (s *Sharing) Trouble() string {
	if s.apart() == nil {
		return ""
	}
	return fmt.Sprintf("hosts %s and %s don't see each other's writes, so one of them uses a copy of the volume", s.cfg.Name, s.cfg.Link.Partner())
}

func (s *Sharing) slot() uint {
	if s.cfg.Name < s.cfg.Link.Partner() {
		return 0
	}
	return 2
}

func (s *Sharing) answer(ctx context.Context, in nonces) (out nonces, err error) {
	v, err := s.cfg.Session.Volume()
	if err != nil {
		return out, err
	}
	if v.ID().String() != in.Volume {
		return out, api.Refusef(http.StatusConflict, api.ReasonOtherVolume, "that is another volume")
	}
	if out.Found, err = v.HasNonce(ctx, in.Slot, in.Nonce); err != nil {
		return out, err
	}
	if in.Nonce != "" && !out.Found {
		s.doubted.Store(true)
	}
	out.Nonce, err = v.WriteNonce(ctx, in.Slot+1)
	return out, err
}

// exchange reports whether v is the partner's volume. Unless joined, it only reads v.
func (s *Sharing) exchange(ctx context.Context, v *volume.Volume, joined bool) (same bool, err error) {
	for try := 0; try < nonceTries && !same && err == nil; try++ {
		own := nonces{Volume: v.ID().String(), Slot: s.slot()}
		if joined {
			if own.Nonce, err = v.WriteNonce(ctx, own.Slot); err != nil {
				return false, err
			}
		}
		var theirs nonces
		if theirs, err = link.Call[nonces](ctx, s.cfg.Link, callNonce, own); err == nil {
			same, err = v.HasNonce(ctx, own.Slot+1, theirs.Nonce)
			same = same && theirs.Found == joined
		}
	}
	return same, err
}

// prove runs an exchange on this host's volume. After an error, the last result stays valid.
func (s *Sharing) prove(ctx context.Context) error {
	s.proving.Lock()
	defer s.proving.Unlock()
	ctx, cancel := context.WithTimeout(ctx, ProbeLimit)
	defer cancel()
	v, err := s.cfg.Session.Volume()
	if err != nil {
		return err
	}
	switch same, err := s.exchange(ctx, v, true); {
	case err != nil:
		return err
	case same && s.split.Swap(nil) != nil:
		s.cfg.Session.Wake()
		s.logUnsaved(errors.Join(os.Remove(s.path), durable.SyncDir(s.path)))
	case !same && s.apart() == nil:
		found := &split{Setup: s.setup()}
		for _, vm := range s.cfg.Fleet.States(ctx) {
			if vm.Live || vm.Silent {
				found.Keeps = append(found.Keeps, vm.Name)
			}
		}
		s.split.Store(found)
		s.cfg.Session.Wake()
		s.cfg.Report.Log(s.Trouble())
		b, _ := json.Marshal(found) // Strings always encode.
		s.logUnsaved(durable.WriteFile(s.path, b))
	}
	return nil
}

func (s *Sharing) logUnsaved(err error) {
	if err != nil {
		s.cfg.Report.Log("whether the hosts share the volume isn't saved: " + err.Error())
	}
}

// run repeats the proof whenever it may have lapsed, until ctx ends.
func (s *Sharing) run(ctx context.Context) {
	type occasion struct {
		session *time.Time
		volume  *volume.Volume
		logins  uint64
	}
	var proven occasion
	for supervise.Sleep(ctx, min(s.cfg.Poll, time.Second/4)) {
		session := s.cfg.Link.State()
		v, err := s.cfg.Session.Volume()
		if err != nil || !session.Up() {
			continue
		}
		now := occasion{session: session.Since, volume: v}
		if b, ok := v.Blocks().(interface{ Logins() uint64 }); ok {
			now.logins = b.Logins()
		}
		if !s.doubted.Swap(false) && now == proven {
			continue
		}
		err = s.prove(ctx)
		proven = now
		if s.apart() != nil || err != nil && !link.UnknownCall(err) {
			proven = occasion{}
			supervise.Sleep(ctx, s.cfg.Poll)
		}
	}
}

const howToMove = "to move to a copy, shut all VMs down first, then make the copy, and then change the setting"

// partnerRuns refuses a copy of the volume while the partner runs a VM on the original.
func (s *Sharing) partnerRuns() error {
	if p := s.cfg.Link.State().Partner; p != nil {
		if i := slices.IndexFunc(p.VMs, func(c api.Copy) bool { return c.Live }); i >= 0 {
			return api.Refusef(http.StatusConflict, api.ReasonVolumeCopy,
				"it is a copy of the volume on which host %s runs VM %s; %s", p.Name, p.VMs[i].Name, howToMove)
		}
	}
	return nil
}

// OutdatedCopy is the refusal to leave a working volume for one that lacks some of its data. It is
// nil if o is.
func OutdatedCopy(o *api.Outdated) error {
	if o == nil {
		return nil
	}
	return api.Refusef(http.StatusConflict, api.ReasonVolumeOutdated, "it is an outdated copy of the volume (%s); %s", status.Lower(o.Text), howToMove)
}

// Confirmable fails if the settings on trial lead to a copy of the volume, and the partner runs a
// VM on the original.
func (s *Sharing) Confirmable(ctx context.Context) error {
	if !s.cfg.Link.State().Up() {
		return nil
	}
	_ = s.prove(ctx) // Without a result, run keeps trying.
	if s.apart() == nil {
		return nil
	}
	return s.partnerRuns()
}

// mayUse fails if next is a copy of the volume that is outdated, or on whose original a VM runs. If
// neither host reaches the original, the owner decides: see continuity.Ledger.Accept.
func (s *Sharing) mayUse(ctx context.Context, next *volume.Volume, outdated *api.Outdated, ownOutdated bool) error {
	s.proving.Lock()
	defer s.proving.Unlock()
	limited, cancel := context.WithTimeout(ctx, ProbeLimit/2)
	defer cancel()
	// A replica that follows at once passes here. The trial then proves the other direction.
	if same, err := s.exchange(limited, next, false); same {
		return nil
	} else if refusal := s.partnerRuns(); err == nil && refusal != nil {
		return refusal
	}
	own, err := s.cfg.Session.Volume()
	if err != nil || s.cfg.Session.State().Line != "ok" || own.ID() != next.ID() || ownOutdated {
		return nil
	}
	if nonce, err := own.WriteNonce(ctx, s.slot()); err == nil { // It fails on a full NAS.
		if same, err := next.HasNonce(ctx, s.slot(), nonce); same || err != nil {
			return err
		}
	}
	if err := allOff(ctx, own); err != nil {
		return err
	}
	return OutdatedCopy(outdated)
}

// allOff fails while a VM runs, which would outdate any copy in a moment.
func allOff(ctx context.Context, v *volume.Volume) error {
	vms, err := v.Definitions(ctx)
	for _, def := range vms {
		if block, err := define.Block(ctx, v, def); err != nil || !block.Off() {
			return errors.Join(err, fmt.Errorf("it is a copy of the volume that lacks the last writes of VM %s; %s", def.Name, howToMove))
		}
	}
	return err
}
