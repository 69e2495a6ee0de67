package vms

import (
	"context"
	"net/http"
	"time"

	"github.com/duet-ft/duet/hvd/volume"
)

// cdLimit bounds the wait for a process to confirm a change of its CD.
const cdLimit = 20 * time.Second

// ChangesCD implements disks.Drives. An older partner would end its replica at such a change.
func (s *Definitions) ChangesCD(ctx context.Context, name string) bool {
	if s.cfg.Partner().Definitions < volume.NewestVersion {
		return false
	}
	if v := s.cfg.Fleet.Find(name); v != nil && v.State(ctx).ChangesCD {
		return true
	}
	there, _ := s.cfg.Link.Copy(name)
	return there != nil && there.ChangesCD
}

// LeftFormerCD implements disks.Drives.
func (s *Definitions) LeftFormerCD(ctx context.Context, name string) bool {
	v := s.cfg.Fleet.Find(name)
	if v == nil {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, cdLimit)
	defer cancel()
	reply, err := v.Socket.Do(ctx, http.MethodPost, "/cd")
	return err == nil && reply.Status == http.StatusOK
}
