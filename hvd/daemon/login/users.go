package login

import (
	"bytes"
	"cmp"
	"context"
	"crypto/rand"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/time/rate"

	"github.com/duet-ft/duet/hvd/api"
)

const (
	// MaxUsers is the number of users from which on no more can be added.
	MaxUsers = 200
	// MaxUsersFile is the size of the largest file of users that is read, in bytes.
	MaxUsersFile = 1 << 20
	// A token's hash is kept without salt, so a token must be too long for a search: those that a host makes have 130 random bits.
	minToken, maxToken = 20, 256
	maxName            = 32
)

// Owner is whoever has the host's own token or password. It has no name.
var Owner = api.User{Role: api.RoleOperator}

// Partner is the other host, which has the same users.
type Partner interface {
	// Sync merges the users of both hosts, on both. An error says why that has to wait.
	Sync(ctx context.Context) error
	// Await returns when this host's users are recent enough to authenticate somebody.
	Await()
}

// Users are this host's replica of the pair's users. Its methods may be called concurrently. A nil
// *Users finds nobody.
type Users struct {
	// PartnerLacksAccounts is set while the partner's release knows no passwords of users.
	PartnerLacksAccounts atomic.Bool
	partnerIgnoresTOTP   atomic.Bool

	save, saveAccounts func(file []byte) error
	hasher             hasher

	changing        sync.Mutex // held while a file is saved, so that a stuck disk holds up no login
	unsaved         bool       // a merge is only in memory
	accountsUnsaved bool
	wrongCodes      map[string]*rate.Limiter // by entry.key

	mu       sync.Mutex
	partner  Partner // or nil
	roster   roster
	accounts accounts      // replaced, never changed
	file     []byte        // the roster, encoded
	changed  chan struct{} // closed at the next change; nil while nobody waits for one
}

// NewUsers reads the file of users, which may be empty. save keeps a changed file. If the file is damaged, the error says so and the result has no users.
func NewUsers(file []byte, save func(file []byte) error) (*Users, error) {
	u := &Users{save: save}
	r, err := parseRoster(file)
	if file, bad := r.encode(); bad == nil {
		u.set(r, file)
	} else {
		err = bad
	}
	return u, err
}

func checkName(name string) error {
	if len(name) > maxName || strings.Trim(name, "-._") == "" || strings.Trim(name, "abcdefghijklmnopqrstuvwxyz0123456789-._") != "" {
		return api.Errorf(http.StatusBadRequest, "name %.40q: expected 1 to %d of a-z, 0-9, '-', '.' and '_', such as anna", name, maxName)
	}
	return nil
}

func checkRole(role string) error {
	if role != api.RoleViewer && role != api.RoleOperator {
		return api.Errorf(http.StatusBadRequest, "role %.40q: expected %s or %s", role, api.RoleViewer, api.RoleOperator)
	}
	return nil
}

func (u *Users) now() roster {
	if u == nil {
		return roster{}
	}
	u.mu.Lock()
	defer u.mu.Unlock()
	return u.roster
}

// authenticate is find on a host that may have missed a removal.
func (u *Users) authenticate(token sum) (api.User, bool) {
	user, found := u.find(token)
	if !found || u.Partner() == nil {
		return user, found
	}
	u.Partner().Await()
	return u.find(token)
}

// find returns the user whose token has that hash; the one with fewer rights, if each host gave it
// to another. The time that it takes tells at most something of a hash.
func (u *Users) find(token sum) (user api.User, found bool) {
	want := hex.EncodeToString(token[:])
	for _, e := range u.now().entries {
		if e.SHA256 == want && user.Role != api.RoleViewer {
			user, found = u.describe(e), true
		}
	}
	return user, found
}

// List returns the users by name, without tokens. A name is listed once for each of its tokens.
func (u *Users) List() []api.User {
	list := []api.User{}
	for _, e := range u.now().tokens() {
		list = append(list, u.describe(e))
	}
	return list
}

// Add adds a user, and returns it with its token: the one that it has, or a new one. Adding the
// same name, role and token again succeeds, because older clients ask both hosts in turn. Errors
// for people are *api.Error.
func (u *Users) Add(now time.Time, user api.User) (api.User, error) {
	if user.MadeWith != api.MadeWithHost {
		user.MadeWith = ""
	}
	return u.add(now, user, user.MadeWith)
}

