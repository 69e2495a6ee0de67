package vmproc

import (
	"sync/atomic"
	"time"

	"github.com/duet-ft/duet/ftlink/pair"
	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/driver"
	"github.com/duet-ft/duet/hvd/vmproc/upkeep"
)

// signs gives the protocol what tells a dead peer from a stalled one, and a lost volume from a
// slow one. It belongs to the loop.
type signs struct {
	served    func() uint64 // iscsi.Session.Served
	unplugged func() bool   // asks the warden, so it may block
	stall     time.Duration // pair.Config.Stall

	sharedErrors     func() uint64 // iscsi.Session.SharedErrors
	errors           uint64
	failedAt, toldAt time.Time

	lastServed uint64
	asking     atomic.Bool

	hasGateway atomic.Bool // upkeep.Brief.Gateway
	probed     bool        // in the peer's present silence
	unanswered atomic.Bool // the probe, so far
}

// volumeBusy reports whether the volume has completed a command since the last call.
func (s *signs) volumeBusy() bool {
	before := s.lastServed
	s.lastServed = s.served()
	return s.lastServed != before
}

// checkCarrier calls lost, on another goroutine, if the direct cable has no carrier. It looks only
// while the peer's silence could still be a stall.
func (s *signs) checkCarrier(silence time.Duration, lost func()) {
	if silence < 2*driver.Heartbeat || silence > s.stall+2*driver.Heartbeat || s.asking.Swap(true) {
		return
	}
	go func() {
		defer s.asking.Store(false)
		if s.unplugged() {
			lost()
		}
	}()
}

// checkGateway probes the gateway as the peer falls silent, so the answer is there before a race
// for the VM begins. A card that hangs keeps its carrier.
func (s *signs) checkGateway(silence time.Duration, silent func() bool) {
	before := s.probed
	if s.probed = silence >= 2*driver.Heartbeat; before || !s.probed || !s.hasGateway.Load() || s.unanswered.Swap(true) {
		return
	}
	go func() {
		defer s.unanswered.Store(false)
		for begun := time.Now(); silent() && time.Since(begun) < s.stall+upkeep.CutOff.Handicap(); {
		}
	}()
}

// newErrors reports write errors that haven't been told. A full pool fails each retry, so they are
// told once a minute, and when they have ended: the owner may have acknowledged the earlier ones.
func (s *signs) newErrors(now time.Time) bool {
	if n := s.sharedErrors(); n != s.errors {
		s.errors, s.failedAt = n, now
	}
	if !s.failedAt.After(s.toldAt) || now.Sub(s.toldAt) < time.Minute && now.Sub(s.failedAt) < 5*time.Second {
		return false
	}
	s.toldAt = now
	return true
}

// tellSigns is called at each tick.
func (p *Process) tellSigns(d *driver.Driver) {
	if p.signs.served != nil && p.signs.volumeBusy() {
		d.Step(pair.VolumeBusy{})
	}
	if p.signs.sharedErrors != nil && p.signs.newErrors(time.Now()) {
		p.emit(api.Event{Kind: api.EventVolume, Reason: api.ReasonWritesInDoubt})
	}
	if p.signs.unplugged == nil {
		return
	}
	p.signs.checkGateway(p.peerSilence(), func() bool { return p.warden.GatewaySilent(p.life) })
	p.signs.checkCarrier(p.peerSilence(), func() { p.call(func(d *driver.Driver) { d.Step(pair.CarrierLost{}) }) })
}

func (p *Process) peerSilence() time.Duration {
	p.news.mu.Lock()
	defer p.news.mu.Unlock()
	return time.Since(p.news.heard)
}
