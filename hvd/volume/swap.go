package volume

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/duet-ft/duet/ftlink/persist"
	"github.com/duet-ft/duet/hvd/iscsi"
	"github.com/duet-ft/duet/hvd/nexus"
)

type settler interface {
	Settle(ctx context.Context) error
}

// Settle is iscsi.Session.Settle. It does nothing if b neither is nor wraps a session:
// then the volume works on one command at a time.
func Settle(ctx context.Context, b Blocks) error {
	if s := wrapped[settler](b); s != nil {
		return s.Settle(ctx)
	}
	return nil
}

// Swap replaces block lba by new if it holds old, and says whether new is there then. Linux's target may let two hosts win the same block,
// after a fault of its own (iscsi.Registrant.WorthSwapping). The one that wrote first finds the other one's block here, and has lost.
// After iscsi.ErrUnknownOutcome, the block may be either.
func Swap(ctx context.Context, b Blocks, lba uint64, old, new []byte) (bool, error) {
	swapped, err := b.CompareAndWrite(ctx, lba, old, new)
	if err != nil || !swapped {
		return false, err
	}
	return stands(ctx, b, lba, new)
}

// SwapDurably is Swap, and returns true only once new is durable.
func SwapDurably(ctx context.Context, b Blocks, lba uint64, old, new []byte) (swapped bool, err error) {
	err = persist.Write(ctx, b, func() (err error) {
		again := swapped
		if swapped, err = Swap(ctx, b, lba, old, new); again && !swapped && err == nil {
			swapped, err = Swap(ctx, b, lba, new, new)
		}
		return err
	})
	return swapped && err == nil, err
}

// stands reports whether a block that was swapped in is still there when the rivals' swaps are over.
func stands(ctx context.Context, b Blocks, lba uint64, content []byte) (bool, error) {
	now := make([]byte, len(content))
	err := Settle(ctx, b)
	if err == nil {
		err = Drain(ctx, b, nexus.Daemon)
	}
	if err == nil {
		err = b.Read(ctx, lba, now)
	}
	if err != nil {
		return false, fmt.Errorf("%w: %w", iscsi.ErrUnknownOutcome, err)
	}
	return bytes.Equal(now, content), nil
}

// drainer is a session that can wait for the swaps of others. An iscsi.Session is one.
type drainer interface {
	excluder
	ouster
	SplitsSwaps() bool
}

// Drain is arbiter.Executor.Drain for daemons and volume commands. It ends each other's sessions,
// and those of the VM in a slot unless that is nexus.Daemon. They log in again by themselves.
func Drain(ctx context.Context, b Blocks, slot int) error {
	s := wrapped[drainer](b)
	if s == nil || !s.SplitsSwaps() {
		return nil
	}
	list, _, err := s.Registrations(ctx)
	if err != nil && !errors.Is(err, iscsi.ErrUnsupported) {
		return err
	}
	rivals := nexus.Keepers(list)
	if slot != nexus.Daemon {
		rivals = append(rivals, nexus.Copies(list, "", "", slot)...)
	}
	return iscsi.OustAll(ctx, slices.DeleteFunc(rivals, s.Port().Matches), s.Oust)
}
