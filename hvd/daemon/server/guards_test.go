package server

import (
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"testing"
	"testing/synctest"
	"time"

	"github.com/duet-ft/duet/hvd/daemon/login"
	"github.com/duet-ft/duet/hvd/daemon/ops/opstest"
)

func TestGuessingTokens(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := Handler(Config{Token: token, Operations: opstest.Table(&fake{})})
		ask := func(given string) *httptest.ResponseRecorder {
			r, w := httptest.NewRequest(http.MethodGet, "/v1/host", nil), httptest.NewRecorder()
			r.Header.Set("Authorization", "Bearer "+given)
			h.ServeHTTP(w, r)
			return w
		}
		for i := range login.Tries {
			if w := ask(fmt.Sprint(i)); w.Code != http.StatusUnauthorized {
				t.Fatalf("guess %d: status %d", i, w.Code)
			}
		}
		if w := ask(token); w.Code != http.StatusTooManyRequests || w.Header().Get("Retry-After") != "10" {
			t.Errorf("status %d, %v", w.Code, w.Header())
		}
		time.Sleep(login.TryEvery)
		if w := ask(token); w.Code != http.StatusOK {
			t.Errorf("later: status %d", w.Code)
		}
	})
}

// TestStreamUnread: a stream whose client takes nothing ends, and one that is silent doesn't.
func TestStreamUnread(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		client, near := net.Pipe()
		guest, far := net.Pipe()
		defer client.Close()
		go func() {
			time.Sleep(24 * time.Hour)
			_, _ = guest.Write([]byte("news"))
		}()
		begun := time.Now()
		splice(near, far, nil)
		if took := time.Since(begun); took != 24*time.Hour+unreadLimit {
			t.Errorf("it ended after %v", took)
		}
	})
}
