package vm

import (
	"context"
	"errors"

	"github.com/duet-ft/duet/hvd/board"
	"github.com/duet-ft/duet/hvd/event"
	"github.com/duet-ft/duet/hvd/machine"
)

// method is how a guest is protected: by lockstep (replaying) or by checkpoints (checkpointing).
// The exported methods are the Engine's, and are described at replaying. The shared part calls the
// others, in the loop unless a comment says otherwise.
type method interface {
	Record(send func(lsn uint64, batch []byte)) error
	EndLog() error
	Replay(ctx context.Context, base event.Base, ack func(received, verified uint64)) error
	Held(received uint64) uint64
	lockstepOnly

	live(ctx context.Context) error
	// apply gives the machine an input, through the log if there is one.
	apply(in event.Entry) error
	// hasSecondary reports whether a log goes to another host.
	hasSecondary() bool
	// mark is what the gate waits for, for all that the guest has done so far.
	mark() uint64
	// markLSN is the same as a position in the log, which is sent at once. It is 0 without a log.
	markLSN() uint64
	// acked turns an acknowledgement into the numbers of mark, and says whether to wake the loop
	// for it. Any goroutine calls it, with gateMu held.
	acked(received, executed uint64) (gateReceived, gateExecuted uint64, wake bool)
	// logPages has the stopped machine note the pages that it writes, for a state transfer.
	logPages() error
	// sending begins such a transfer. Its goroutine shows each page that goes to sent, unless that
	// is nil. done gets the last pages, before Record.
	sending() (sent func(page int, content []byte), done func(*last))
}

// lockstepOnly is the part of a method that checkpoints don't need: see noReplay.
type lockstepOnly interface {
	Do(ctx context.Context, f func(*machine.Machine) error) error
	Tape(ctx context.Context, out TapeSink) (SeedStats, error)
	EndTape(ctx context.Context, out TapeSink, why string) error
	Follow(ctx context.Context, base event.Base, src Source)
	Give(disk int, id uint64, data []byte) error
	Referred(disk int, id uint64) ([]byte, bool)
	Recalled(Recalled)
	GiveUp()

	// interrupt has the guest come to the loop soon. Any goroutine calls it.
	interrupt()
	// issued notes an effect; unwritten says of a read that the volume doesn't have its data yet.
	issued(x board.Effect, unwritten bool)
	// fed looks at a piece of the log as it arrives, on the goroutine that brings it.
	fed(lsn uint64, batch []byte) error
	// trail is the exits since both copies were known to be equal.
	trail() []machine.Crumb
	endTape(why string) error
	// takeDirtyEarly is machine.Machine.TakeDirtyEarly.
	takeDirtyEarly(ctx context.Context, set []uint64) error
}

// ErrNotLockstep says that something is asked of a guest with checkpoints that needs a replay.
var ErrNotLockstep = errors.New("that needs lockstep (cpus=1 protection=lockstep), and it is protected by checkpoints")

// noReplay is lockstepOnly for a guest whose secondary executes nothing, whose log refers to
// nothing, and whose dirty rings are emptied as they fill.
type noReplay struct{}

func (noReplay) Do(context.Context, func(*machine.Machine) error) error { return ErrNotLockstep }

func (noReplay) Tape(context.Context, TapeSink) (SeedStats, error) {
	return SeedStats{}, ErrNotLockstep
}

func (noReplay) EndTape(context.Context, TapeSink, string) error { return ErrNotLockstep }
func (noReplay) Follow(context.Context, event.Base, Source)      {}
func (noReplay) Give(int, uint64, []byte) error                  { return ErrNotLockstep }
func (noReplay) Referred(int, uint64) ([]byte, bool)             { return nil, false }
func (noReplay) Recalled(Recalled)                               {}
func (noReplay) GiveUp()                                         {}
func (noReplay) interrupt()                                      {}
func (noReplay) issued(board.Effect, bool)                       {}
func (noReplay) fed(uint64, []byte) error                        { return nil }
func (noReplay) trail() []machine.Crumb                          { return nil }
func (noReplay) endTape(string) error                            { return nil }
func (noReplay) takeDirtyEarly(context.Context, []uint64) error  { return nil }
