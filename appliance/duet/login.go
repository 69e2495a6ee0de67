package main

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"net/http"
	"os"
	"os/user"
	"regexp"
	"slices"
	"strings"
	"unicode"

	"github.com/duet-ft/duet/hvd/api"
)

// logIn saves a token that works on both hosts of a pair, with their keys and addresses.
func logIn(ctx context.Context, e env) error {
	address := strings.TrimSpace(e.args[0])
	if address == "" {
		return e.misuse("ADDRESS is empty")
	}
	partner := strings.TrimSpace(e.text("partner"))
	if e.flags.Changed("partner") && (partner == "" || partner == address) {
		return e.misuse("--partner needs the address of the other host")
	}
	l, err := e.trustHost(ctx, address)
	if err != nil {
		return cured(ctx, e, command{}, err)
	}
	t := l.target(e, l.Token)
	defer t.close()
	m := t.hosts[slices.IndexFunc(t.hosts, func(m *member) bool { return m.Last == address })]
	m.PartnerAt = cmp.Or(partner, m.PartnerAt)
	m.placePartner(t.other(m))
	s := &loggingIn{env: e, login: l, host: m}
	s.target = t
	if name := strings.TrimSpace(e.text("user")); name != "" {
		if err := s.authenticateAs(ctx, name); err != nil {
			return err
		}
	} else if s.secret = e.forAddress("token", address); s.secret != "" || s.status(ctx, m, l.Token) == nil {
		inherited := s.secret != "" && !e.flags.Changed("token")
		if err := s.authenticate(ctx); inherited && refusedWith(err, http.StatusForbidden) {
			return errors.New("the host doesn't accept the token in DUET_TOKEN: unset it, and duet login asks for the password")
		} else if err != nil {
			return err
		}
	}
	for _, m := range t.hosts {
		m.token = l.Token
	}
	// Saved before the partner is tried: the host has the new user by now.
	if err := errors.Join(l.save(), writePrivate("default", []byte(l.Name+"\n"))); err != nil {
		return err
	}
	c, err := t.race(ctx, m, false)
	if err = cmp.Or(err, c.err); err != nil {
		return err
	}
	hosts := "host " + m.Name
	if c.status.Host.Peer != "" {
		if err := s.reachPartner(ctx, c.status); err != nil {
			e.note("the login doesn't reach host %s yet: %v", c.status.Host.Peer, err)
		} else {
			hosts += " and host " + c.status.Host.Peer
		}
	}
	if c.status.User != nil {
		hosts += ", as user " + c.status.User.Name
	}
	e.warnOfEnvironment()
	return e.say("logged in to %s; the login is called %s", hosts, l.Name)
}

// forAddress is a flag's value. The environment's counts only if it isn't meant for another host.
func (e env) forAddress(flag, address string) string {
	if host := os.Getenv("DUET_HOST"); host != "" && host != address {
		return e.text(flag)
	}
	return e.setting(flag)
}

// trustHost returns the saved login that has the host at an address, or a new one if the user
// trusts that host. Only this host has the address as Last.
func (e env) trustHost(ctx context.Context, address string) (*savedLogin, error) {
	name := strings.ToLower(strings.TrimSpace(e.text("name")))
	if name != "" && !loginName.MatchString(name) {
		return nil, e.misuse("--name %.70q: expected up to 64 of a-z, 0-9, '.', '-' and '_'", name)
	}
	want, err := parseFingerprint(e.forAddress("fingerprint", address))
	if err != nil {
		return nil, err
	}
	key, err := e.keyAt(ctx, address, want)
	if err != nil {
		return nil, err
	}
	names, err := loginNames()
	if err != nil {
		return nil, err
	}
	for _, known := range names {
		l, _ := loadLogin(known) // a damaged one knows no host
		if at := l.index(key); at >= 0 && (name == "" || name == known) {
			for _, m := range l.Hosts {
				m.Last = ""
				if l.Hosts[at].Address != address { // --partner was for another way to the pair
					m.PartnerAt = ""
				}
			}
			l.Hosts[at].Address, l.Hosts[at].Last = address, address
			return l, nil
		}
	}
	name = cmp.Or(name, nameOf(strings.TrimPrefix(strings.TrimPrefix(address, "https://"), "http://"), 64), "pair")
	if slices.Contains(names, name) {
		return nil, fmt.Errorf("login %s is for other hosts than this one, whose fingerprint is %s: give another --name, or duet logout %[1]s first", name, key)
	}
	if want == "" {
		if err := e.acceptKey(ctx, address, key, "--fingerprint"); err != nil {
			return nil, err
		}
	}
	return &savedLogin{Name: name, Hosts: []*member{{Fingerprint: key, Address: address, Last: address}}}, nil
}

