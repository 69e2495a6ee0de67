package iscsi

import (
	"context"
	"errors"
	"net"
	"testing"
	"time"
)

// TestLoginBackoff checks that timeouts double a login's limit, and that a success resets it.
func TestLoginBackoff(t *testing.T) {
	untimed(t, func(t *testing.T, f *fakeTarget) {
		cfg, answers := f.config(), false
		cfg.Dial = func(ctx context.Context, network, address string) (net.Conn, error) {
			if answers {
				return f.dial(ctx, network, address)
			}
			silent, _ := net.Pipe()
			return silent, nil
		}
		cfg, err := cfg.complete()
		mustDo(t, "complete", err)
		for _, factor := range []time.Duration{1, 2, 4, 8, 8, 0, 1} {
			answers = factor == 0
			begun := time.Now()
			err := Oust(t.Context(), cfg)
			if took := time.Since(begun); took != factor*cfg.Timeout || errors.Is(err, errSlowLogin) == answers {
				t.Errorf("%v after %v, want %v", err, took, factor*cfg.Timeout)
			}
		}
	})
}
