package storage

import (
	"context"
	"errors"

	"github.com/duet-ft/duet/hvd/iscsi"
	"github.com/duet-ft/duet/hvd/nexus"
	"github.com/duet-ft/duet/hvd/volume"
)

// admitter is the part of an iscsi.Session that tries other initiator names.
type admitter interface {
	SplitsSwaps() bool
	Admits(ctx context.Context, initiator string) (bool, error)
}

// RefusedName returns an initiator name of the partner for which the target refuses the CHAP secret
// of b, if there is one. On LIO a failover logs in under those names; other targets are tried only
// with anyTarget.
func (s *Service) RefusedName(ctx context.Context, b volume.Blocks, anyTarget bool) string {
	target, ok := b.(admitter)
	peer := s.cfg.Link.Partner()
	if !ok || peer == "" || !anyTarget && !target.SplitsSwaps() {
		return ""
	}
	names := []string{nexus.Initiator(peer)}
	for _, def := range s.cfg.Fleet.Definitions() {
		names = append(names, nexus.OfVM(peer, def.Slot))
	}
	for _, name := range names {
		if _, err := target.Admits(ctx, name); errors.Is(err, iscsi.ErrAuth) {
			return name
		}
	}
	return ""
}
