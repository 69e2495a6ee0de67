package iscsi

import (
	"context"
	"errors"
	"io"
	"net"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

// TestUnansweredLogin checks that only a timeout is blamed on the target, not a cancellation.
func TestUnansweredLogin(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cfg := Config{Timeout: 10 * time.Second, Dial: func(context.Context, string, string) (net.Conn, error) {
			initiator, target := net.Pipe()
			go func() { _, _ = io.Copy(io.Discard, target) }()
			return initiator, nil
		}}
		_, err := connect(t.Context(), cfg, "portal", false)
		if err == nil || !strings.Contains(err.Error(), "target didn't finish the login in 10s") {
			t.Errorf("after the timeout: %v", err)
		}
		ctx, cancel := context.WithCancel(t.Context())
		time.AfterFunc(time.Second, cancel)
		if _, err := connect(ctx, cfg, "portal", false); !errors.Is(err, context.Canceled) {
			t.Errorf("after a cancellation: %v", err)
		}
	})
}
