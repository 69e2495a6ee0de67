package main

import (
	"context"
	"fmt"
	"time"

	"github.com/duet-ft/duet/image/pairlab"
)

// wait is what the demo waits for at a moment. howFar is called from another goroutine.
type wait struct {
	what   string
	howFar func() string
}

// await names what the next calls wait for.
func (s *scenario) await(what string, howFar func() string) { s.awaited.Store(&wait{what, howFar}) }

// sleep lets the clients work for d.
func (s *scenario) sleep(ctx context.Context, what string, d time.Duration) error {
	end := time.Now().Add(d)
	s.await(what, func() string { return fmt.Sprintf("%.0f s left", max(0, time.Until(end).Seconds())) })
	return pairlab.Sleep(ctx, d)
}

// answered waits until each client has got a new answer.
func (s *scenario) answered(ctx context.Context) error {
	l, from := s.load, time.Now()
	s.await("the clients to get answers", func() string {
		return fmt.Sprintf("%d of %d have one", clients-l.Waiting(from), clients)
	})
	ctx, cancel := s.pair.Step(ctx) // TCP may back off for long
	defer cancel()
	return l.Answered(ctx)
}

// guestProgress is how far the guest is with its boot or its shutdown, of which it prints little.
func (s *scenario) guestProgress() string {
	ctx, cancel := context.WithTimeout(context.Background(), 3*time.Second)
	defer cancel()
	for _, host := range pairlab.Names {
		if vm, err := s.pair.VM(ctx, host); err == nil && vm.Live {
			c := vm.Counters
			return fmt.Sprintf("it has computed for %.0f s and read %.1f MB; its console: %s",
				c.GuestThreadMS/1e3, float64(c.DiskReadBytes)/1e6, s.pair.GuestConsole())
		}
	}
	return s.pair.Status()
}
