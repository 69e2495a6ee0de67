package notify

import (
	"context"
	"time"
)

const (
	// flushLimit bounds how long a broken channel can delay a shutdown on battery.
	flushLimit = 20 * time.Second
	flushEvery = 250 * time.Millisecond
)

// Flush returns when every channel has delivered the alert that a UPS shuts this host down, or
// after flushLimit. observe passes a fresh status to Observe.
func (s *Service) Flush(ctx context.Context, observe func(context.Context)) {
	ctx, cancel := context.WithTimeout(ctx, flushLimit)
	defer cancel()
	s.mu.Lock()
	s.core.RetryNow()
	s.mu.Unlock()
	for ctx.Err() == nil && !s.shutdownSent() {
		observe(ctx)
		select {
		case <-ctx.Done():
		case <-time.After(flushEvery):
		}
	}
}

func (s *Service) shutdownSent() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.core.ShutdownSent()
}