// keyAt returns the fingerprint of the host at an address, which must be want if that is given.
func (e env) keyAt(ctx context.Context, address, want string) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, e.timeout)
	defer cancel()
	return api.Dial(api.Config{Address: address, Fingerprint: want}).HostFingerprint(ctx)
}

// acceptKey shows a fingerprint, and has the user compare it.
func (e env) acceptKey(ctx context.Context, address, key, flag string) error {
	e.note("The host at %s has the fingerprint %s", address, key)
	switch {
	case e.yes:
		return nil
	case !terminal(e.in):
		return fmt.Errorf("%w: if the host's screen shows that fingerprint, give it by %s", errUsage, flag)
	}
	return e.ask(ctx, "Does the host's screen show the same?")
}

var notInLogins = regexp.MustCompile(`[^a-z0-9.]+`)

// nameOf makes a name for a login or a user out of any text; it may be empty.
func nameOf(text string, length int) string {
	name := notInLogins.ReplaceAllString(strings.ToLower(text), "-")
	return strings.Trim(name[:min(len(name), length)], "-.")
}

// computerUser is a new user's name: who is at which computer, and a part that makes it unique.
func computerUser() string {
	who := ""
	if u, err := user.Current(); err == nil {
		who = u.Username[strings.LastIndexByte(u.Username, '\\')+1:]
	}
	computer, _ := os.Hostname() // the name does without
	computer, _, _ = strings.Cut(computer, ".")
	return nameOf(nameOf(who+"-"+computer, 27)+"-"+rand.Text()[:4], 32)
}

// loggingIn is a login under way.
type loggingIn struct {
	env
	login  *savedLogin
	host   *member
	secret string // the password or token that the user has given
	typed  bool   // it was asked for, so it is probably a password
}

func (s *loggingIn) dial(m *member, token string) *api.Client {
	return s.target.client(&member{Fingerprint: m.Fingerprint, token: token}, m.addresses()[0])
}

// status returns a host's status if it takes the token, or nil.
func (s *loggingIn) status(ctx context.Context, m *member, token string) *api.Status {
	if m == nil || token == "" || len(m.addresses()) == 0 {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, min(s.timeout, patience))
	defer cancel()
	if status, err := s.dial(m, token).Status(ctx); err == nil {
		return &status
	}
	return nil
}

// authenticate gives the login a token. A user's is kept as it is. The host's own token or password
// may be wrong on the partner, so with those a user is added, whom both hosts know.
func (s *loggingIn) authenticate(ctx context.Context) (err error) {
	l := s.login
	if s.typed = s.secret == ""; s.typed {
		if s.secret, err = s.readSecret(ctx, "The host's password, or a token: "); err != nil {
			return err
		}
	}
	s.secret = strings.TrimPrefix(s.secret, "\ufeff")
	token := strings.TrimSpace(s.secret)
	if token == "" || strings.ContainsFunc(token, unicode.IsControl) {
		return errors.New("the password or token is empty, or isn't plain text in UTF-8")
	}
	ctx, cancel := context.WithTimeout(ctx, s.timeout)
	defer cancel()
	client, status, leave, err := s.enter(ctx, s.host)
	if err != nil {
		return err
	}
	defer leave()
	switch {
	case status.User != nil:
		if l.Token != token {
			l.User, l.Token = "", token
		}
		return nil
	case l.User != "" && s.status(ctx, s.host, l.Token) != nil:
		return nil // logging in again adds no second user
	}
	u := api.User{Name: computerUser(), Role: api.RoleOperator, MadeWith: api.MadeWithHost}
	if l.User != "" && s.status(ctx, s.target.other(s.host), l.Token) != nil { // older hosts share no users
		u.Name, u.Token = l.User, l.Token
	}
	switch u, err = client.AddUser(ctx, u); {
	case refusedWith(err, http.StatusNotFound): // the first release has no users
		if s.status(ctx, s.host, token) == nil { // a password is never saved
			return err
		}
		l.User, l.Token = "", token
	case err != nil:
		return err
	default:
		l.User, l.Token = u.Name, u.Token
	}
	return nil
}

