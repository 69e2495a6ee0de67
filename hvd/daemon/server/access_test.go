package server

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"regexp"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/daemon/login"
	"github.com/duet-ft/duet/hvd/daemon/ops"
	"github.com/duet-ft/duet/hvd/daemon/ops/opstest"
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

// withUsers is a visitor of a host with twoUsers.
func withUsers(t *testing.T, f *fake) *visitor {
	t.Helper()
	return &visitor{t: t, h: Handler(Config{
		Operations: opstest.Table(unpaired{f}), Token: token, Password: func() string { return "abcd" }, Users: twoUsers(t), Services: t.TempDir(), Log: func(string) {},
	})}
}

// allRoutes are all routes that need a login, about VM db.
func allRoutes() (routes [][2]string) {
	names := strings.NewReplacer("{part}", "link", "{name}", "db", "{disk}", "root", "{port}", "7", "{action}", "stop", "{id}", "7", "{snapshot}", "old")
	for _, op := range ops.All {
		if op.Role != ops.Anybody {
			routes = append(routes, [2]string(strings.Fields(names.Replace(op.Route))))
		}
	}
	return routes
}

// TestViewer asks for every route as a viewer, by its token and at the page.
func TestViewer(t *testing.T) {
	inside := regexp.MustCompile(`/(console|screen|recording|stream|vsock|content|sums|definition|pending|backup|import|users|settings|audit|netcfg|volume/disks)\b`)
	for _, how := range [][]string{{"Authorization", "Bearer " + viewerToken}, {pageHeader, "1"}} {
		f := &fake{}
		v := withUsers(t, f)
		if how[0] == pageHeader {
			v.do("POST", "/v1/session", `{"password": "`+viewerToken+`"}`, how...)
		}
		for _, r := range allRoutes() {
			f.asked = nil
			status, answer := v.do(r[0], r[1], "{}", how...)
			refused := r[0] != "GET" && !strings.HasPrefix(r[1], "/v1/account") || inside.MatchString(r[1])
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
	}
}

// TestOtherSiteReads: a link on another site starts no recording and no backup, should a browser send the cookie with it.
func TestOtherSiteReads(t *testing.T) {
	v := withUsers(t, &fake{})
	v.do("POST", "/v1/session", `{"password": "abcd"}`, pageHeader, "1")
	for _, path := range []string{"/v1/backup", "/v1/vms/db/recording", "/v1/vms/db/disks/root/content"} {
		if status, _ := v.do("GET", path, "", "Upgrade", "websocket"); status != http.StatusUnauthorized {
			t.Errorf("%s: status %d", path, status)
		}
	}
}

func TestOwnUser(t *testing.T) {
	_, answer := withUsers(t, &fake{}).do("GET", "/v1/status", "", "Authorization", "Bearer "+operatorToken)
	if !strings.Contains(answer, `"name":"otto","role":"operator"`) || !strings.Contains(answer, "4711") {
		t.Errorf("an operator's status: %s", answer)
	}
}

func TestRemovalEndsConsole(t *testing.T) {
	here, guest := pipe(t)
	users := twoUsers(t)
	addr, _ := serveConfig(t, Config{Token: token, Users: users, Operations: opstest.Table(&fake{guest: func() (net.Conn, error) { return here, nil }})})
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

// TestRemovalSparesReusedConnection removes a user right after a request has ended. The connection
// may then carry the next request, such as the one that removes the user.
func TestRemovalSparesReusedConnection(t *testing.T) {
	for range 100 { // the scheduler decides when the request's watcher starts
		synctest.Test(t, func(t *testing.T) {
			users := twoUsers(t)
			user := users.List()[0]
			conn, _ := net.Pipe()
			ctx := context.WithValue(context.WithValue(t.Context(), userKey{}, user), connKey{}, conn)
			done := newAccess(Config{Users: users}).endAtRemoval(httptest.NewRequestWithContext(ctx, "GET", "/v1/host", nil))
			done()
			if err := users.Remove(user.Name); err != nil {
				t.Fatal(err)
			}
			synctest.Wait()
			if err := conn.SetDeadline(time.Time{}); err != nil {
				t.Fatalf("a finished request has closed its connection: %v", err)
			}
		})
	}
}
