package login

import (
	"bytes"
	"errors"
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/pquerna/otp/totp"
	"golang.org/x/crypto/bcrypt"

	"github.com/duet-ft/duet/hvd/api"
)

// The secret and a time of RFC 6238, appendix B, where the code is 081804.
const rfcSecret, verasPassword = "GEZDGNBVGY3TQOJQGEZDGNBVGY3TQOJQ", "her own password"

var rfcTime = time.Unix(1111111109, 0)

func succeed(t *testing.T, errs ...error) {
	t.Helper()
	if err := errors.Join(errs...); err != nil {
		t.Fatal(err)
	}
}

func doorOf(t *testing.T, users, accounts []byte) *Door {
	t.Helper()
	keep := func([]byte) error { return nil }
	u, err := NewUsers(users, keep)
	succeed(t, err, u.LoadAccounts(accounts, keep))
	d := New(func() string { return "shared" })
	d.Users = u
	return d
}

// withVera has a viewer whose password has a cheap hash.
func withVera(t *testing.T, secret string) *Door {
	t.Helper()
	hash, err := bcrypt.GenerateFromPassword([]byte(verasPassword), bcrypt.MinCost)
	succeed(t, err)
	return doorOf(t, []byte(`{"users": [{"name": "vera", "role": "viewer", "token_sha256": "00"}]}`),
		accounts{"vera/0/00": {Password: credential{Value: string(hash)}, TOTP: credential{Value: secret}}}.encode())
}

func TestSecondFactor(t *testing.T) {
	d, r := withVera(t, rfcSecret), Request{Now: rfcTime, From: netip.MustParseAddr("192.0.2.1")}
	enter := func(password, code, want string) {
		t.Helper()
		r.From = r.From.Next()
		if _, err := d.EnterAs(t.Context(), r, " Vera", password, code); (err == nil) != (want == "") || err != nil && !strings.Contains(err.Error(), want) {
			t.Fatalf("%q, %q: %v, want %q", password, code, err, want)
		}
	}
	enter("shared", "081804", "wrong name or password")
	enter(verasPassword, "", "enter the code")
	d.Users.saveAccounts = func([]byte) error { return errors.New("disk full") }
	enter(verasPassword, "081 804", "")
	for range codeTries {
		enter(verasPassword, "081804", "used already")
	}
	enter(verasPassword, "050471", "too many wrong codes") // the right one of the next step
	r.Now = r.Now.Add(codeEvery + time.Second)
	code, err := totp.GenerateCode(rfcSecret, r.Now)
	succeed(t, err)
	for _, c := range []api.AccountChange{{Code: code}, {Password: verasPassword}} {
		c.RemoveTOTP = true
		if err := d.Users.ChangeAccount(r, "vera", c, false); !errors.As(err, new(*api.Error)) {
			t.Errorf("%+v: %v", c, err)
		}
	}
	enter(verasPassword, code, "")
}

func TestHashingIsBounded(t *testing.T) {
	var h hasher
	runs := 0
	hash := func() error { runs++; return nil }
	for range 2 * Tries {
		_ = h.run(rfcTime, netip.Addr{}, hash)
	}
	h.waiting.Store(maxHashing)
	if err := h.run(rfcTime.Add(time.Hour), netip.Addr{}, hash); err == nil || runs != Tries {
		t.Errorf("%d hashes; with a full queue: %v", runs, err)
	}
}

func TestNewPasswordEndsOtherSessions(t *testing.T) {
	d, r := withVera(t, ""), Request{Now: rfcTime}
	other, err := d.EnterAs(t.Context(), r, "vera", verasPassword, "")
	succeed(t, err)
	r.Session, err = d.EnterAs(t.Context(), r, "vera", verasPassword, "")
	succeed(t, err, d.Users.ChangeAccount(r, "vera", api.AccountChange{Password: verasPassword, NewPassword: "another one"}, false))
	for name, want := range map[string]bool{other: false, r.Session: true} {
		if _, inside := d.Inside(r.Now, name); inside != want {
			t.Errorf("inside: %t, want %t", inside, want)
		}
	}
}

// TestHostWithoutAccounts has a host that, like 0.2.0, reads and writes only users.json.
func TestHostWithoutAccounts(t *testing.T) {
	d := withVera(t, rfcSecret)
	session, err := d.EnterAs(t.Context(), Request{Now: rfcTime}, "vera", verasPassword, "081804")
	succeed(t, err)
	for i := range maxLogins + 1 {
		if u, err := d.AddLogin(Request{Now: rfcTime, Session: session}, "desk"); (err == nil) != (i < maxLogins) || u.Role == api.RoleOperator {
			t.Fatalf("login %d: %v, %v", i, u, err)
		}
	}
	old := doorOf(t, d.Users.File(), nil).Users
	succeed(t, old.Remove(d.Users.Logins("vera")[0]))
	if list := doorOf(t, old.File(), d.Users.Accounts()).Users.List(); len(list) != maxLogins || !list[0].HasTOTP {
		t.Errorf("after the next update: %v", list)
	}
	succeed(t, old.Remove("vera"), d.Users.Merge(old.File()), d.Users.MergeAccounts(nil))
	if list := d.Users.List(); len(list) > 0 {
		t.Errorf("logins outlive their user: %v", list)
	}
}

func FuzzAccounts(f *testing.F) {
	f.Add([]byte(`{"v/0/": {"totp": {"value": "A", "version": 1}, "step": 4}}`), []byte(`{"v/0/": {"totp": {"version": 1}}}`))
	f.Fuzz(func(t *testing.T, a, b []byte) {
		merged := func(files ...[]byte) []byte {
			u := doorOf(t, []byte(`{"users": [{"name": "v", "role": "viewer"}]}`), nil).Users
			for _, file := range append(files, nil) {
				_ = u.MergeAccounts(file) // a damaged one changes nothing
			}
			return u.Accounts()
		}
		if ab, ba := merged(a, b), merged(b, a); !bytes.Equal(ab, ba) {
			t.Errorf("the hosts differ: %s and %s", ab, ba)
		}
	})
}