func (u *Users) add(now time.Time, user api.User, madeWith string) (api.User, error) {
	token := strings.TrimSpace(user.Token)
	added := entry{Name: tidy(user.Name), Role: tidy(user.Role), Added: now}
	if err := cmp.Or(checkName(added.Name), checkRole(added.Role)); err != nil {
		return api.User{}, err
	}
	if token == "" {
		token = strings.ToLower(rand.Text())
	}
	if len(token) < minToken || len(token) > maxToken || strings.ContainsFunc(token, func(r rune) bool { return r <= ' ' || r > '~' }) {
		return api.User{}, api.Errorf(http.StatusBadRequest, "token: expected %d to %d characters of ASCII without spaces; leave it out, and the host makes one", minToken, maxToken)
	}
	hash := sha256.Sum256([]byte(token))
	added.SHA256 = hex.EncodeToString(hash[:])
	err := u.change(func(r roster) (roster, error) {
		holder, taken := u.find(hash)
		switch {
		case holder.Name == added.Name && holder.Role == added.Role:
		case r.knows(added.Name):
			return r, api.Refusef(http.StatusConflict, api.ReasonExists, "there is a user %s already; for a new token or role, remove it first: duet user remove %[1]s", added.Name)
		case taken:
			return r, api.Refusef(http.StatusConflict, api.ReasonExists, "another user has that token")
		case len(r.tokens()) >= MaxUsers:
			return r, api.Errorf(http.StatusBadRequest, "there are %d users, and the limit is %d", len(r.tokens()), MaxUsers)
		default:
			r = r.with(added)
		}
		at, _ := slices.BinarySearchFunc(r.entries, added, byNameAndToken)
		added = r.entries[at]
		return r, nil
	})
	if err == nil && madeWith != "" {
		err = u.changeAccounts(false, func(all accounts) error {
			all[added.key()] = all[added.key()].merge(account{MadeWith: madeWith})
			return nil
		})
	}
	if err != nil {
		return api.User{}, err
	}
	user = u.describe(added)
	user.Token = token
	return user, nil
}

// Remove removes a user with all its tokens and logins. Errors for people are *api.Error.
func (u *Users) Remove(name string) error { return u.removeAt(time.Now(), name) }

func (u *Users) removeAt(now time.Time, name string) error {
	return u.change(func(r roster) (roster, error) {
		if !r.knows(tidy(name)) {
			return r, api.Errorf(http.StatusNotFound, "there is no user %.40q; duet user list shows them", name)
		}
		return u.withoutOrphans(r.with(entry{Name: tidy(name), Added: now})), nil
	})
}

// AwaitRemoval returns true once that user is no longer there, or has another role, and false if
// ctx ends first.
func (u *Users) AwaitRemoval(ctx context.Context, user api.User) bool {
	for {
		u.mu.Lock()
		if u.changed == nil {
			u.changed = make(chan struct{})
		}
		all, changed := u.roster.entries, u.changed
		u.mu.Unlock()
		if !slices.ContainsFunc(all, func(e entry) bool { return e.Name == user.Name && e.Role == user.Role && e.Added.Equal(user.Added) }) {
			return true
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return false
		}
	}
}

func tidy(word string) string { return strings.ToLower(strings.TrimSpace(word)) }

// change lets a change count once it is saved.
func (u *Users) change(do func(roster) (roster, error)) error {
	if u == nil {
		return errors.New("this host keeps no users")
	}
	u.changing.Lock()
	defer u.changing.Unlock()
	r, err := do(u.now())
	if err != nil {
		return err
	}
	file, err := r.encode()
	if err == nil {
		err = u.save(file)
	}
	if err != nil {
		return fmt.Errorf("nothing is changed, because the users can't be saved: %w", err)
	}
	u.unsaved = false
	u.set(r, file)
	return nil
}

func (u *Users) set(r roster, file []byte) {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.roster, u.file = r, file
	if u.changed != nil {
		close(u.changed)
		u.changed = nil
	}
}

// SetPartner says how the other host is reached from now on.
func (u *Users) SetPartner(p Partner) {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.partner = p
}

// Partner returns what SetPartner got, or nil.
func (u *Users) Partner() Partner {
	u.mu.Lock()
	defer u.mu.Unlock()
	return u.partner
}

// Sync calls that of the Partner, if there is one.
func (u *Users) Sync(ctx context.Context) error {
	if u == nil || u.Partner() == nil {
		return nil
	}
	return u.Partner().Sync(ctx)
}

// File returns the users for the partner's Merge. Hosts that agree have the same bytes, which
// nobody may change.
func (u *Users) File() []byte {
	u.mu.Lock()
	defer u.mu.Unlock()
	return u.file
}

// Merge takes in the partner's File. The result counts even if it can't be saved, so that a full
// disk keeps no removed user; each further Merge tries to save it again.
func (u *Users) Merge(theirs []byte) error {
	u.changing.Lock()
	defer u.changing.Unlock()
	if !bytes.Equal(theirs, u.File()) {
		other, err := parseRoster(theirs)
		if err != nil {
			return fmt.Errorf("the partner's users can't be read: %v", err)
		}
		r := merge(u.now(), other)
		if n := len(r.tokens()); n > maxTokens {
			return fmt.Errorf("the hosts have %d users together, and may have %d: remove some", n, maxTokens)
		}
		file, err := r.encode()
		if err != nil {
			return err
		}
		u.unsaved = u.unsaved || !bytes.Equal(file, u.File())
		u.set(r, file)
	}
	if !u.unsaved {
		return nil
	}
	if err := u.save(u.File()); err != nil {
		return fmt.Errorf("the users are up to date only until a restart, because they can't be saved: %w", err)
	}
	u.unsaved = false
	return nil
}
