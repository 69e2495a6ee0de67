package main

import (
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/pquerna/otp/totp"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/daemon/login"
	"github.com/duet-ft/duet/hvd/daemon/login/weak"
	"github.com/duet-ft/duet/hvd/daemon/ops"
	"github.com/duet-ft/duet/hvd/daemon/ops/opstest"
	"github.com/duet-ft/duet/hvd/daemon/server"
	"github.com/duet-ft/duet/hvd/hostkey"
)

// TestOwnPassword follows users.md: a viewer gets a password and a second factor, and loses both.
func TestOwnPassword(t *testing.T) {
	p := newPair(t)
	do := func(in, line, refusal string) {
		t.Helper()
		if _, err := duet(t, in, strings.Fields(line)...); (err == nil) != (refusal == "") || err != nil && !strings.Contains(err.Error(), refusal) {
			t.Fatalf("%s: %v, want %q", line, err, refusal)
		}
	}
	logIn := "login --yes --user monitor " + p.a.front.address + " --name "
	p.logIn(t, "--name", "admin")
	do("short", "user password monitor", "at least 8")
	do("the first one\r\n", "user password monitor", "")
	do("the first one", logIn+"desk", "")
	do("", "vm start db", "is a viewer")
	do("another one", "user password monitor", "is a viewer")

	in, keyboard := io.Pipe()
	shown, done := &text{}, make(chan error, 1)
	go func() { done <- run(t.Context(), []string{"user", "totp", "on"}, in, shown, shown) }()
	io.WriteString(keyboard, "the first one\n")
	shown.await(t, "Enter this key")
	key := regexp.MustCompile(`[A-Z2-7]{32}`).FindString(shown.String())
	io.WriteString(keyboard, must(totp.GenerateCode(key, time.Now()))+"\n")
	if err := wait(t, done); err != nil {
		t.Fatal(err)
	}
	do("the first one\n"+must(totp.GenerateCode(key, time.Now().Add(30*time.Second))), logIn+"laptop", "")
	if do("", "logout laptop", ""); len(p.a.users.Logins("monitor")) != 1 {
		t.Errorf("after the logout: %v", p.a.users.List())
	}

	do("", "--login admin user totp off monitor", "")
	do("", "--login desk vm list", "")
	do("the second one", "--login admin user password monitor --end-logins", "")
	do("", "--login desk vm list", "token")
	do("the first one", logIn+"desk", "wrong name or password")
	do("the second one", logIn+"desk", "")
	if logins := p.a.users.Logins(api.MadeWithHost); len(logins) != 1 {
		t.Errorf("logins by the host's password: %v", logins)
	}
}

// TestNewHostPasswordNamesLogins also wants that a right password is never tried as a token, which
// the audit log would record as denied.
func TestNewHostPasswordNamesLogins(t *testing.T) {
	t.Setenv("XDG_CONFIG_HOME", t.TempDir())
	users, settings := someUsers(t), &configured{answer: api.Settings{Changed: []string{"password"}}}
	table := opstest.Table(&host{})
	ops.RegisterSettings(table, settings.Configure)
	h := server.Handler(server.Config{Token: "tok", Password: func() string { return "shared" }, Users: users, Operations: table})
	s := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Header.Get("Authorization") == "Bearer shared" {
			t.Errorf("%s has the password as its token", r.URL)
		}
		h.ServeHTTP(w, r)
	}))
	s.TLS = &tls.Config{Certificates: []tls.Certificate{must(hostkey.Certificate(hostkey.New()))}}
	s.StartTLS()
	defer s.Close()
	for _, name := range []string{"former", "mine"} {
		must(duet(t, "shared", "login", s.URL, "--yes", "--name", name))
	}
	for i, line := range []string{"host set password", "host set password --end-logins"} {
		shown := &text{}
		err := run(t.Context(), strings.Fields(line), strings.NewReader("another one"), shown, shown)
		if left := users.Logins(api.MadeWithHost); err != nil || len(left) != 2-i || !strings.Contains(shown.String(), must(loadLogin("former")).User) {
			t.Errorf("%s: %v, %s; left: %v", line, err, shown, left)
		}
	}
	must(duet(t, "", "vm", "list"))
}

