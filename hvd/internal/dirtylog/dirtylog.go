// Package dirtylog switches KVM's dirty log while the guest runs.
//
// # Place
//
// Both kinds of machine have a Switch. KVM visits every mapping when the log is switched, which
// takes about 5 ms per GiB for on, and 20 to 55 ms for off. Neither a stopped guest nor the
// driver's loop, which renews the lease, may wait that long.
package dirtylog

import (
	"context"
	"sync"
	"sync/atomic"
)

// Switch is the dirty log of one machine. Its methods may be called concurrently.
type Switch struct {
	// Set switches the log. It must work while the CPUs run.
	Set func(on bool) error
	// Drain empties the log while the CPUs run, so that little is left for a pause. It may be nil.
	Drain func() error

	requested atomic.Pointer[bool] // nil: no request waits

	mu     sync.Mutex // held while Set or Drain runs
	on     bool
	failed bool // the last Set, so part of the memory may be logged
	closed bool
}

// Request switches the log in the background, and returns at once. Switching on discards what the
// log has so far. An error shows in the next call of Now, which tries again.
func (s *Switch) Request(on bool) {
	s.requested.Store(&on)
	go s.Wait()
}

// Wait returns when the last request has been carried out.
func (s *Switch) Wait() {
	s.mu.Lock()
	defer s.mu.Unlock()
	on := s.requested.Swap(nil)
	if on != nil && !s.closed && s.set(*on) == nil && *on && s.Drain != nil {
		_ = s.Drain() // the pause then takes those pages
	}
}

// Now switches the log, and cancels a request that waits. It is quick after Request and Wait.
func (s *Switch) Now(on bool) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.requested.Store(nil)
	return s.set(on)
}

func (s *Switch) set(on bool) (err error) {
	if on != s.on || s.failed {
		err = s.Set(on)
	}
	s.on, s.failed = on, err != nil
	return err
}

// Read calls read, which takes pages from the log while the CPUs run, if the log is on and ctx
// hasn't ended. So a state transfer that was given up takes no pages from the next one, which calls
// Now.
func (s *Switch) Read(ctx context.Context, read func() error) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.on || s.closed || ctx.Err() != nil {
		return ctx.Err()
	}
	return read()
}

// Close waits for the background work, so that the machine can be freed.
func (s *Switch) Close() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.closed = true
}
