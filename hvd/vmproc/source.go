package vmproc

import (
	"context"
	"errors"
	"fmt"

	"github.com/duet-ft/duet/ftlink/wire"
	"github.com/duet-ft/duet/hvd/driver"
	"github.com/duet-ft/duet/hvd/vm"
)

// source gives a secondary what its primary's log only refers to: from the
// volume, which both hosts reach, or from the primary.
type source struct {
	*guest
	*driver.Follower // Holds tells the primary, if that is what it waits for
}

var (
	_ vm.Source       = source{}
	_ vm.Answerer     = source{}
	_ driver.Promiser = (*guest)(nil)
)

// ReadDisk reads from the volume; vm.Source. A secondary may: the reservation
// keeps it from writing only.
func (s source) ReadDisk(ctx context.Context, disk int, sector uint64, b []byte) error {
	disks := s.rim.disks.Disks
	if disk >= len(disks) {
		return fmt.Errorf("%w: the log refers to disk %d of %d", wire.ErrFrame, disk, len(disks))
	}
	d, sector, err := s.rim.disks.Locate(ctx, disk, sector)
	if err != nil {
		return err
	}
	return d.Read(ctx, sector, b)
}

// Ask implements vm.Source.
func (s source) Ask(disk int, id uint64, why error) {
	// A stream that broke shows as Down. Its primary may have gone on alone, and
	// written what it likes.
	if err := s.Want(disk, id); err == nil && errors.Is(why, vm.ErrOtherBytes) {
		s.p.say(fmt.Sprintf("disk %d: %v (request %d); the peer sends them. Who else writes to the volume, or has it lost a write?", disk, why, id))
	}
}

// Referred implements driver.Live.
func (g *guest) Referred(disk int, id uint64) ([]byte, bool) {
	g.given.Add(1)
	return g.Engine.Referred(disk, id)
}

// Recalled implements vm.Answerer. Without an answer the primary waits until its log is ended.
func (s source) Recalled(r vm.Recalled) {
	if f, err := (wire.Control{Recalled: new(wire.Recalled(r))}).Frame(); err == nil {
		_ = s.Stream().Send(f) // a stream that broke shows elsewhere
	}
}

// Recalled implements driver.Promiser.
func (g *guest) Recalled(r wire.Recalled) { g.Engine.Recalled(vm.Recalled(r)) }
