package login

import (
	"net/http"
	"net/netip"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pquerna/otp/hotp"
	"golang.org/x/crypto/bcrypt"
	"golang.org/x/time/rate"

	"github.com/duet-ft/duet/hvd/api"
)

const (
	// bcrypt takes 4 KiB, which suits a host whose memory belongs to its guests.
	hashCost                 = 11
	minPassword, maxPassword = 8, 72
	maxHashing               = 8 // requests that hash or wait for their turn

	stepSeconds = 30
	// A code has only six digits, so wrong ones are limited by user, whatever their address.
	codeTries, codeEvery = 5, 5 * time.Minute
)

// ErrCodeNeeded says that the password is right, and that the user has a second factor.
var ErrCodeNeeded = api.Errorf(http.StatusUnauthorized, "enter the code from your authenticator app, too")

var (
	errWrongName = api.Errorf(http.StatusForbidden, "wrong name or password; a token or the host's password goes without a name")
	errWrongCode = api.Errorf(http.StatusForbidden, "the code is wrong or was used already: wait for the next one, and check the host's clock")
)

// hasher keeps password hashing to one core, and limits it by address. Right passwords count, too.
type hasher struct {
	waiting atomic.Int32
	turn    sync.Mutex

	mu      sync.Mutex
	limiter Limiter
}

func (h *hasher) run(now time.Time, from netip.Addr, hash func() error) error {
	h.mu.Lock()
	wait := h.limiter.Try(now, from)
	h.mu.Unlock()
	if wait > 0 {
		return api.Errorf(http.StatusTooManyRequests, "too many passwords from here: try again in %d s", WaitError{wait}.Seconds())
	}
	defer h.waiting.Add(-1)
	if h.waiting.Add(1) > maxHashing {
		return api.Errorf(http.StatusTooManyRequests, "too many people log in at once: try again")
	}
	h.turn.Lock()
	defer h.turn.Unlock()
	return hash()
}

// hasPassword takes as long for an account without one, so that its time reveals no names.
func (a account) hasPassword(password string) bool {
	hash, given := []byte(a.Password.Value), []byte(strings.TrimSpace(password))
	if cost, err := bcrypt.Cost(hash); err != nil || cost > hashCost+3 || len(given) > maxPassword {
		_, _ = bcrypt.GenerateFromPassword(nil, hashCost)
		return false
	}
	return bcrypt.CompareHashAndPassword(hash, given) == nil
}

// stepOf returns the time step of a code, or 0. Clocks may differ by a step (RFC 6238, 5.2).
func stepOf(now time.Time, secret, code string) int64 {
	present := now.Unix() / stepSeconds
	for step := present + 1; step >= present-1; step-- {
		if hotp.Validate(strings.ReplaceAll(code, " ", ""), uint64(step), secret) {
			return step
		}
	}
	return 0
}

// useCode checks the second factor, if the user has one, and keeps the code from working again.
func (u *Users) useCode(now time.Time, key, code string) (refusal error) {
	if u.accountsNow()[key].TOTP.Value == "" {
		return nil
	}
	if strings.TrimSpace(code) == "" {
		return ErrCodeNeeded
	}
	_ = u.changeAccounts(false, func(all accounts) error { // a full disk locks nobody out
		a, tries := all[key], u.codeLimiter(all, key)
		switch step := stepOf(now, a.TOTP.Value, code); {
		case tries.TokensAt(now) < 1:
			refusal = api.Errorf(http.StatusTooManyRequests, "too many wrong codes: try again in %.0f minutes", codeEvery.Minutes())
		case step <= a.Step:
			tries.AllowN(now, 1)
			refusal = errWrongCode
		default:
			a.Step = step
			all[key] = a
		}
		return refusal
	})
	return refusal
}

// codeLimiter returns a user's, and drops those of users without a second factor.
func (u *Users) codeLimiter(all accounts, key string) *rate.Limiter {
	kept := map[string]*rate.Limiter{key: rate.NewLimiter(rate.Every(codeEvery), codeTries)}
	for other, l := range u.wrongCodes {
		if all[other].TOTP.Value != "" {
			kept[other] = l
		}
	}
	u.wrongCodes = kept
	return kept[key]
}
