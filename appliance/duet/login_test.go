package main

import (
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/duet-ft/duet/hvd/api"
	"golang.org/x/sys/unix"
)

// TestLogin logs in with each kind of secret, uses the partner, and logs out.
func TestLogin(t *testing.T) {
	const annas = "annas-token-of-twenty-letters"
	for in, added := range map[string]int{"password of a\n": 1, "\ufeff password of a \r\n": 1, "token-a": 1, annas + "\n": 0} {
		p := newPair(t)
		must(p.a.users.Add(time.Now(), api.User{Name: "anna", Role: api.RoleOperator, Token: annas}))
		before := len(p.a.users.List())
		for range 2 { // the second time adds no user
			out, err := duet(t, in, "login", "https://"+p.a.front.address+"/", "--fingerprint", strings.ToUpper(p.a.fingerprint))
			if err != nil || !strings.Contains(out, "host a and host b") || len(p.a.users.List()) != before+added {
				t.Fatalf("%q: %v, %q, users %v", in, err, out, p.a.users.List())
			}
		}
		filepath.WalkDir(filepath.Join(os.Getenv("XDG_CONFIG_HOME"), "duet"), func(path string, d fs.DirEntry, _ error) error {
			text, _ := os.ReadFile(path)
			if mode := must(d.Info()).Mode(); mode&0o077 != 0 || strings.Contains(string(text), "password of") || strings.Contains(string(text), "token-a") {
				t.Errorf("%s has mode %v, and %s", path, mode, text)
			}
			return nil
		})
		p.a.front.set(hangsUp)
		p.expect(t, "vm start db", true, "b: POST db/start")
		p.expect(t, "logout", true)
		if err := p.expect(t, "status", false); !errors.Is(err, errNoLogin) || len(p.a.users.List()) != before {
			t.Errorf("after the logout: %v, users %v", err, p.a.users.List())
		}
	}
}

func TestLoginThroughForwardedPorts(t *testing.T) {
	for _, when := range []string{"paired", "older hosts", "paired later"} {
		p := newPair(t)
		advertised := newFront(t, p.b.address)
		p.change(func() {
			p.told["a"], p.told["b"] = advertised.address, advertised.address
			p.older, p.apart = when == "older hosts", when == "paired later"
		})
		p.logIn(t, "--yes", "--partner", p.b.front.address)
		p.change(func() { p.apart = false })
		p.logIn(t) // keeps the partner's address
		p.expect(t, "host undrain b", true, "b: drain false")
		p.expect(t, "host undrain a", true, "a: drain false")
		p.a.front.set(hangsUp)
		p.expect(t, "vm start db", true, "b: POST db/start")
		if advertised.dialled.Load() {
			t.Errorf("%s: an advertised address was dialled", when)
		}
		_, err := duet(t, "", "login", newFront(t, p.a.address).address)
		if err != nil || !advertised.dialled.Load() {
			t.Errorf("%s: a login at another address doesn't discover the partner: %v", when, err)
		}
	}
}

func TestLoginRefused(t *testing.T) {
	p := newPair(t)
	at, right := "login "+p.a.front.address, " --fingerprint "+p.a.fingerprint
	for _, c := range []struct{ in, line, want string }{
		{"password of a", at, "give it by --fingerprint"},
		{"password of a", at + " --fingerprint " + p.b.fingerprint, "this is another host"},
		{"password of b", at + right, "wrong password"},
		{"", at + right, "is empty"},
		{"\xff\xfet\x00", at + right, "isn't plain text"},
		{"password of a", at + right + " --partner " + p.a.front.address, "the other host"},
		{"password of a", at + right + " --name ../x", "--name"},
		{"password of a", "login --yes " + refusing(t), "is that the address on the host's screen?"},
	} {
		_, err := duet(t, c.in, strings.Fields(c.line)...)
		if names, _ := loginNames(); !strings.Contains(oneLine(err), c.want) || len(names) > 0 || len(p.a.users.List()) > 1 {
			t.Errorf("%s: %v, want %s; logins %q", c.line, err, c.want, names)
		}
	}
}

func TestLoginAtTerminal(t *testing.T) {
	for answer, accepted := range map[string]bool{"n\n": false, "y\n": true} {
		p := newPair(t)
		keyboard, terminal := openTerminal(t)
		shown, done := &text{}, make(chan error, 1)
		go io.Copy(shown, keyboard)
		go func() { done <- run(t.Context(), []string{"login", p.a.front.address}, terminal, terminal, terminal) }()
		shown.await(t, "[y/N]")
		io.WriteString(keyboard, answer)
		echoes := func() bool { return must(unix.IoctlGetTermios(int(terminal.Fd()), unix.TCGETS)).Lflag&unix.ECHO != 0 }
		if accepted {
			for echoes() && len(done) == 0 {
				time.Sleep(time.Millisecond)
			}
			io.WriteString(keyboard, p.a.password+"\n")
			shown.await(t, "logged in to host a and host b")
		}
		err, all := wait(t, done), shown.String()
		if (err == nil) != accepted || !echoes() || !strings.Contains(all, p.a.fingerprint) || strings.Contains(all, p.a.password) || strings.Count(all, "[y/N]") != 1 {
			t.Errorf("%v, echo %t: %s", err, echoes(), all)
		}
	}
}