// addUser adds a user to a host, with the secret as the host's token or else as its password.
func (s *loggingIn) addUser(ctx context.Context, m *member, u api.User) (api.User, error) {
	ctx, cancel := context.WithTimeout(ctx, s.timeout)
	defer cancel()
	client, _, leave, err := s.enter(ctx, m)
	if err != nil {
		return api.User{}, err
	}
	defer leave()
	return client.AddUser(ctx, u)
}

// enter returns a client that the secret lets in. It tries the likelier kind of secret first,
// because the audit log records each miss as denied.
func (s *loggingIn) enter(ctx context.Context, m *member) (_ *api.Client, _ api.Status, leave func(), err error) {
	token := strings.TrimSpace(s.secret)
	for _, asPassword := range []bool{s.typed, !s.typed} {
		if !asPassword {
			if status := s.status(ctx, m, token); status != nil {
				return s.dial(m, token), *status, func() {}, nil
			}
			continue
		}
		var session *api.Client
		session, err = s.dial(m, "").OpenSession(ctx, token)
		if refusedWith(err, http.StatusForbidden) && token != s.secret { // the spaces may be meant
			session, err = s.dial(m, "").OpenSession(ctx, s.secret)
		}
		if err == nil {
			status, err := session.Status(ctx)
			return session, status, func() { _ = session.CloseSession(ctx) }, err // else it expires
		}
	}
	return nil, api.Status{}, nil, err
}

func refusedWith(err error, status int) bool {
	refused := (*api.Error)(nil)
	return errors.As(err, &refused) && refused.Status == status
}

// reachPartner sees to it that the token works on the partner. Hosts of older releases neither tell
// their partner's key nor share users.
func (s *loggingIn) reachPartner(ctx context.Context, status api.Status) error {
	t := s.target
	if t.other(s.host) == nil && status.Partner != nil && len(status.Partner.Addresses) > 0 {
		address := cmp.Or(s.host.PartnerAt, status.Partner.Addresses[0])
		want, err := parseFingerprint(s.forAddress("peer-fingerprint", s.host.Address))
		if err != nil {
			return err
		}
		status.Host.PeerFingerprint, err = s.keyAt(ctx, address, want)
		if err == nil && want == "" {
			err = s.acceptKey(ctx, address, status.Host.PeerFingerprint, "--peer-fingerprint")
		}
		if err != nil {
			return err
		}
		t.learn(s.host, status)
	}
	partner := t.other(s.host)
	if partner == nil || len(partner.addresses()) == 0 {
		return errors.New("it hasn't told its address")
	}
	if status.Host.Session != "ok" {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, silentAfter)
		defer cancel()
	}
	c, err := t.race(ctx, partner, false)
	if err != nil || !refusedWith(c.err, http.StatusUnauthorized) {
		return cmp.Or(err, c.err)
	}
	partner.Last = c.address
	if s.login.User != "" && s.secret != "" {
		if _, err := s.addUser(ctx, partner, api.User{Name: s.login.User, Role: api.RoleOperator, Token: s.login.Token}); err == nil {
			return nil
		}
	}
	return fmt.Errorf("it doesn't know the token; log in there, too: duet login %s", c.address)
}

// logOut forgets a login, also if its user can't be removed.
func logOut(ctx context.Context, e env) error {
	name, err := chooseName(cmp.Or(e.arg(0), e.setting("login")))
	if err != nil {
		return err
	}
	if l, err := loadLogin(name); err == nil && l.User != "" {
		e.target = l.target(e, l.Token)
		defer e.target.close()
		ctx, cancel := context.WithTimeout(ctx, e.timeout)
		defer cancel()
		c, err := e.target.race(ctx, l.Hosts[0], true)
		if err == nil && c.status.User != nil && c.status.User.Role == api.RoleViewer {
			_, err = c.client.EndLogin(ctx, l.User)
		} else if err == nil {
			e.use(c)
			_, err = deleteUser(ctx, e, l.User)
		}
		if err != nil && !refusedWith(err, http.StatusUnauthorized) {
			e.note("the pair may still have user %s, whom duet user remove removes: %v", l.User, err)
		}
	}
	path, err := loginPath(name + ".json")
	if err == nil {
		err = os.Remove(path)
	}
	if err != nil {
		return err
	}
	return e.say("logged out of %s", name)
}
