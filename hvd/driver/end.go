package driver

import (
	"errors"
	"fmt"

	"github.com/duet-ft/duet/ftlink/pair"
	"github.com/duet-ft/duet/hvd/iscsi"
	"github.com/duet-ft/duet/hvd/lockstep"
)

// faultOf is what the protocol is told of a guest that has ended with err.
func faultOf(err error) pair.Fault {
	switch {
	case errors.Is(err, lockstep.ErrDiverged): // which may be by an end of its own
		return pair.Diverge
	case errors.Is(err, lockstep.ErrReset):
		return pair.Reset
	case errors.Is(err, lockstep.ErrPowerOff), errors.Is(err, lockstep.ErrStopped):
		return pair.Shutdown
	}
	return pair.Crashed
}

// ofLive is why a guest that ran by itself has ended.
func ofLive(err error) error {
	if errors.Is(err, lockstep.ErrDiverged) { // there is nothing that it could differ from: the machine refused an input
		return fmt.Errorf("the VM can't go on: %v", err)
	}
	return err
}

// ownEnd reports whether a replay has ended because the guest did, as it did on its primary.
func ownEnd(replayed error) bool {
	return errors.Is(replayed, lockstep.ErrStopped) && !errors.Is(replayed, lockstep.ErrDiverged)
}

// mayGoLive reports whether a replica can run by itself, by the error that ended its replay. One
// that came to the guest's own end does, and ends again at once, so that every end takes one path.
// One that diverged can, too: at level verified nothing has left that it hasn't verified, and at
// level received the protocol halts it before. But it must not be damaged, or have come to an end
// that its primary didn't come to.
func mayGoLive(replayed error) bool {
	if errors.Is(replayed, lockstep.ErrDiverged) {
		return !errors.Is(replayed, lockstep.ErrDamaged) && !errors.Is(replayed, lockstep.ErrStopped)
	}
	return replayed == nil || ownEnd(replayed)
}

// cantGoOn is why a copy doesn't go live that should.
type cantGoOn struct{ error }

func (c cantGoOn) Error() string { return "the VM's copy can't go on here: " + c.error.Error() }

func (c cantGoOn) Unwrap() error { return c.error }

// refused says that the volume has refused a command because this copy was shut out.
func refused(err error) bool {
	return errors.Is(err, iscsi.ErrReservationConflict) || errors.Is(err, iscsi.ErrFenced)
}
