package storage

import (
	"context"
	"fmt"
	"time"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/daemon/internal/admit"
	"github.com/duet-ft/duet/hvd/volume"
)

// repairEvery is how often the volume's metadata is checked for damage.
const repairEvery = time.Minute

// repair rewrites damaged metadata from an undamaged copy, until ctx ends.
func (s *Session) repair(ctx context.Context, v *volume.Volume) {
	for {
		pause := s.cfg.Poll
		if h := settled(ctx, v); h != nil && s.cfg.Gate.Check(ctx, admit.ChangeVolume) == nil {
			pause = repairEvery
			if s.repairable(h) {
				if err := v.Repair(ctx); err != nil && ctx.Err() == nil {
					s.cfg.Report.LogChange("repair", err.Error())
				}
			}
		}
		if !s.sleep(ctx, pause, nil) {
			return
		}
	}
}

// repairable reports whether there is damage and all of it can be repaired. It logs what can't.
func (s *Session) repairable(h *volume.Health) bool {
	repairable := h.Damaged()
	for _, p := range h.Pieces {
		if p.Fault == "" || p.Repairable {
			continue
		}
		repairable = false
		s.cfg.Report.LogChange("metadata "+p.Name, fmt.Sprintf("volume's %s (block %d): %s", p.Name, p.LBA, api.OneLine(p.Fault)))
	}
	return repairable
}

// settled inspects the metadata, and returns nil if that fails or somebody changes it meanwhile. An
// update under way looks like damage, so damage counts only if a second inspection finds it with
// the same generation of the lock.
func settled(ctx context.Context, v *volume.Volume) *volume.Health {
	first, err := volume.Inspect(ctx, v.Blocks())
	if err != nil || first.Locked != "" {
		return nil
	}
	if !first.Damaged() {
		return first
	}
	second, err := volume.Inspect(ctx, v.Blocks())
	if err != nil || second.Locked != "" || !second.Damaged() || lockGeneration(first) != lockGeneration(second) {
		return nil
	}
	return second
}

// lockGeneration is the generation in the lock block.
func lockGeneration(h *volume.Health) uint64 {
	for _, p := range h.Pieces {
		if p.Name == volume.LockName {
			return p.Generation
		}
	}
	return 0
}
