package login

import (
	"context"
	"crypto/rand"
	"crypto/sha256"
	"fmt"
	"net/http"
	"net/netip"
	"regexp"
	"slices"
	"strings"
	"time"
	"unicode/utf8"

	"golang.org/x/crypto/bcrypt"

	"github.com/duet-ft/duet/hvd/api"
)

// maxLogins is how many saved logins a user may have, so that a viewer can't use up MaxUsers.
const maxLogins = 10

var totpSecret = regexp.MustCompile(`^[A-Z2-7]{32}$`)

// Request says when and from where a user asks, and in which session, if any.
type Request struct {
	Now     time.Time
	From    netip.Addr
	Session string
	// Browser means that a person has typed the request, who can be asked for a better password.
	Browser bool
}

func sessionHash(name string) string { return fmt.Sprintf("%x", sha256.Sum256([]byte(name))) }

// describe adds what the entry's account tells. A saved login shows its user's credentials.
func (u *Users) describe(e entry) api.User {
	user, all := e.user(), u.accountsNow()
	a := all[e.key()]
	if a.MadeWith != "" {
		user.MadeWith, _, _ = strings.Cut(a.MadeWith, "/")
		a = all[a.MadeWith]
	}
	user.HasPassword, user.HasTOTP = a.Password.Value != "", a.TOTP.Value != ""
	return user
}

