package main

import (
	"context"
	"fmt"
	"time"

	"github.com/duet-ft/duet/appliance/update/trial"
	"github.com/duet-ft/duet/hvd/api"
)

const (
	// stuckAfter is how long a resync may stand still and count as healthy.
	stuckAfter = time.Minute
	// leaveLimit bounds the mirror's handover.
	leaveLimit = 15 * time.Second
)

// resync remembers when the mirror's resync last advanced.
type resync struct {
	left, sent int64
	at         time.Duration
}

// addMirror adds the mirrored volume to h.
func (r *resync) addMirror(h *trial.Health, s api.Status, now time.Duration) {
	m := s.Mirror
	h.Is["the mirror"] = "it is " + string(m.State)
	if p := m.Resync; p != nil && m.State == api.MirrorResyncing {
		if p.LeftBytes != r.left || p.SentBytes != r.sent {
			*r = resync{p.LeftBytes, p.SentBytes, now}
		}
		h.Resyncing = now-r.at < stuckAfter
	}
	if m.State == api.MirrorMirrored || h.Resyncing {
		h.Is["the mirror"] = ""
	}
	if w := m.Witness; w.Address != "" {
		h.Is["the witness"] = map[bool]string{false: "it can't vote"}[w.OK]
	}
}

// leaveMirror has the partner serve the volume, just before a restart. Without that the VMs would
// wait for a failover, or, without a witness, for this host's return.
func (p *program) leaveMirror(ctx context.Context, h trial.Health, forced bool) error {
	if _, has := h.Is["the mirror"]; !has {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, leaveLimit)
	defer cancel()
	err := p.daemon.LeaveMirror(ctx)
	if err == nil || forced {
		return nil
	}
	return fmt.Errorf("the host doesn't restart yet: %w", err)
}