// TestNewUserNeedsPassword wants the next step named, since a name with a token is refused.
func TestNewUserNeedsPassword(t *testing.T) {
	newPair(t).logIn(t)
	shown := &text{}
	err := run(t.Context(), strings.Fields("user add anna viewer"), strings.NewReader(""), shown, shown)
	if err != nil || !strings.Contains(shown.String(), "duet user password anna") {
		t.Errorf("%v, %s", err, shown)
	}
}

// Release 0.2.0 printed nothing on standard error here, so that cron mailed only trouble.
func TestStatusWithASavedLoginIsQuietForCron(t *testing.T) {
	t.Setenv("XDG_CONFIG_HOME", t.TempDir())
	l := must(net.Listen("tcp", "127.0.0.1:0"))
	go server.Serve(t.Context(), l, server.Config{
		Certificate: must(hostkey.Certificate(hostkey.New())), Token: "tok", Users: someUsers(t),
		Operations: opstest.Table(hostWithStatus{&host{}, withoutAlerts}), Log: func(string) {},
	})
	if _, err := duet(t, "tok", "login", "--yes", l.Addr().String()); err != nil {
		t.Fatal(err)
	}
	var notes strings.Builder
	if err := run(t.Context(), []string{"status"}, nil, io.Discard, &notes); err != nil || notes.Len() > 0 {
		t.Errorf("%v, %q", err, &notes)
	}
}

func TestCommonPasswordAtAPromptAndInAScript(t *testing.T) {
	p := newPair(t)
	p.logIn(t, "--name", "admin")
	var notes strings.Builder
	err := run(t.Context(), strings.Fields("user password monitor"), strings.NewReader("Monitor123"), io.Discard, &notes)
	if err != nil || notes.Len() > 0 {
		t.Errorf("a script: %v, %q", err, &notes)
	}
	shown := atTerminal(t, "Monitor123", "user", "password", "monitor")
	if !strings.Contains(shown, "warning: that password is common") {
		t.Errorf("from a pipe, at a terminal: %q", shown)
	}
	for line, typed := range map[string]string{"user password monitor": "Monitor123", "host set password": "password1"} {
		keyboard, program := openTerminal(t)
		io.WriteString(keyboard, typed+"\n"+typed+"\n")
		words := strings.Fields(line)
		if words[0] == "host" { // This pair has no settings to fetch.
			_, err = env{in: program, notes: io.Discard}.parseSettings(t.Context(), words[2:])
		} else {
			err = run(t.Context(), words, program, io.Discard, io.Discard)
		}
		if !errors.Is(err, weak.ErrCommon) {
			t.Errorf("%s at a terminal: %v", line, err)
		}
	}
}

// TestRequiredSecondFactor follows users.md, as far as the way back in with a token.
func TestRequiredSecondFactor(t *testing.T) {
	p := newPair(t)
	p.logIn(t, "--name", "admin")
	do := func(in, line, want string) {
		t.Helper()
		if out, err := duet(t, in, strings.Fields(line)...); !strings.Contains(fmt.Sprint(out, err), want) {
			t.Fatalf("%s: %q, %v; want %q", line, out, err, want)
		}
	}
	do("", "user require-totp on", "no operator has a second factor")
	do("", "user add olga operator", "<nil>")
	const secret = "GEZDGNBVGY3TQOJQGEZDGNBVGY3TQOJQ"
	change := api.AccountChange{NewPassword: "the first one", NewTOTP: secret, NewCode: must(totp.GenerateCode(secret, time.Now()))}
	if err := p.a.users.ChangeAccount(login.Request{Now: time.Now()}, "olga", change, true); err != nil {
		t.Fatal(err)
	}
	do("the first one", "user password monitor", "<nil>")
	do("", "user require-totp on", "requires a second factor")
	do("", "user require-totp --json", `"require_totp": true`)
	logIn := "login --yes --name desk --user monitor " + p.a.front.address
	do("the first one", logIn, "duet user totp on")
	do("", "user require-totp off", "doesn't require")
	do("the first one", logIn, "<nil>")
}