// EnterAs is Enter for a user with a password of its own. Errors are also *api.Error.
func (d *Door) EnterAs(ctx context.Context, r Request, name, password, code string) (string, error) {
	u := d.Users
	// Browsers have saved the host's password under the name duet.
	if name = tidy(name); name == "" || u == nil || name == "duet" && !u.now().knows(name) {
		return d.Enter(r.Now, r.From, password)
	}
	if p := u.Partner(); p != nil {
		p.Await()
	}
	s := session{used: r.Now}
	for _, e := range u.now().tokens() {
		if a := u.accountsNow()[e.key()]; e.Name == name && a.Password.Value != "" {
			s.person, s.account = e, a
		}
	}
	err := u.hasher.run(r.Now, r.From, func() error {
		if !s.account.hasPassword(password) {
			return errWrongName
		}
		return nil
	})
	if err == nil && u.lacksCode(s) {
		err = ErrTOTPRequired
	}
	if err == nil {
		err = u.useCode(r.Now, s.person.key(), code)
	}
	if err != nil {
		return "", err
	}
	if s.account.TOTP.Value != "" {
		_ = u.Sync(ctx) // so that the partner refuses this code; a dead one stops no login
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.open(s), nil
}

// personOf returns the user of a session from EnterAs, unless it is gone or somebody else has
// changed its credentials.
func (u *Users) personOf(s session, name string) (api.User, bool) {
	e, found := u.now().byKey()[s.person.key()]
	a := u.accountsNow()[s.person.key()]
	holds := func(was, is credential) bool { return was == is || is.Session == sessionHash(name) }
	return u.describe(e), found && holds(s.account.Password, a.Password) && holds(s.account.TOTP, a.TOTP)
}

// person returns the only user of that name, who can have a password.
func (u *Users) person(name string) (entry, error) {
	named := slices.DeleteFunc(u.now().tokens(), func(e entry) bool { return e.Name != tidy(name) })
	switch {
	case len(named) == 0:
		return entry{}, api.Errorf(http.StatusNotFound, "there is no user %.40q; duet user list shows them", name)
	case len(named) > 1:
		return entry{}, api.Refusef(http.StatusConflict, api.ReasonExists, "each host has added a user %s: remove it, and add it again", named[0].Name)
	case u.describe(named[0]).MadeWith != "":
		return entry{}, api.Errorf(http.StatusBadRequest, "%s is a saved login, which has no password", named[0].Name)
	}
	return named[0], nil
}

func checkChange(now time.Time, a account, c api.AccountChange) error {
	line := ""
	switch password := strings.TrimSpace(c.NewPassword); {
	case c.NewPassword == "" && c.NewTOTP == "" && !c.RemoveTOTP:
		line = "nothing to change: give a new password, or add or remove the second factor"
	case c.NewPassword != "" && (utf8.RuneCountInString(password) < minPassword || len(password) > maxPassword):
		line = fmt.Sprintf("a password has at least %d characters and at most %d bytes", minPassword, maxPassword)
	case c.NewTOTP == "":
		return nil
	case c.RemoveTOTP || !totpSecret.MatchString(c.NewTOTP):
		line = "new_totp: expected 32 characters of base32, and no remove_totp"
	case a.Password.Value == "" && password == "":
		line = "a second factor needs a password: set that first"
	case stepOf(now, c.NewTOTP, c.NewCode) == 0:
		line = "the code doesn't fit the new key: check the key in the app, and the host's clock"
	default:
		return nil
	}
	return api.Errorf(http.StatusBadRequest, "%s", line)
}

// ChangeAccount changes a user's password or second factor. That takes the current ones, unless it
// is an operator's reset. Errors for people are *api.Error.
func (u *Users) ChangeAccount(r Request, name string, c api.AccountChange, reset bool) error {
	e, err := u.person(name)
	if err != nil {
		return err
	}
	was := u.accountsNow()[e.key()]
	if err := checkChange(r.Now, was, c); err != nil {
		return err
	}
	if _, err := r.Judge(c.NewPassword, e.Name); err != nil {
		return err
	}
	var hash []byte
	err = u.hasher.run(r.Now, r.From, func() (err error) {
		if !reset && was.Password.Value != "" && !was.hasPassword(c.Password) {
			return api.Errorf(http.StatusForbidden, "the current password is wrong")
		}
		if c.NewPassword != "" {
			hash, err = bcrypt.GenerateFromPassword([]byte(strings.TrimSpace(c.NewPassword)), hashCost)
		}
		return err
	})
	if err == nil && !reset {
		err = u.useCode(r.Now, e.key(), c.Code)
	}
	if err == ErrCodeNeeded { // to a client that is logged in, 401 would mean that it no longer is
		return api.Errorf(http.StatusForbidden, "%v", err)
	} else if err != nil {
		return err
	}
	return u.changeAccounts(true, func(all accounts) error {
		a := all[e.key()]
		if !reset && (a.Password != was.Password || a.TOTP != was.TOTP) {
			return api.Refusef(http.StatusConflict, api.ReasonChangedMeanwhile, "somebody else has just changed this account")
		}
		if hash != nil {
			a.Password = credential{string(hash), a.Password.Version + 1, sessionHash(r.Session)}
		}
		if c.NewTOTP != "" || c.RemoveTOTP {
			a.TOTP = credential{c.NewTOTP, a.TOTP.Version + 1, sessionHash(r.Session)}
			a.Step = stepOf(r.Now, c.NewTOTP, c.NewCode)
		}
		all[e.key()] = a
		return nil
	})
}

// Logins returns the names of the saved logins that were made with a user's password.
func (u *Users) Logins(name string) (logins []string) {
	for _, user := range u.List() {
		if user.MadeWith != "" && user.MadeWith == tidy(name) {
			logins = append(logins, user.Name)
		}
	}
	return logins
}

// AddLogin adds a user with the role of the one who has opened the session by EnterAs.
func (d *Door) AddLogin(r Request, computer string) (api.User, error) {
	d.adding.Lock()
	defer d.adding.Unlock()
	user, _ := d.Inside(r.Now, r.Session)
	d.mu.Lock()
	person := d.all[sha256.Sum256([]byte(r.Session))].person
	d.mu.Unlock()
	if person.Name == "" {
		return api.User{}, api.Errorf(http.StatusBadRequest, "a login is made with a name and a password: duet login --user NAME")
	}
	if len(d.Users.Logins(user.Name)) >= maxLogins {
		return api.User{}, api.Errorf(http.StatusBadRequest, "user %s has %d logins, which is the limit: end one by duet logout or duet user remove", user.Name, maxLogins)
	}
	name := fmt.Sprintf("%.27s-%.4s", user.Name+"-"+computer, rand.Text())
	return d.Users.add(r.Now, api.User{Name: name, Role: user.Role}, person.key())
}
