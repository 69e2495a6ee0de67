package vmproc

import (
	"sync/atomic"
	"time"

	"github.com/duet-ft/duet/ftlink/pair"
	"github.com/duet-ft/duet/hvd/driver"
)

// signs gives the protocol what tells a dead peer from a stalled one, and a lost volume from a
// slow one. It belongs to the loop.
type signs struct {
	served    func() uint64 // iscsi.Session.Served
	unplugged func() bool   // asks the warden, so it may block
	stall     time.Duration // pair.Config.Stall

	lastServed uint64
	asking     atomic.Bool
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

// tellSigns is called at each tick.
func (p *Process) tellSigns(d *driver.Driver) {
	if p.signs.served != nil && p.signs.volumeBusy() {
		d.Step(pair.VolumeBusy{})
	}
	if p.signs.unplugged == nil {
		return
	}
	p.news.mu.Lock()
	silence := time.Since(p.news.heard)
	p.news.mu.Unlock()
	p.signs.checkCarrier(silence, func() { p.call(func(d *driver.Driver) { d.Step(pair.CarrierLost{}) }) })
}
