package backup

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"syscall"
)

// A server answers alike for a file that it has lost and for an account that has reached a limit.
// So a failed read counts as damage only if a file that was just read can still be read.

func unreadable(err error) bool {
	return errors.Is(err, ErrUnreadable) || errors.Is(err, syscall.EIO) || withheld(err)
}

// withheld reports whether the server may still have the file, so that zeros must not replace it.
func withheld(err error) bool { return errors.Is(err, fs.ErrPermission) || errors.Is(err, ErrArchived) }

// serves reports whether a file that was read before isn't refused now.
func serves(ctx context.Context, dest Destination, name string) bool {
	return !unreadable(dest.Read(ctx, name, 0, make([]byte, 1)))
}

func refusedAll(dest Destination, refusal error) error {
	return fmt.Errorf("%w, so nothing is known about the backups in %s: %w", ErrRefused, dest, refusal)
}

// readAgain repeats a read that was refused, and finds out whose fault it is if that fails too.
func (s source) readAgain(ctx context.Context, name string, at int64, p []byte) error {
	err := s.dest.Read(ctx, s.dir()+"/"+name, at, p)
	if !unreadable(err) {
		return err
	}
	control := manifestName
	if list, _ := listFiles(ctx, s.dest, s.of.dir()); !list.has(control) && list.has(checkpointName(1)) {
		control = checkpointName(1) // it is an interrupted backup
	}
	if !serves(ctx, s.dest, s.of.dir()+"/"+control) {
		return refusedAll(s.dest, err)
	}
	return &Damage{VM: s.of.VM, ID: s.of.ID, Text: printable(fmt.Sprintf("%s can't be read: %v", name, err)), withheld: withheld(err)}
}

// skippable returns the damage that err is, if a restore may replace what it affects.
func skippable(err error) (*Damage, bool) {
	d, ok := errors.AsType[*Damage](err)
	return d, ok && !d.withheld
}
