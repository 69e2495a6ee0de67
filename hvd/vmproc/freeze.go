package vmproc

import (
	"context"
	"errors"

	"github.com/duet-ft/duet/hvd/internal/guestagent"
	"github.com/duet-ft/duet/hvd/machine"
)

// whileFrozen runs do while the guest's file systems are frozen, and thaws them whatever happens.
// If they can't be frozen, or weren't all the time, do runs all the same, and unfrozen says why.
func (g *guest) whileFrozen(ctx context.Context, do func(context.Context) error) (unfrozen string, err error) {
	why, err := g.rim.agents.WhileFrozen(ctx, do)
	switch {
	case why == nil:
		return "", err
	case !errors.Is(why, guestagent.ErrAbsent):
		return why.Error(), err
	case g.made.Version() < machine.WireSpeed:
		return why.Error() + "; qemu-guest-agent is heard only in a guest that was started after both hosts were updated: restart the guest", err
	}
	return why.Error() + "; install and start qemu-guest-agent in the guest", err
}
