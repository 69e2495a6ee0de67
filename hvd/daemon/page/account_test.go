package page_test

import (
	"testing"
	"time"

	"github.com/chromedp/chromedp"
	"github.com/pquerna/otp/totp"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/image/tier"
)

// TestAccount has a viewer set a password and a second factor, which an operator removes again.
func TestAccount(t *testing.T) {
	tier.In(t, "slow")
	const own = "her own password"
	c := newClinic()
	vera, err := c.users.Add(time.Now(), api.User{Name: "vera", Role: api.RoleViewer})
	if err != nil {
		t.Fatal(err)
	}
	_, b := withAll(t, c)
	save := func(values object) {
		b.fill(values)
		b.press("dialog", "Save")
		b.closed()
	}
	b.logInWith(vera.Token)
	b.press("#top", "Account")
	b.press("dialog", "Set password")
	b.fill(object{"new_password": "Vera2027", "again": "Vera2027"})
	b.press("dialog", "Save")
	b.see("dialog", "common or easy to guess")
	save(object{"new_password": own, "again": own})
	b.press("#top", "Account")
	b.press("dialog", "Add second factor")
	b.poll("the QR code is shown", `() => document.querySelector('.qr')?.naturalWidth > 0`)
	key, err := chromedp.Run(b.ctx, chromedp.Evaluate[string](`document.querySelector('dialog code').textContent`))
	if err != nil {
		t.Fatal(err)
	}
	code, _ := totp.GenerateCode(key, time.Now())
	save(object{"password": own, "new_code": code})

	b.press("#top", "Log out vera (viewer)")
	b.see("#login", "Password or token")
	b.write("#username", "vera")
	b.write("#password", own+"\r")
	b.see("#login", "enter the code")
	code, _ = totp.GenerateCode(key, time.Now().Add(30*time.Second))
	b.write("#login-code", code+"\r")
	b.press("#top", "Log out vera (viewer)")

	b.logIn()
	b.open("#/settings/users")
	b.press("#users", "Second factor")
	b.fill(object{"required": true})
	b.press("dialog", "Save")
	b.see("dialog", "o operator has a second factor")
	save(object{"required": false})
	b.press("#users", "Set password")
	save(object{"remove_totp": true})
	if u := c.users.List()[0]; u.HasTOTP || !u.HasPassword {
		t.Errorf("after the reset: %+v", u)
	}

	if _, err := c.users.Add(time.Now(), api.User{Name: "laptop", Role: api.RoleOperator, MadeWith: api.MadeWithHost}); err != nil {
		t.Fatal(err)
	}
	b.open("#/settings")
	b.openGroup("password")
	b.fill(object{"password": "password1", "again": "password1"})
	b.press("dialog", "Save")
	b.see("dialog", "common or easy to guess")
	b.fill(object{"password": own, "again": own})
	b.press("dialog", "Save")
	b.see("dialog:last-of-type", "still work: laptop")
	b.press("dialog:last-of-type", "End logins")
	b.closed()
	if list := c.users.List(); len(list) != 1 {
		t.Errorf("the login stays: %v", list)
	}
}
