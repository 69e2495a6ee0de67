package iscsi

import (
	"sync/atomic"
	"testing"
	"time"
)

// TestLostWrite has a target that drops one write and serves all else at once, also later
// writes and flushes. All that the VM says behind its next flush waits for that write.
func TestLostWrite(t *testing.T) {
	untimed(t, func(t *testing.T, f *fakeTarget) {
		cfg := f.config()
		cfg.Timeout = 0 // the default
		wired(f, &cfg)
		s := dialTest(t, cfg)
		var writes atomic.Int32
		f.mu.Lock()
		f.intercept = func(_ *fakeConn, h *header, _ []byte) bool {
			return h.op() == opSCSICommand && h[32] == scsiWrite16 && writes.Add(1) == 1
		}
		f.mu.Unlock()
		begun, done := time.Now(), make(chan error, 1)
		go func() { done <- s.Write(t.Context(), 8, make([]byte, 512)) }()
		for _, want := range []bool{false, true} {
			if time.Sleep(6 * time.Second); s.Overdue() != want {
				t.Errorf("after %v, overdue isn't %t", time.Since(begun), want)
			}
		}
		for ; len(done) == 0; time.Sleep(time.Second) {
			mustDo(t, "another write", s.Write(t.Context(), 0, make([]byte, 512)))
			mustDo(t, "a flush", s.Sync(t.Context()))
		}
		if mustDo(t, "write", <-done); time.Since(begun) > 35*time.Second {
			t.Errorf("the write took %v, and %d later ones were done and flushed meanwhile", time.Since(begun).Round(time.Second), writes.Load()-2)
		}
	})
}

func TestRefreshedSecret(t *testing.T) {
	f := newFake(t)
	f.user, f.secret = "duet", "the new secret"
	cfg := f.config()
	cfg.User, cfg.Secret = "duet", "the old secret"
	cfg.Refresh = func(c *Config) { c.Secret = "the new secret" }
	mustDo(t, "a flush", dialTest(t, cfg).Sync(t.Context()))
}
