package login

import (
	"errors"
	"fmt"
	"net/netip"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/duet-ft/duet/hvd/api"
)

// kept is the file of some users.
type kept struct {
	file []byte
	full bool
}

func (k *kept) open(t testing.TB) *Users {
	t.Helper()
	u, err := NewUsers(k.file, func(file []byte) error {
		if k.full {
			return errors.New("no space left")
		}
		k.file = file
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	return u
}

func add(t testing.TB, u *Users, name, role string) api.User {
	t.Helper()
	user, err := u.Add(time.Unix(1e9, 0), api.User{Name: name, Role: role})
	if err != nil {
		t.Fatal(err)
	}
	return user
}

// TestUser follows a user from its addition, over a restart of the host, to its removal.
func TestUser(t *testing.T) {
	k, now, from := &kept{}, time.Unix(1e9, 0), netip.MustParseAddr("192.0.2.1")
	anna := add(t, k.open(t), " Anna ", "Viewer")
	if strings.Contains(string(k.file), anna.Token) {
		t.Errorf("the file has the token: %s", k.file)
	}
	users := k.open(t)
	token, door := NewToken("the host's"), New(func() string { return "s3cret" })
	token.Users, door.Users = users, users
	want := api.User{Name: "anna", Role: api.RoleViewer, Added: now.UTC()}
	session, err := door.Enter(now, from, anna.Token)
	if user, ok := door.Inside(now, session); err != nil || !ok || user != want {
		t.Errorf("at the page: %+v, %t, %v", user, ok, err)
	}
	if user, right, _ := token.Check(now, from, anna.Token); !right || user != want {
		t.Errorf("by its token: %+v, %t", user, right)
	}
	k.full = true
	if err := users.Remove("anna"); err == nil || len(users.List()) != 1 {
		t.Errorf("a removal that a restart would undo: %v, %+v", err, users.List())
	}
	k.full = false
	if err := users.Remove("anna"); err != nil || len(k.open(t).List()) != 0 {
		t.Fatalf("%v, %s", err, k.file)
	}
	if _, right, _ := token.Check(now, from, anna.Token); right || inside(door, now, session) {
		t.Error("a user that was removed gets in")
	}
	if _, err := users.Add(now, anna); err != nil {
		t.Fatal(err)
	}
	if _, right, _ := token.Check(now, from, anna.Token); !right {
		t.Error("a token that was wrong once stays so")
	}
}

// TestViewerGuesses: a viewer's own logins give it no more tries at the host's password.
func TestViewerGuesses(t *testing.T) {
	now, from, door := time.Unix(1e9, 0), netip.MustParseAddr("192.0.2.1"), New(func() string { return "s3cret" })
	door.Users = (&kept{}).open(t)
	viewer := add(t, door.Users, "anna", api.RoleViewer)
	guesses := 0
	for range 3 * Tries {
		_, _ = door.Enter(now, from, viewer.Token)
		if _, err := door.Enter(now, from, "guess"); errors.Is(err, ErrWrong) {
			guesses++
		}
	}
	if guesses > Tries {
		t.Errorf("%d guesses", guesses)
	}
}

func TestUsersRefused(t *testing.T) {
	k := &kept{}
	users := k.open(t)
	anna := add(t, users, "anna", api.RoleViewer)
	for want, user := range map[string]api.User{
		`name ""`:                 {Role: api.RoleViewer},
		`name ".."`:               {Name: "..", Role: api.RoleViewer},
		`name "a\nb"`:             {Name: "a\nb", Role: api.RoleViewer},
		`role "admin"`:            {Name: "bert", Role: "admin"},
		"token: expected":         {Name: "bert", Role: api.RoleViewer, Token: "short"},
		"there is a user anna":    {Name: "ANNA", Role: api.RoleOperator},
		"another user has that t": {Name: "bert", Role: api.RoleOperator, Token: anna.Token},
	} {
		if _, err := users.Add(time.Unix(1e9, 0), user); err == nil || !strings.HasPrefix(err.Error(), want) {
			t.Errorf("%+v: %v, want %s", user, err, want)
		}
	}
	for i := 1; i < MaxUsers; i++ {
		add(t, users, fmt.Sprintf("%032d", i), api.RoleOperator)
	}
	const inBackup = 128 << 10 // appliance/backup/archive leaves larger files out
	if _, err := users.Add(time.Unix(1e9, 0), api.User{Name: "bert", Role: api.RoleViewer}); err == nil || len(k.file) > inBackup {
		t.Errorf("one user too many: %v; the file has %d bytes", err, len(k.file))
	}
}

// FuzzUsers: a file gives users with known roles, or an error and none.
func FuzzUsers(f *testing.F) {
	k := &kept{}
	add(f, k.open(f), "anna", api.RoleViewer)
	f.Add(k.file)
	f.Add([]byte(`{"users": [{"name": "", "role": "operator"}]}`))
	f.Add([]byte(`{"more_users": [{"name": "a", "role": "viewer"}], "removed": [{"name": "a", "generation": 1}], "forgotten": "2026-01-02T15:04:05Z"}`))
	f.Fuzz(func(t *testing.T, file []byte) {
		users, err := NewUsers(file, nil)
		if err != nil && !reflect.DeepEqual(users.List(), []api.User{}) {
			t.Errorf("%v, and %+v", err, users.List())
		}
		for _, u := range users.List() {
			if u.Name == "" || u.Role != api.RoleViewer && u.Role != api.RoleOperator {
				t.Errorf("%+v", u)
			}
		}
		if again, err := NewUsers(users.File(), nil); err != nil || !reflect.DeepEqual(again.List(), users.List()) {
			t.Errorf("%s opens as %+v, %v", users.File(), again.List(), err)
		}
	})
}
