package mirrorctl

import (
	"context"
	"sync"
	"time"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/daemon/internal/admit"
	"github.com/duet-ft/duet/hvd/daemon/internal/monitor/status"
	"github.com/duet-ft/duet/hvd/daemon/internal/supervise"
	"github.com/duet-ft/duet/hvd/volume"
)

const (
	// statusLimit bounds a request that the mirror's process answers from memory.
	statusLimit = 2 * time.Second
	// leastPause is the shortest time between two such requests, whatever Config.Poll is.
	leastPause = 200 * time.Millisecond
	// usualWait is how long the mirror may wait, as for a new leader, before that is an event.
	usualWait = 5 * time.Second
)

// memory is what the daemon remembers in order to describe the mirror.
type memory struct {
	mu        sync.Mutex
	sole      bool            // whether this host last had the only current disk
	contents  volume.Contents // as last read
	blockSize int64
}

// Status returns the mirror's state, or nil if the pair has no mirror.
func (s *Service) Status(ctx context.Context) *api.Mirror {
	if s.cfg.Settings().Mirror == nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, statusLimit)
	defer cancel()
	m, err := s.cfg.Client.Status(ctx)
	view := &s.cfg.Process.view
	view.mu.Lock()
	defer view.mu.Unlock()
	if err != nil || len(m.Disks) != 2 {
		m = api.Mirror{State: api.MirrorWaiting, Disks: []api.MirrorDisk{
			{Host: s.cfg.Name, State: api.DiskUnknown, Fault: "the mirror's process doesn't answer"},
			{Host: s.cfg.Link.Partner(), State: api.DiskUnknown},
		}}
		if view.sole { // It stays so while the process restarts.
			m.Disks[0].State = api.DiskSole
		}
	}
	view.sole = m.Disks[0].State == api.DiskSole
	if s.cfg.Link.Partner() == "" {
		m.Disks[1].Host = "(unpaired)"
	}
	if s.cfg.Settings().Volume.IsMirror() {
		view.locate(m.Unreadable)
		view.locate(m.Disputed)
		if scrub := m.LastScrub; scrub != nil {
			view.locate(scrub.Mismatches)
			view.locate(scrub.Unreadable)
		}
	}
	return &m
}

// SetContents stores where the VMs' disks lie, so that Status can name the owner of a bad sector.
func (s *Service) SetContents(c volume.Contents, b volume.Blocks) {
	v := &s.cfg.Process.view
	_, size := b.Capacity()
	v.mu.Lock()
	defer v.mu.Unlock()
	v.contents, v.blockSize = c, int64(size)
}

// locate names the VM's disk that each range overlaps. The caller holds the lock.
func (v *memory) locate(ranges []api.MirrorRange) {
	for _, def := range v.contents.VMs {
		places := v.contents.Places[def.Name]
		for k, extents := range places[:min(len(places), len(def.Disks))] {
			var before int64
			for _, e := range extents {
				start, size := int64(e.FirstLBA)*v.blockSize, int64(e.Blocks)*v.blockSize
				for i := range ranges {
					if r := &ranges[i]; r.VM == "" && r.Offset < start+size && start < r.Offset+r.Bytes {
						r.VM, r.Disk, r.DiskOffset = def.Name, def.Disks[k].Name, before+max(0, r.Offset-start)
					}
				}
				before += size
			}
		}
	}
}

// watch starts and stops the mirror's process according to the settings, and emits an event for
// each change of its state.
func (s *Service) watch(ctx context.Context) {
	var last *api.Mirror
	for served := time.Now(); supervise.Sleep(ctx, min(time.Second, max(s.cfg.Poll, leastPause))); {
		if !s.cfg.Change.Restarting() { // Until the restart, the daemon may still use the mirror.
			s.Follow()
		}
		now := s.Status(ctx)
		if ctx.Err() != nil {
			return
		}
		if now == nil || now.State != api.MirrorWaiting {
			served = time.Now()
		} else if time.Since(served) < usualWait {
			continue
		}
		for _, c := range status.MirrorChanges(last, now) {
			s.cfg.Report.Emit(api.EventVolume, c.Reason, "", "detail", c.Text)
		}
		last = now
	}
}

func (s *Service) sense(ctx context.Context, _ string, f admit.Facts) {
	m := s.Status(ctx)
	if m == nil {
		return
	}
	f.Set(admit.Resyncing, m.State == api.MirrorResyncing && m.Resync != nil)
	f.Set(admit.MirrorDegraded, m.State == api.MirrorDegraded)
	f.Set(admit.MirrorConflict, m.State == api.MirrorConflict)
	f.Set(admit.PartnerDiskUnknown, m.Disks[1].State == api.DiskUnknown)
	f.Set(admit.LeadsMirror, m.Leader == s.cfg.Name)
	if !s.cfg.Settings().Volume.IsMirror() {
		return
	}
	pair := status.Facts{Host: api.Host{Name: s.cfg.Name, OnMirror: true}, Mirror: m}
	pair.VMs, _ = s.cfg.VMs(ctx) // If the VMs aren't known, none runs here.
	if session := s.cfg.Link.State(); session.Up() {
		pair.Partner, pair.Host.Session = session.Partner, "ok"
	}
	f.Describe(admit.OnlyCopy, pair.OnlyCopy())
}
