package lab

import (
	"context"
	"fmt"
)

// Reflash writes the image to the disk of a host that is off, with other files on /perm: it is another computer in the same
// place then.
func (h *Host) Reflash(ctx context.Context, perm map[string][]byte) error {
	h.mu.Lock()
	defer h.mu.Unlock()
	if off(h.emulator) == nil {
		return fmt.Errorf("host %s is on", h.cfg.Name)
	}
	h.cfg.Perm = perm
	if err := h.lab.makeDisk(ctx, h); err != nil {
		return fmt.Errorf("disk of host %s: %w", h.cfg.Name, err)
	}
	return nil
}
