package dirtylog

import (
	"context"
	"errors"
	"io"
	"math/rand/v2"
	"runtime"
	"sync/atomic"
	"testing"
	"testing/synctest"
)

// TestNoLateRequest: after Now(true), no earlier request may switch the log off or drain it. Either
// would hide written pages from a secondary.
func TestNoLateRequest(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var logs, inUse atomic.Bool
		work := func() error {
			if runtime.Gosched(); inUse.Load() {
				t.Error("the log is changed while it is in use")
			}
			return nil
		}
		s := Switch{Drain: work, Set: func(on bool) error { logs.Store(on); return work() }}
		rng := rand.New(rand.NewPCG(1, 1))
		for range 2000 {
			for range rng.IntN(4) {
				if s.Request(rng.IntN(2) == 0); rng.IntN(2) == 0 {
					runtime.Gosched()
				}
			}
			if err := s.Now(true); err != nil || !logs.Load() {
				t.Fatalf("the log is off: %v", err)
			}
			inUse.Store(true)
			synctest.Wait()
			inUse.Store(false)
		}
	})
}

func TestFailedRequestShows(t *testing.T) {
	s := Switch{Set: func(bool) error { return errors.New("no memory") }}
	s.Request(true)
	if s.Wait(); s.Now(true) == nil {
		t.Error("a log that couldn't be switched on counts as on")
	}
}

func TestReadNeedsItsLog(t *testing.T) {
	s := &Switch{Set: func(bool) error { return nil }}
	reads := func(ctx context.Context) bool { return s.Read(ctx, func() error { return io.EOF }) == io.EOF }
	givenUp, cancel := context.WithCancel(t.Context())
	if cancel(); reads(t.Context()) || s.Now(true) != nil || reads(givenUp) || !reads(t.Context()) {
		t.Error("only a live transfer may read, and only a log that is on")
	}
	if s.Close(); reads(t.Context()) {
		t.Error("a closed machine is read")
	}
}
