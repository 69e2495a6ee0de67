package login

import (
	"crypto/sha256"
	"crypto/subtle"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/duet-ft/duet/hvd/api"
)

// staleTokens is how many wrong tokens are remembered.
const staleTokens = 64

// Token checks what programs present, and slows guessing down as Door does. Its methods may be called concurrently.
type Token struct {
	// Users have tokens that are right, too. It is set before the first use.
	Users *Users

	want sum

	mu      sync.Mutex
	limiter Limiter
	stale   []sum // wrong ones, the oldest first
}

// NewToken makes the check of that token.
func NewToken(token string) *Token { return &Token{want: sha256.Sum256([]byte(token))} }

// Check says whose token it is if it is right, or how long the address must wait before any is looked at. Only a new wrong one is a guess: a
// forgotten script with an old token locks out nobody at its address. Hashes are compared, so that not even the length shows in the time.
func (t *Token) Check(now time.Time, from netip.Addr, token string) (user api.User, right bool, wait time.Duration) {
	given := sha256.Sum256([]byte(token))
	if user, right = t.Users.authenticate(given); !right && subtle.ConstantTimeCompare(given[:], t.want[:]) == 1 {
		user, right = Owner, true
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if token == "" || !right && slices.Contains(t.stale, given) {
		return api.User{}, false, 0
	}
	if wait := t.limiter.wait(now, from); wait > 0 {
		return api.User{}, false, wait
	}
	if right {
		return user, true, 0
	}
	t.limiter.Try(now, from)
	t.stale = append(t.stale[max(0, len(t.stale)+1-staleTokens):], given)
	return api.User{}, false, 0
}
