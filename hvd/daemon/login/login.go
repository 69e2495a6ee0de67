// Package login lets people in at the host's page: by the host's password, for which they get a session. It also checks programs' tokens,
// and keeps the users, whose tokens are good for both.
//
// # Place
//
// Pure: time, addresses and the password come from outside, and so do the random bytes that tests replace.
// hvd/daemon/server carries it over HTTP: the session's name travels as a cookie. It imports hvd/api.
//
// # Users of a pair
//
// Each host has a replica, and the daemon exchanges them. A removal leaves a tombstone. For each
// name the higher generation wins, and equal generations keep the tokens of both (roster.go).
// The last 400 tombstones are kept. If only a returning host has a user, and that user is older
// than a tombstone that was dropped, it counts as removed. Passwords and second factors are merged
// separately (accounts.go), so changing one never brings a removed user back.
//
// # A session's life
//
//	password --(Limiter lets the address try)--> right? --> session, for Lifetime
//	                                              |            |
//	                                              wrong        logged out, the password changed, or MaxSessions newer ones
package login

import (
	"crypto/rand"
	"crypto/sha256"
	"crypto/subtle"
	"errors"
	"fmt"
	"net/netip"
	"sync"
	"time"

	"github.com/duet-ft/duet/hvd/api"
)

const (
	// MaxSessions is how many sessions there are at most; a new one replaces the one that was idle longest.
	MaxSessions = 32
	// Lifetime is how long a session lasts. Requests don't extend it, since an open page keeps polling.
	Lifetime = 12 * time.Hour
)

// Errors of Enter, for people.
var (
	ErrWrong = errors.New("wrong password: it is the one that was set last, or else the one that the host showed on its screen at its first boot")
	ErrNone  = errors.New("this host has no password, so nobody can log in: restart it, and it makes one and shows it on its screen")
)

// WaitError says that an address tried too many passwords.
type WaitError struct{ For time.Duration }

// Error implements error.
func (e WaitError) Error() string {
	return fmt.Sprintf("too many wrong passwords from here: try again in %d s", e.Seconds())
}

// Seconds is the time to wait, rounded up.
func (e WaitError) Seconds() int { return int((e.For + time.Second - 1) / time.Second) }

type sum = [sha256.Size]byte

type session struct {
	opened   time.Time
	used     time.Time
	password sum  // that it was opened with
	ofUser   bool // that is a user's token

	// With a name and a password: the user, and its account at that time.
	person  entry
	account account
}

// Door holds the sessions. Its methods may be called concurrently.
type Door struct {
	// Users may enter, too, by their tokens. It is set before the first use.
	Users *Users

	// password returns the host's as of now, or nothing if there is none or it can't be read.
	password func() string

	adding sync.Mutex // held by AddLogin, for its limit

	mu      sync.Mutex
	limiter Limiter
	all     map[sum]session // by the hash of their names, so that a look-up's time tells nothing of a name
}

// New makes a door without sessions.
func New(password func() string) *Door { return &Door{password: password, all: map[sum]session{}} }

// Enter opens a session for a person who knows the password, and returns its name: 26 letters and digits, 130 random
// bits. Errors are ErrWrong, ErrNone, ErrTOTPRequired and WaitError.
func (d *Door) Enter(now time.Time, from netip.Addr, password string) (name string, err error) {
	want := d.password()
	if want == "" && len(d.Users.List()) == 0 {
		return "", ErrNone
	}
	given, right := sha256.Sum256([]byte(password)), sha256.Sum256([]byte(want))
	user, ofUser := d.Users.authenticate(given) // may wait, so not under the lock
	if d.Users.RequiresTOTP() {
		return "", ErrTOTPRequired
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	if wait := d.limiter.Try(now, from); wait > 0 {
		return "", WaitError{wait}
	}
	if !ofUser && (want == "" || subtle.ConstantTimeCompare(given[:], right[:]) != 1) {
		return "", ErrWrong
	}
	if !ofUser || user.Role == api.RoleOperator { // a viewer would get new tries at the host's password by each login
		d.limiter.Forget(from)
	}
	return d.open(session{used: now, password: given, ofUser: ofUser}), nil
}

// open names a new session. The caller holds mu.
func (d *Door) open(s session) (name string) {
	s.opened = s.used
	d.makeRoom(s.used)
	name = rand.Text()
	d.all[sha256.Sum256([]byte(name))] = s
	return name
}

// makeRoom removes what is over, and then the session that was idle longest if there are MaxSessions.
func (d *Door) makeRoom(now time.Time) {
	var oldest sum
	for id, s := range d.all {
		if now.Sub(s.opened) > Lifetime {
			delete(d.all, id)
		} else if o, ok := d.all[oldest]; !ok || s.used.Before(o.used) {
			oldest = id
		}
	}
	if len(d.all) >= MaxSessions {
		delete(d.all, oldest)
	}
}

// Inside returns the user of the session with that name, if there is one. While the password can't
// be read, sessions go on: a damaged disk must not lock out whoever is to repair it.
func (d *Door) Inside(now time.Time, name string) (api.User, bool) {
	if name == "" {
		return api.User{}, false
	}
	password := d.password()
	id := sha256.Sum256([]byte(name))
	d.mu.Lock()
	defer d.mu.Unlock()
	s, ok := d.all[id]
	if !ok {
		return api.User{}, false
	}
	user, valid := Owner, password == "" || sha256.Sum256([]byte(password)) == s.password
	if s.ofUser {
		user, valid = d.Users.find(s.password)
	} else if s.person.Name != "" {
		user, valid = d.Users.personOf(s, name)
	}
	if now.Sub(s.opened) > Lifetime || !valid || d.Users.lacksCode(s) {
		delete(d.all, id)
		return api.User{}, false
	}
	s.used = now
	d.all[id] = s
	return user, true
}

// Leave ends a session.
func (d *Door) Leave(name string) {
	d.mu.Lock()
	defer d.mu.Unlock()
	delete(d.all, sha256.Sum256([]byte(name)))
}
