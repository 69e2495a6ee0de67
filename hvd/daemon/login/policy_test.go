package login

import (
	"errors"
	"net/netip"
	"testing"
	"time"

	"github.com/duet-ft/duet/hvd/api"
)

func TestCommonPasswordIsRefusedInABrowser(t *testing.T) {
	d, r := withVera(t, ""), Request{Now: rfcTime, From: netip.MustParseAddr("192.0.2.1"), Browser: true}
	succeed(t, d.Users.ChangeAccount(r, "vera", api.AccountChange{NewPassword: "quartz lantern 47"}, true))
	for _, password := range []string{"password", "12345678", "veravera"} {
		if d.Users.ChangeAccount(r, "vera", api.AccountChange{NewPassword: password}, true) == nil {
			t.Errorf("%q is taken", password)
		}
	}
	r.Browser = false
	succeed(t, d.Users.ChangeAccount(r, "vera", api.AccountChange{NewPassword: "password"}, true))
}

func TestOneCodeOpensTheWebUIForTwelveHours(t *testing.T) {
	d, r := withVera(t, rfcSecret), Request{Now: rfcTime, From: netip.MustParseAddr("192.0.2.1")}
	name, err := d.EnterAs(t.Context(), r, "vera", verasPassword, "081804")
	succeed(t, err)
	for hours := 1; hours <= 13; hours++ {
		if _, in := d.Inside(r.Now.Add(time.Duration(hours)*time.Hour), name); in != (hours <= 12) {
			t.Errorf("after %d hours, inside: %t", hours, in)
		}
	}
}

func TestPairRequiresTheSecondFactor(t *testing.T) {
	r := Request{Now: rfcTime, From: netip.MustParseAddr("192.0.2.1")}
	vera := withVera(t, rfcSecret).Users.accountsNow()["vera/0/00"]
	users := []byte(`{"users": [{"name": "vera", "role": "operator", "token_sha256": "00"}, {"name": "max", "role": "viewer", "token_sha256": "01"}]}`)
	all := accounts{"vera/0/00": vera, "max/0/01": {Password: vera.Password}}.encode()
	if withVera(t, rfcSecret).Users.RequireTOTP(true) == nil {
		t.Error("only a viewer could log in")
	}

	a, b := doorOf(t, users, all), doorOf(t, users, all)
	early, err := b.EnterAs(t.Context(), r, "max", verasPassword, "")
	succeed(t, err)
	succeed(t, a.Users.RequireTOTP(true))
	succeed(t, a.Users.MergeAccounts(all)) // as a partner with 0.3.0 keeps sending them
	if !a.Users.PartnerIgnoresTOTP() {
		t.Error("the older partner goes unnoticed")
	}
	succeed(t, b.Users.MergeAccounts(a.Users.Accounts()))
	if inside(b, r.Now, early) || b.Users.PartnerIgnoresTOTP() {
		t.Error("a session without a code goes on")
	}
	for name, password := range map[string]string{"max": verasPassword, "": "shared"} {
		if _, err := b.EnterAs(t.Context(), r, name, password, ""); !errors.Is(err, ErrTOTPRequired) {
			t.Errorf("%q: %v", name, err)
		}
	}
	name, err := b.EnterAs(t.Context(), r, "vera", verasPassword, "081804")
	if err != nil || !inside(b, r.Now, name) {
		t.Errorf("with a code: %v", err)
	}

	succeed(t, b.Users.RequireTOTP(false))
	succeed(t, a.Users.MergeAccounts(b.Users.Accounts()))
	_, err = a.EnterAs(t.Context(), r, "", "shared", "")
	succeed(t, err)
}
