package server

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/daemon/login"
)

const viewerToken, operatorToken = "the-token-of-a-viewer", "the-token-of-an-operator"

// unpaired is a host that shows a pairing code.
type unpaired struct{ *fake }

func (unpaired) Host(context.Context) api.Host { return api.Host{Name: "a", Code: "4711-0815"} }

func (u unpaired) Status(ctx context.Context) api.Status { return api.Status{Host: u.Host(ctx)} }

// twoUsers are the viewer vera and the operator otto.
func twoUsers(t *testing.T) *login.Users {
	t.Helper()
	users, _ := login.NewUsers(nil, func([]byte) error { return nil })
	for _, u := range []api.User{{Name: "vera", Role: api.RoleViewer, Token: viewerToken}, {Name: "otto", Role: api.RoleOperator, Token: operatorToken}} {
		if _, err := users.Add(time.Now(), u); err != nil {
			t.Fatal(err)
		}
	}
	return users
}

// withUsers is a visitor of a host with twoUsers, and the events of that host.
func withUsers(t *testing.T, f *fake) (*visitor, *[]api.Event) {
	t.Helper()
	users, events := twoUsers(t), new([]api.Event)
	return &visitor{t: t, h: Handler(Config{
		Backend: unpaired{f}, Token: token, Password: func() string { return "abcd" }, Users: users, Services: t.TempDir(), Log: func(string) {},
		Asked: func(e api.Event) { *events = append(*events, e) },
	})}, events
}

// manualRoutes are all routes of a host, about VM db. A test of appliance/duet sees to it that the manual lacks none.
func manualRoutes(t *testing.T) (routes [][2]string) {
	t.Helper()
	manual, err := os.ReadFile("../../../appliance/manual/api.md")
	if err != nil {
		t.Fatal(err)
	}
	names := strings.NewReplacer("{part}", "link", "{name}", "db", "{disk}", "root", "{port}", "7", "{action}", "stop")
	for _, m := range regexp.MustCompile("`([A-Z]+) (/[^`?]*)`").FindAllStringSubmatch(string(manual), -1) {
		if m[2] != "/v1/session" {
			routes = append(routes, [2]string{m[1], names.Replace(m[2])})
		}
	}
	if len(routes) < 50 {
		t.Fatalf("only %d routes were found", len(routes))
	}
	return routes
}

// TestViewer asks for every route as a viewer, by its token and at the page.
func TestViewer(t *testing.T) {
	inside := regexp.MustCompile(`/(console|screen|recording|vsock|content|sums|definition|backup|import|users|settings|audit)\b`)
	for _, how := range [][]string{{"Authorization", "Bearer " + viewerToken}, {pageHeader, "1"}} {
		f := &fake{}
		v, events := withUsers(t, f)
		if how[0] == pageHeader {
			v.do("POST", "/v1/session", `{"password": "`+viewerToken+`"}`, how...)
		}
		for _, r := range manualRoutes(t) {
			f.asked = nil
			status, answer := v.do(r[0], r[1], "{}", how...)
			refused := r[0] != "GET" || inside.MatchString(r[1])
			if refused != (status == http.StatusForbidden) || status == http.StatusUnauthorized || refused && len(f.asked) > 0 {
				t.Errorf("%s by %s: status %d, and the host was asked %q", r, how[0], status, f.asked)
			}
			if strings.Contains(answer, "4711") {
				t.Errorf("%s tells the pairing code", r)
			}
		}
		for _, path := range []string{"/v1/clock/../backup", "/v1/logs/%2e%2e/backup", "/v1//backup", "/v1/logs/check/", "/v1/vms/db/./console"} {
			if status, _ := v.do("GET", path, "", how...); status != http.StatusForbidden {
				t.Errorf("%s: status %d", path, status)
			}
		}
		if len(*events) > 0 {
			t.Errorf("a viewer has made events: %+v", *events)
		}
	}
}

// TestOtherSiteReads: a link on another site starts no recording and no backup, should a browser send the cookie with it.
func TestOtherSiteReads(t *testing.T) {
	v, _ := withUsers(t, &fake{})
	v.do("POST", "/v1/session", `{"password": "abcd"}`, pageHeader, "1")
	for _, path := range []string{"/v1/backup", "/v1/vms/db/recording", "/v1/vms/db/disks/root/content"} {
		if status, _ := v.do("GET", path, "", "Upgrade", "websocket"); status != http.StatusUnauthorized {
			t.Errorf("%s: status %d", path, status)
		}
	}
}

