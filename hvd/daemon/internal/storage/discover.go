package storage

import (
	"context"
	"fmt"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/iscsi"
)

// maxUnits bounds how many units Discover lists, since each takes a login.
const maxUnits = 256

// Discover lists the disks that a portal offers to a host. l's target and LUN aren't used.
func Discover(ctx context.Context, l Login) ([]api.Unit, error) {
	cfg := l.config()
	cfg.Second = ""
	targets, err := iscsi.Discover(ctx, cfg)
	if err != nil {
		return nil, err
	}
	units := []api.Unit{}
	for _, t := range targets {
		cfg.Target = t.Target
		luns, err := iscsi.LUNs(ctx, cfg)
		if err != nil {
			units = append(units, api.Unit{Target: api.OneLine(t.Target), Error: api.OneLine(err.Error())})
		}
		for _, cfg.LUN = range luns {
			if len(units) >= maxUnits || ctx.Err() != nil {
				return units, nil
			}
			if s, err := iscsi.Dial(ctx, cfg); err == nil { // It fails for a unit that is no disk.
				blocks, size := s.Capacity()
				units = append(units, api.Unit{Target: api.OneLine(t.Target), LUN: int(cfg.LUN), SizeBytes: blocks * uint64(size)})
				s.Close()
			}
		}
	}
	if len(units) == 0 {
		return nil, fmt.Errorf("portal %s offers this host no disk: add %s to the target's allowed initiators", cfg.Portal, cfg.Initiator)
	}
	return units, nil
}
