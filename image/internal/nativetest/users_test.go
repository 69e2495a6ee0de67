package nativetest

import (
	"context"
	"crypto/tls"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/cookiejar"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/image/pairlab"
	"github.com/duet-ft/duet/image/tier"
)

func labDialer(pair *pairlab.Pair) func(ctx context.Context, _, address string) (net.Conn, error) {
	return func(ctx context.Context, _, address string) (net.Conn, error) { return pair.Lab.Net.Dial(ctx, address) }
}

// as talks to a host with a user's token.
func as(t *testing.T, pair *pairlab.Pair, host string, u api.User) *api.Client {
	c := api.Dial(api.Config{Address: pair.Host(host).IP(), Token: u.Token, DialContext: labDialer(pair)})
	t.Cleanup(c.Close)
	return c
}

// browser is an HTTP client in the lab's network that keeps cookies.
func browser(t *testing.T, pair *pairlab.Pair) *http.Client {
	jar, _ := cookiejar.New(nil)
	c := &http.Client{Jar: jar, Transport: &http.Transport{DialContext: labDialer(pair), TLSClientConfig: &tls.Config{InsecureSkipVerify: true}}}
	t.Cleanup(c.CloseIdleConnections)
	return c
}

func urlOf(pair *pairlab.Pair, host, path string) string {
	return fmt.Sprintf("https://%s:%d%s", pair.Host(host).IP(), api.Port, path)
}

// logIn opens a session of the web UI, and returns a function that tells whether it is valid.
func logIn(ctx context.Context, t *testing.T, pair *pairlab.Pair, host string, u api.User) (valid func() bool) {
	c := browser(t, pair)
	ok := func(method, path, body string) bool {
		r, err := http.NewRequestWithContext(ctx, method, urlOf(pair, host, path), strings.NewReader(body))
		check(t, err)
		r.Header.Set("Duet-Page", "1")
		answer, err := c.Do(r)
		check(t, err)
		defer answer.Body.Close()
		return answer.StatusCode == http.StatusOK
	}
	valid = func() bool { return ok("GET", "/v1/host", "") }
	if !ok("POST", "/v1/session", fmt.Sprintf(`{"password": %q}`, u.Token)) || !valid() {
		t.Fatalf("%s can't log in on host %s", u.Name, host)
	}
	return valid
}

// awaitSession waits until the daemons are in session, and each has the other's first report. Before
// that, a host refuses what needs a recent release on its partner.
func awaitSession(ctx context.Context, pair *pairlab.Pair) error {
	return pair.Wait(ctx, 50*time.Millisecond, "the hosts' session", func(ctx context.Context) (bool, string) {
		for _, name := range pairlab.Names {
			s, err := pair.API(name).Status(ctx)
			if err != nil || s.Host.Session != "ok" || s.Partner == nil {
				return false, fmt.Sprintf("host %s: session %q, report %t, %v", name, s.Host.Session, s.Partner != nil, err)
			}
		}
		return true, ""
	})
}

// TestUsersOfPair changes users on one host, and asks the other right away.
func TestUsersOfPair(t *testing.T) {
	tier.In(t, "ci")
	t.Parallel()
	ctx, pair := startPair(t, pairlab.Config{})
	check(t, awaitSession(ctx, pair))
	add := func(host, name string) api.User {
		u, err := pair.API(host).AddUser(ctx, api.User{Name: name, Role: api.RoleOperator})
		check(t, err)
		return u
	}
	want := func(host string, u api.User, admitted bool) {
		t.Helper()
		if _, err := as(t, pair, host, u).Host(ctx); admitted && err != nil || !admitted && refusalReason(err) != api.ReasonUnauthorized {
			t.Errorf("%s on host %s: %v", u.Name, host, err)
		}
	}
	anna, bert := add("a", "anna"), add("b", "bert")
	want("b", anna, true)
	want("a", bert, true)

	sessions, consoles := map[string]func() bool{}, map[string]net.Conn{}
	for _, host := range pairlab.Names {
		console, err := as(t, pair, host, anna).OpenConsole(ctx, pairlab.Guest)
		check(t, err)
		defer context.AfterFunc(ctx, func() { console.Close() })()
		sessions[host], consoles[host] = logIn(ctx, t, pair, host, anna), console
	}
	if removed, err := pair.API("a").DeleteUser(ctx, "anna"); err != nil || removed.Pending+anna.Pending != "" {
		t.Errorf("%+v, %+v, %v", anna, removed, err)
	}
	for _, host := range pairlab.Names {
		want(host, anna, false)
		if _, _ = io.Copy(io.Discard, consoles[host]); ctx.Err() != nil || sessions[host]() {
			t.Fatalf("on host %s a removed user keeps the console or the session", host)
		}
	}

	// Host b is off while bert is removed and carl is added.
	file := filepath.Join(filepath.Dir(pair.Host("b").ProgramsLog()), "perm/duet/users.json")
	backup, err := os.ReadFile(file)
	check(t, err, pair.Kill("b"))
	if removed, err := pair.API("a").DeleteUser(ctx, "bert"); err != nil || !strings.Contains(removed.Pending, "host b") {
		t.Errorf("without the partner: %+v, %v", removed, err)
	}
	carl := add("a", "carl")
	check(t, pair.Restart(ctx, "b"), awaitSession(ctx, pair))
	want("b", bert, false)
	again := add("b", "bert")
	want("b", carl, true)

	// Host b gets its backup, which has bert's old token, and then starts without its partner.
	check(t, pair.Kill("b"), os.WriteFile(file, backup, 0o600), pair.Restart(ctx, "b"), awaitSession(ctx, pair))
	want("b", bert, false)
	want("a", bert, false)
	check(t, pair.API("b").RemoveUser(ctx, "carl"))
	check(t, pair.Kill("a"), pair.Kill("b"), pair.Restart(ctx, "b"))
	want("b", again, true)
	want("b", carl, false)
}

// TestLostHostPassword follows users.md: an operator replaces the host's password, and when nobody
// can log in, the owner edits one boot disk. The partner must not undo that edit.
func TestLostHostPassword(t *testing.T) {
	tier.In(t, "ci")
	t.Parallel()
	ctx, pair := startHosts(t, pairlab.Config{})
	check(t, awaitSession(ctx, pair))
	c := newComputer(ctx, t, pair)
	try := func(status int, password string, hosts ...string) {
		t.Helper()
		for _, host := range hosts {
			check(t, os.RemoveAll(filepath.Join(c.dir, ".config"))) // a saved login needs no password
			c.duet(status, "login --yes "+pair.Host(host).IP()+" <<< "+password)
		}
	}
	anna, err := pair.API("a").AddUser(ctx, api.User{Name: "anna", Role: api.RoleOperator})
	check(t, err)
	c.duet(0, "host set password <<< set by anna", "DUET_HOST="+pair.Host("a").IP(), "DUET_TOKEN="+anna.Token)
	try(0, "set by anna", "a", "b")

	file := filepath.Join(filepath.Dir(pair.Host("b").ProgramsLog()), "perm/gokr-pw.txt")
	check(t, pair.Kill("b"), os.WriteFile(file, []byte("from the disk\n"), 0o600))
	check(t, pair.Restart(ctx, "b"), awaitSession(ctx, pair))
	try(0, "from the disk", "b")
	c.duet(0, "host set password <<< the same again")
	try(0, "the same again", "a", "b")
	try(1, "set by anna", "a")
	try(1, "from the disk", "b")
}
