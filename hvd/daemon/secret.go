package daemon

import (
	"context"
	"errors"

	"github.com/duet-ft/duet/hvd/iscsi"
	"github.com/duet-ft/duet/hvd/nexus"
	"github.com/duet-ft/duet/hvd/volume"
)

// secretPolls is after how many polls the partner's names are tried again. A NAS logs each login.
const secretPolls = 200

// admitter is the part of an iscsi.Session that tries other initiator names.
type admitter interface {
	SplitsSwaps() bool
	Admits(ctx context.Context, initiator string) (bool, error)
}

// refusedName returns an initiator name of the partner for which the target refuses the CHAP secret
// of b, if there is one. On LIO a failover logs in under those names; other targets are tried only
// with anyTarget.
func (d *core) refusedName(ctx context.Context, b volume.Blocks, anyTarget bool) string {
	s, ok := b.(admitter)
	peer := d.link.Partner()
	if !ok || peer == "" || !anyTarget && !s.SplitsSwaps() {
		return ""
	}
	names := []string{nexus.Initiator(peer)}
	for _, vm := range d.fleet.List() {
		def, _ := vm.Definition()
		names = append(names, nexus.OfVM(peer, def.Slot))
	}
	for _, name := range names {
		if _, err := s.Admits(ctx, name); errors.Is(err, iscsi.ErrAuth) {
			return name
		}
	}
	return ""
}

func (c *components) probeSecret(ctx context.Context) int {
	blocks, err := c.d.volume.Blocks()
	if err != nil || c.d.volume.State().Line != "ok" || c.d.link.Partner() == "" {
		return 1
	}
	ctx, cancel := context.WithTimeout(ctx, volumeProbeLimit)
	defer cancel()
	name := c.d.refusedName(ctx, blocks, false)
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.refused = name; name != "" {
		return spacePolls
	}
	return secretPolls
}