// TestLoginOlderHosts has hosts that share no users, and don't tell their partner's fingerprint.
func TestLoginOlderHosts(t *testing.T) {
	p := newPair(t, func(h *host) { h.users = someUsers(t) })
	p.change(func() { p.older = true })
	p.logIn(t, "--peer-fingerprint", p.b.fingerprint)
	p.expect(t, "host undrain b", false)
	if out, err := duet(t, p.b.password, "login", p.b.front.address); err != nil || !strings.Contains(out, "host b and host a") {
		t.Fatalf("%v, %q", err, out)
	}
	p.expect(t, "host undrain b", true, "b: drain false")
	p.expect(t, "host undrain a", true, "a: drain false")
	for _, c := range []struct {
		line  string
		users int
	}{{"user add anna viewer", 3}, {"user remove anna", 2}, {"logout", 1}} {
		if p.expect(t, c.line, true); len(p.a.users.List()) != c.users || len(p.b.users.List()) != c.users {
			t.Errorf("after %s: %v and %v", c.line, p.a.users.List(), p.b.users.List())
		}
	}
	// With one token for both, one login is enough.
	p = newPair(t, func(h *host) { h.users, h.token = someUsers(t), "shared" })
	p.change(func() { p.older = true })
	p.logIn(t, "--yes", "--token", "shared")
	p.expect(t, "host undrain b", true, "b: drain false")
}

// TestLoginLearns follows a pair that forms after the login, changes its addresses, and parts.
func TestLoginLearns(t *testing.T) {
	p := newPair(t)
	p.change(func() { p.apart = true })
	p.logIn(t)
	p.expect(t, "host undrain", true, "a: drain false")
	p.change(func() { p.apart = false })
	p.expect(t, "status", true)
	p.a.front.set(hangsUp)
	p.expect(t, "vm start db", true, "b: POST db/start")

	moved := newFront(t, p.a.address)
	p.change(func() { p.a.front, p.told["a"] = moved, moved.address })
	p.expect(t, "host undrain a", true, "a: drain false")
	p.b.front.set(hangsUp)
	p.expect(t, "vm start db", true, "a: POST db/start")
	p.b.front.set(passes)

	p.change(func() {
		p.a.front, p.b.front = p.b.front, p.a.front
		p.told["a"], p.told["b"] = p.told["b"], p.told["a"]
		p.a.front.to.Store(&p.a.address)
		p.b.front.to.Store(&p.b.address)
	})
	p.expect(t, "host undrain b", true, "b: drain false")
	p.expect(t, "host undrain a", true, "a: drain false")

	p.change(func() { p.apart = true })
	p.expect(t, "host undrain b", true, "b: drain false")
	p.expect(t, "host undrain", true, "a: drain false")
	p.a.front.set(hangsUp)
	p.expect(t, "vm start db", false)
}

func TestLoginLearnsByPairing(t *testing.T) {
	p := newPair(t)
	p.change(func() { p.apart = true })
	p.logIn(t)
	describe := p.a.describe
	p.a.mu.Lock()
	p.a.describe = func(s *api.Status) {
		p.change(func() { p.apart = p.apart && len(p.a.asked) == 0 })
		describe(s)
	}
	p.a.mu.Unlock()
	p.expect(t, "host pair 4711-0815", true, "a: pair 4711-0815")
	p.a.front.set(hangsUp)
	p.expect(t, "vm start db", true, "b: POST db/start")
}

func TestSeveralLogins(t *testing.T) {
	clinic := newPair(t)
	lab := anotherPair(t)
	clinic.logIn(t, "--name", "Clinic")
	lab.logIn(t, "--name", "lab")
	const undrain, done = " host undrain b", "b: drain false"
	lab.expect(t, undrain, true, done)
	clinic.expect(t, "--login clinic"+undrain, true, done)
	clinic.expect(t, "pair use clinic", true)
	clinic.expect(t, undrain, true, done)
	clinic.expect(t, "--login nope"+undrain, false)
	clinic.expect(t, "login --yes --name clinic --token token-a "+lab.a.front.address, false)
	for _, line := range []string{"pair list", "pair list --json"} {
		out, err := duet(t, "", strings.Fields(line)...)
		if err != nil || !strings.Contains(out, "clinic") || !strings.Contains(out, lab.b.front.address) || strings.Contains(out, must(loadLogin("lab")).Token) {
			t.Errorf("%v: %s", err, out)
		}
	}
	t.Setenv("DUET_LOGIN", "lab")
	lab.expect(t, undrain, true, done)
	clinic.export(t)
	clinic.expect(t, undrain, true, done)
	lab.expect(t, "--login lab"+undrain, true, done)

	if err := lab.a.users.Remove(must(loadLogin("lab")).User); err != nil {
		t.Fatal(err)
	}
	if err := lab.expect(t, "--login lab status", false); !strings.Contains(oneLine(err), "log in again") {
		t.Errorf("a removed user: %v", err)
	}
	lab.logIn(t)
	lab.expect(t, "--login lab"+undrain, true, done)

	if err := os.WriteFile(must(loginPath("lab.json")), []byte(`{"hosts": [{"name": "a"}]}`), 0o600); err != nil {
		t.Fatal(err)
	}
	if err := lab.expect(t, "--login lab status", false); !strings.Contains(oneLine(err), "lab.json is damaged") {
		t.Errorf("a damaged file: %v", err)
	}
	lab.expect(t, "logout lab", true)
}

func FuzzLogin(f *testing.F) {
	f.Add([]byte(`{"hosts": [null]}`))
	f.Add([]byte(`{"token": "t", "hosts": [{"name": "a", "fingerprint": "` + strings.Repeat("ab", 32) + `", "told": [""]}]}`))
	f.Fuzz(func(t *testing.T, text []byte) {
		l, err := parseLogin(text)
		if err != nil {
			return
		}
		for _, m := range l.target(env{}, l.Token).hosts {
			if len(m.Fingerprint) != 64 || l.index(m.Fingerprint) < 0 {
				t.Errorf("%+v", m)
			}
		}
	})
}
