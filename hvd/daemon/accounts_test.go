package daemon

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/pquerna/otp/totp"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/daemon/internal/users"
)

// TestAccountOnBothHosts has a viewer set a password and a second factor on one host, and use them
// on the other.
func TestAccountOnBothHosts(t *testing.T) {
	const name, password = "vera-with-a-long-name", "her own password"
	ok := func(_ any, err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	a, b := pairOf(t)
	storeUsers(t, a, []string{name})
	d := a.startInstance(t)
	b.startInstance(t)
	onA, onB := inSession(t, a), inSession(t, b)
	vera, err := onA.OpenSession(deadline(t), name)
	ok(vera, err)
	key, err := vera.NewTOTPKey(deadline(t))
	ok(key, err)
	code, _ := totp.GenerateCode(key.Secret, time.Now())
	ok(vera.ChangeAccount(deadline(t), api.AccountChange{NewPassword: password, NewTOTP: key.Secret, NewCode: code}))
	code, _ = totp.GenerateCode(key.Secret, time.Now().Add(30*time.Second))
	ok(onB.OpenUserSession(deadline(t), name, password, code))
	if _, err := onA.OpenUserSession(deadline(t), name, password, code); err == nil || !strings.Contains(err.Error(), "used already") {
		t.Errorf("the same code on the other host: %v", err)
	}
	store := users.Open(b.dir, t.TempDir(), nil, func(line string) { t.Error(line) })
	defer store.Audit.Close()
	stored := string(store.Users.Accounts())
	if stored != string(d.kept.users.Users.Accounts()) || strings.Contains(stored, password) {
		t.Errorf("host b has stored %s", stored)
	}
	log := fmt.Sprint(d.kept.users.Audit.List(api.AuditQuery{}))
	if !strings.Contains(log, "set its second factor") || strings.Contains(log, password) || strings.Contains(log, key.Secret) {
		t.Errorf("the audit log: %s", log)
	}
}
