package guestagent

import (
	"context"
	"errors"
	"fmt"
	"time"
)

// errThawing marks a freeze that has failed, but may have happened or may yet happen.
var errThawing = errors.New("the freeze failed")

// WhileFrozen runs do while the guest's file systems are frozen, and thaws them whatever happens.
// If they can't be frozen, or weren't all the time, do runs all the same, and unfrozen says why.
func (a *Agents) WhileFrozen(ctx context.Context, do func(context.Context) error) (unfrozen, err error) {
	thaw, unfrozen := a.freeze(ctx)
	if unfrozen != nil {
		return unfrozen, do(ctx)
	}
	late := time.AfterFunc(a.limits.hold, func() { _ = thaw() })
	if err = do(ctx); late.Stop() {
		return thaw(), err
	}
	return fmt.Errorf("the guest was thawed after %v, as the volume or the secondary was too slow", a.limits.hold), err
}

// freeze returns a function that thaws. That fails unless the guest was frozen until then.
func (a *Agents) freeze(ctx context.Context) (thaw func() error, err error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(a.life, cancel)()
	err = a.first(func(x agent) error {
		frozen, undo, err := x.freeze(ctx)
		switch {
		case errors.Is(err, ErrAbsent) && !errors.Is(err, errThawing):
			return ErrAbsent
		case err != nil:
			return fmt.Errorf("%s: %w", x.name(), err)
		case frozen <= 0:
			_, _ = undo() // the agent's freeze hooks have run
			return fmt.Errorf("%s: %w: it found no file system that it can freeze", x.name(), errThawing)
		}
		thaw = func() error {
			switch thawed, err := undo(); {
			case err != nil:
				return fmt.Errorf("%s didn't confirm the thaw: %w", x.name(), err)
			case thawed < frozen:
				return fmt.Errorf("%s: %d of %d file systems were thawed too early", x.name(), frozen-max(0, thawed), frozen)
			}
			return nil
		}
		return nil
	})
	return thaw, err
}
