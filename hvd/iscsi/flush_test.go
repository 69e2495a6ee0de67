package iscsi

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
)

// onFirstFlush returns a session whose target leaves the answer to its first flush to first.
func onFirstFlush(t *testing.T, first func(c *fakeConn, itt uint32)) *Session {
	f := newFake(t)
	var seen atomic.Bool
	f.intercept = func(c *fakeConn, h *header, _ []byte) bool {
		if h.op() != opSCSICommand || h[32] != scsiSyncCache16 || seen.Swap(true) {
			return false
		}
		first(c, h.itt())
		return true
	}
	return dialTest(t, f.config())
}

func TestLossesCountsFailedFlushesAndLogins(t *testing.T) {
	sense := func(key, code byte) func(*fakeConn, uint32) {
		return func(c *fakeConn, itt uint32) { c.status(itt, statusCheckCondition, fixedSense(key, code, 0)) }
	}
	for name, c := range map[string]struct {
		answer      func(*fakeConn, uint32)
		fails, lost bool
	}{
		"good":                  {func(c *fakeConn, itt uint32) { c.status(itt, statusGood, nil) }, false, false},
		"unknown command":       {sense(senseIllegalRequest, 0x20), true, false},
		"failed":                {sense(senseNotReady, 0x08), true, true},
		"aborted, and repeated": {sense(senseAborted, 0), false, true},
		"connection lost":       {func(c *fakeConn, _ uint32) { c.nc.Close() }, false, true},
	} {
		s := onFirstFlush(t, c.answer)
		losses, served := s.Losses(), s.Served()
		err := s.Sync(t.Context())
		if (err != nil) != c.fails || (s.Losses() != losses) != c.lost || (s.Served() == served) != c.fails {
			t.Errorf("%s: %v, %d losses, %d served", name, err, s.Losses()-losses, s.Served()-served)
		}
	}
}

// One caller's flush gets the error for another one's data, after the first caller has given up.
func TestFlushWaitsForEarlierFlush(t *testing.T) {
	ctx, giveUp := context.WithCancel(t.Context())
	fail := make(chan func(), 1)
	s := onFirstFlush(t, func(c *fakeConn, itt uint32) {
		fail <- func() { c.status(itt, statusCheckCondition, fixedSense(senseNotReady, 0x08, 0)) }
		giveUp()
	})
	before := s.Losses()
	if err := s.Sync(ctx); !errors.Is(err, context.Canceled) {
		t.Fatal(err)
	}
	noticed := make(chan bool, 1)
	go func() { noticed <- s.Sync(t.Context()) == nil && s.Losses() != before }()
	waitFor(t, func() bool {
		s.flushes.mu.Lock()
		defer s.flushes.mu.Unlock()
		return s.flushes.next != nil || len(noticed) > 0
	})
	if (<-fail)(); !<-noticed {
		t.Error("the second flush succeeds before the first one's failure is counted")
	}
}