func TestWhoAsked(t *testing.T) {
	v, events := withUsers(t, &fake{})
	otto := []string{"Authorization", "Bearer " + operatorToken}
	if _, answer := v.do("GET", "/v1/status", "", otto...); !strings.Contains(answer, `"name":"otto","role":"operator"`) || !strings.Contains(answer, "4711") {
		t.Errorf("an operator's status: %s", answer)
	}
	v.do("POST", "/v1/vms/db/stop", "", otto...)
	v.do("POST", "/v1/vms/db/start", "", "Authorization", "Bearer "+token)
	v.do("POST", "/v1/vms/db/start", "", "Authorization", "Bearer wrong")
	v.do("POST", "/v1/session", `{"password": "abcd"}`, pageHeader, "1")
	v.do("DELETE", "/v1/users/vera", "", pageHeader, "1")
	v.do("POST", "/v1/users", `{"name": "anna", "role": "viewer"}`, pageHeader, "1")
	v.do("POST", "/v1/users", `{"name": "bert", "role": "viewer"}`, pageHeader, "1")
	var got []string
	for _, e := range *events {
		got = append(got, strings.Join([]string{e.VM, e.User, e.Address, e.What}, "|"))
	}
	want := []string{
		"db|otto|192.0.2.1|asked by user otto from 192.0.2.1: stop db",
		"db||192.0.2.1|asked by somebody with the host's token from 192.0.2.1: start db",
		"||192.0.2.1|asked by somebody with the host's password from 192.0.2.1: remove user vera",
		"||192.0.2.1|asked by somebody with the host's password from 192.0.2.1: add a user",
		"|||user anna was added, as viewer",
		"||192.0.2.1|asked by somebody with the host's password from 192.0.2.1: add a user",
		"|||user bert was added, as viewer",
	}
	if !slices.Equal(got, want) {
		t.Errorf("events:\n%s", strings.Join(got, "\n"))
	}
}

func TestRemovalEndsConsole(t *testing.T) {
	here, guest := pipe(t)
	users := twoUsers(t)
	addr, _ := serveConfig(t, Config{Token: token, Users: users, Backend: &fake{guest: func() (net.Conn, error) { return here, nil }}})
	console, err := api.Dial(api.Config{Address: addr, Token: operatorToken}).OpenConsole(deadline(t), "db")
	if err != nil {
		t.Fatal(err)
	}
	defer console.Close()
	end, _ := deadline(t).Deadline()
	if err := errors.Join(guest.SetDeadline(end), users.Remove("vera")); err != nil {
		t.Fatal(err)
	}
	fmt.Fprint(console, "ls")
	if _, err := io.ReadFull(guest, make([]byte, 2)); err != nil {
		t.Errorf("after the removal of another user: %v", err)
	}
	if err := users.Remove("otto"); err != nil {
		t.Fatal(err)
	}
	if _, err := io.ReadAll(guest); errors.Is(err, os.ErrDeadlineExceeded) {
		t.Error("the console of a removed user stays open")
	}
}

// TestDeeds wants words for each route that takes an operator.
func TestDeeds(t *testing.T) {
	for _, route := range manualRoutes(t) {
		r := httptest.NewRequest(route[0], route[1], nil)
		if _, deed := describe(r); !viewable(r) && strings.ContainsAny(deed, "/{") {
			t.Errorf("%s is told as %q", route, deed)
		}
	}
}

// TestAskedAgain has a script ask each second for two hours.
func TestAskedAgain(t *testing.T) {
	for _, c := range []struct {
		requests []string
		events   int
	}{
		{[]string{"GET /v1/vms/db/vsock/7", "GET /v1/vms/web/console"}, 4},
		{[]string{"POST /v1/vms/db/start"}, 120},
		{[]string{"POST /v1/vms/db/start", "POST /v1/vms/db/stop"}, 7200}, // each of them changes something
	} {
		n := 0
		a := audit{tell: func(api.Event) { n++ }}
		for i := range 7200 {
			method, path, _ := strings.Cut(c.requests[i%len(c.requests)], " ")
			a.note(time.Unix(int64(i), 0), asker{from: netip.IPv6Loopback()}, httptest.NewRequest(method, path, nil))
		}
		if n != c.events {
			t.Errorf("%q: %d events, want %d", c.requests, n, c.events)
		}
	}
}
