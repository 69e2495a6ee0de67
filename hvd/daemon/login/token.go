package login

import (
	"crypto/sha256"
	"crypto/subtle"
	"net/netip"
	"slices"
	"sync"
	"time"
)

// staleTokens is how many wrong tokens are remembered.
const staleTokens = 64

// Token checks what programs present, and slows guessing down as Door does. Its methods may be called concurrently.
type Token struct {
	want sum

	mu      sync.Mutex
	limiter Limiter
	stale   []sum // wrong ones, the oldest first
}

// NewToken makes the check of that token.
func NewToken(token string) *Token { return &Token{want: sha256.Sum256([]byte(token))} }

// Check says whether the token is right, or how long the address must wait before any is looked at. Only a new wrong one is a guess: a
// forgotten script with an old token locks out nobody at its address. Hashes are compared, so that not even the length shows in the time.
func (t *Token) Check(now time.Time, from netip.Addr, token string) (right bool, wait time.Duration) {
	given := sha256.Sum256([]byte(token))
	t.mu.Lock()
	defer t.mu.Unlock()
	if token == "" || slices.Contains(t.stale, given) {
		return false, 0
	}
	if wait := t.limiter.wait(now, from); wait > 0 {
		return false, wait
	}
	if subtle.ConstantTimeCompare(given[:], t.want[:]) == 1 {
		return true, 0
	}
	t.limiter.Try(now, from)
	t.stale = append(t.stale[max(0, len(t.stale)+1-staleTokens):], given)
	return false, 0
}
