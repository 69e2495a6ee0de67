package login

import (
	"strings"
	"testing"

	"github.com/duet-ft/duet/ftlink/tenfold"
)

func TestTenfold(t *testing.T) {
	tenfold.Check(t, "users", MaxUsers/10, func(n int) tenfold.Parse {
		users := tenfold.Lines(n, `{"name": "user-%[1]d", "role": "viewer", "token_sha256": "%064[1]d"},`)
		file := []byte(`{"users": [` + strings.TrimSuffix(users, ",") + "]}")
		return func() (int, error) {
			u, err := NewUsers(file, nil)
			return len(u.List()), err
		}
	})
}

func TestTenfoldLimit(t *testing.T) {
	if _, err := NewUsers([]byte("{}"+strings.Repeat(" ", MaxUsersFile)), nil); err == nil || !strings.Contains(err.Error(), "may have") {
		t.Errorf("a file that is too large: %v", err)
	}
}
