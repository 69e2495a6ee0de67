package login

import (
	"context"
	"crypto/rand"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/duet-ft/duet/hvd/api"
)

const (
	// MaxUsers is how many users a host may have. Their file then has some 40 KiB, and fits into a backup.
	MaxUsers = 200
	// maxUsersFile is the size of the largest such file that is read, in bytes.
	maxUsersFile = 1 << 20
	// A token's hash is kept without salt, so a token must be too long for a search: those that a host makes have 130 random bits.
	minToken, maxToken = 20, 256
	maxName            = 32
)

// Owner is whoever has the host's own token or password. It has no name.
var Owner = api.User{Role: api.RoleOperator}

// stored is a user in the file, which is {"users": [...]}.
type stored struct {
	api.User
	SHA256 string `json:"token_sha256"`
}

type usersFile struct {
	Users []stored `json:"users"`
}

// Users are those of a host. Its methods may be called concurrently. A nil *Users finds nobody.
type Users struct {
	save func(file []byte) error

	changing sync.Mutex // held while a file is saved, so that a stuck disk holds up no login
	mu       sync.Mutex
	all      []stored      // by name
	changed  chan struct{} // closed at the next change; nil while nobody waits for one
}

// NewUsers reads the file of users, which may be empty. save keeps a changed file. If the file is damaged, the error says so and the result has no users.
func NewUsers(file []byte, save func(file []byte) error) (*Users, error) {
	u := &Users{save: save}
	if len(file) == 0 {
		return u, nil
	}
	if len(file) > maxUsersFile {
		return u, fmt.Errorf("it has %d bytes, and may have %d", len(file), maxUsersFile)
	}
	var f usersFile
	if err := json.Unmarshal(file, &f); err != nil {
		return u, err
	}
	if len(f.Users) > MaxUsers {
		return u, fmt.Errorf("it has %d users, and may have %d", len(f.Users), MaxUsers)
	}
	for _, s := range f.Users {
		if err := check(s.User); err != nil {
			return u, err
		}
	}
	u.all = f.Users
	return u, nil
}

func check(u api.User) error {
	if len(u.Name) > maxName || strings.Trim(u.Name, "-._") == "" || strings.Trim(u.Name, "abcdefghijklmnopqrstuvwxyz0123456789-._") != "" {
		return api.Errorf(http.StatusBadRequest, "name %.40q: expected 1 to %d of a-z, 0-9, '-', '.' and '_', such as anna", u.Name, maxName)
	}
	if u.Role != api.RoleViewer && u.Role != api.RoleOperator {
		return api.Errorf(http.StatusBadRequest, "role %.40q: expected %s or %s", u.Role, api.RoleViewer, api.RoleOperator)
	}
	return nil
}

func (u *Users) now() []stored {
	if u == nil {
		return nil
	}
	u.mu.Lock()
	defer u.mu.Unlock()
	return u.all
}

// find returns the user whose token has that hash. The time that it takes tells at most something of a hash.
func (u *Users) find(token sum) (api.User, bool) {
	want := hex.EncodeToString(token[:])
	for _, s := range u.now() {
		if s.SHA256 == want {
			return s.User, true
		}
	}
	return api.User{}, false
}

// List returns the users by name, without tokens.
func (u *Users) List() []api.User {
	list := []api.User{}
	for _, s := range u.now() {
		list = append(list, s.User)
	}
	return list
}

// Add adds a user, and returns it with its token: the one that it has, or a new one. Errors for people are *api.Error.
func (u *Users) Add(now time.Time, user api.User) (api.User, error) {
	token := strings.TrimSpace(user.Token)
	user = api.User{Name: tidy(user.Name), Role: tidy(user.Role), Added: now.UTC().Truncate(time.Second)}
	if err := check(user); err != nil {
		return api.User{}, err
	}
	if token == "" {
		token = strings.ToLower(rand.Text())
	}
	if len(token) < minToken || len(token) > maxToken || strings.ContainsFunc(token, func(r rune) bool { return r <= ' ' || r > '~' }) {
		return api.User{}, api.Errorf(http.StatusBadRequest, "token: expected %d to %d characters of ASCII without spaces; leave it out, and the host makes one", minToken, maxToken)
	}
	hash := sha256.Sum256([]byte(token))
	err := u.change(func(all []stored) ([]stored, error) {
		at, found := slices.BinarySearchFunc(all, user.Name, func(s stored, name string) int { return strings.Compare(s.Name, name) })
		_, taken := u.find(hash)
		switch {
		case found:
			return nil, api.Refusef(http.StatusConflict, api.ReasonExists, "there is a user %s already; for a new token or role, remove it first: duet user remove %[1]s", user.Name)
		case taken:
			return nil, api.Refusef(http.StatusConflict, api.ReasonExists, "another user has that token")
		case len(all) >= MaxUsers:
			return nil, api.Errorf(http.StatusBadRequest, "this host has %d users, which is the limit", MaxUsers)
		}
		return slices.Insert(all, at, stored{user, hex.EncodeToString(hash[:])}), nil
	})
	if err != nil {
		return api.User{}, err
	}
	user.Token = token
	return user, nil
}

// Remove removes a user. Errors for people are *api.Error.
func (u *Users) Remove(name string) error {
	return u.change(func(all []stored) ([]stored, error) {
		at := slices.IndexFunc(all, func(s stored) bool { return s.Name == tidy(name) })
		if at < 0 {
			return nil, api.Errorf(http.StatusNotFound, "there is no user %.40q; duet users lists them", name)
		}
		return slices.Delete(all, at, at+1), nil
	})
}

// AwaitRemoval returns true once that user is no longer there, and false if ctx ends first.
func (u *Users) AwaitRemoval(ctx context.Context, user api.User) bool {
	for {
		u.mu.Lock()
		if u.changed == nil {
			u.changed = make(chan struct{})
		}
		all, changed := u.all, u.changed
		u.mu.Unlock()
		if !slices.ContainsFunc(all, func(s stored) bool { return s.Name == user.Name && s.Added.Equal(user.Added) }) {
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
func (u *Users) change(do func(all []stored) ([]stored, error)) error {
	if u == nil {
		return errors.New("this host keeps no users")
	}
	u.changing.Lock()
	defer u.changing.Unlock()
	all, err := do(slices.Clone(u.now()))
	if err != nil {
		return err
	}
	file, err := json.MarshalIndent(usersFile{all}, "", "  ")
	if err == nil {
		err = u.save(file)
	}
	if err != nil {
		return fmt.Errorf("nothing is changed, because the users can't be saved: %w", err)
	}
	u.mu.Lock()
	defer u.mu.Unlock()
	u.all = all
	if u.changed != nil {
		close(u.changed)
		u.changed = nil
	}
	return nil
}
