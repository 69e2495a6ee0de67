package iscsi

import (
	"context"
	"os"
	"slices"
	"testing"

	"github.com/duet-ft/duet/image/target"
)

// tend ends a target with its test. Until then, it starts the target again if that ends by itself, as a computer's service manager does. Debian's
// tgtd ends now and then when connections are cut; with other targets, that fails the test.
func tend(t testing.TB, tg *target.Target) {
	ctx, cancel := context.WithCancel(context.Background())
	stopped := make(chan struct{})
	go func() {
		defer close(stopped)
		for crashes := 1; ; crashes++ {
			select {
			case <-ctx.Done():
			case <-tg.Done():
			}
			if ctx.Err() != nil || !tg.Crashed() {
				return
			}
			if tg.IQN() != target.TgtIQN {
				t.Errorf("the target has ended by itself")
			}
			t.Logf("%s has ended by itself, %d times by now, and is started again", tg.IQN(), crashes)
			next, err := tg.Restart(ctx)
			if err != nil {
				t.Errorf("it can't be started again: %v", err)
				return
			}
			tg = next
		}
	}()
	t.Cleanup(func() {
		cancel()
		<-stopped
		tg.Stop()
		if t.Failed() {
			tg.Log(os.Stderr)
		}
	})
}

// waitServed waits until a target can be logged in to.
func waitServed(t *testing.T, cfg Config) {
	waitFor(t, func() bool {
		list, err := Discover(t.Context(), cfg)
		return err == nil && slices.ContainsFunc(list, func(f Found) bool { return f.Target == cfg.Target }) || t.Failed()
	})
}
