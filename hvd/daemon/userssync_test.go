package daemon

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/daemon/internal/partner/link"
	"github.com/duet-ft/duet/hvd/daemon/login"
)

func usersPath(h *host) string { return filepath.Join(h.dir, "users.json") }

// storeUsers gives a host that is off users whose tokens are their names, and removes some again.
func storeUsers(t *testing.T, h *host, names []string, removed ...string) {
	t.Helper()
	var file []byte
	users, err := login.NewUsers(nil, func(b []byte) error { file = b; return nil })
	for _, name := range names {
		_, bad := users.Add(time.Now(), api.User{Name: name, Role: api.RoleViewer, Token: name})
		err = errors.Join(err, bad)
	}
	for _, name := range removed {
		err = errors.Join(err, users.Remove(name))
	}
	if err := errors.Join(err, os.WriteFile(usersPath(h), file, 0o600)); err != nil {
		t.Fatal(err)
	}
}

func inSession(t *testing.T, h *host) *api.Client {
	t.Helper()
	c := h.client(t, "s3cret")
	h.eventually(t, "a session", func() bool { s, _ := c.Host(deadline(t)); return s.Session == "ok" })
	return c
}

// TestUsersOfOlderClient does what duet of release d9dcef3f does with DUET_PEER, and then lets a
// disk fail.
func TestUsersOfOlderClient(t *testing.T) {
	a, b := pairOf(t)
	a.start(t)
	b.start(t)
	onA, onB, ctx := inSession(t, a), inSession(t, b), deadline(t)
	anna, err := onA.AddUser(ctx, api.User{Name: "anna", Role: api.RoleViewer})
	if again, e := onB.AddUser(ctx, anna); err != nil || e != nil || again != anna {
		t.Errorf("%+v, %v; on the peer %+v, %v", anna, err, again, e)
	}
	var refusal *api.Error
	if here, there := onA.RemoveUser(ctx, "anna"), onB.RemoveUser(ctx, "anna"); here != nil || !errors.As(there, &refusal) || refusal.Reason != api.ReasonNotFound {
		t.Errorf("%v; on the peer %v", here, there)
	}

	if err := errors.Join(os.Remove(usersPath(b)), os.MkdirAll(filepath.Join(usersPath(b), "in-the-way"), 0o700)); err != nil {
		t.Fatal(err)
	}
	bert, err := onA.AddUser(ctx, api.User{Name: "bert", Role: api.RoleViewer})
	if list, _ := onB.Users(ctx); err != nil || len(list) != 1 || !strings.Contains(bert.Pending, "host b: the users are up to date only until a restart") {
		t.Errorf("%+v, %v; host b has %+v", bert, err, list)
	}
	if err := os.RemoveAll(usersPath(b)); err != nil {
		t.Fatal(err)
	}
	b.eventually(t, "the users are saved", func() bool { file, _ := os.ReadFile(usersPath(b)); return strings.Contains(string(file), "bert") })
}

// TestRemovedWhileOff has a removed user ask a host that has just started, before that has a
// session.
func TestRemovedWhileOff(t *testing.T) {
	const name, awaitLimit = "removed-while-b-was-off", 10 * time.Second
	a, b := pairOf(t)
	storeUsers(t, a, []string{name}, name)
	storeUsers(t, b, []string{name})
	b.start(t)
	c, answer := b.client(t, name), make(chan error, 1)
	go func() { _, err := c.Host(deadline(t)); answer <- err }()
	asked := time.Now()
	select {
	case err := <-answer:
		if time.Since(asked) < awaitLimit {
			t.Fatalf("the host answers before it has heard its partner: %v", err)
		}
		return // so slow a computer shows nothing more
	case <-time.After(time.Second):
	}
	a.start(t)
	var refusal *api.Error
	if err := <-answer; time.Since(asked) < awaitLimit && (!errors.As(err, &refusal) || refusal.Status != 401) {
		t.Errorf("the removed user gets %v", err)
	}
}

// silentHost is a link.Host that has nothing to tell.
type silentHost struct{ link.Host }

func (silentHost) Self(context.Context) api.Partner { return api.Partner{} }
func (silentHost) OwnOutages() []api.Outage         { return nil }
func (silentHost) Learned(api.Partner)              {}
