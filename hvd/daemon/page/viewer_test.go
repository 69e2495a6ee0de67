package page_test

import (
	"testing"
	"time"

	"github.com/chromedp/chromedp"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/daemon/login"
)

// TestViewer logs in with a viewer's token, and finds no button that the host would refuse.
func TestViewer(t *testing.T) {
	c := newClinic()
	c.users, _ = login.NewUsers(nil, func([]byte) error { return nil })
	vera, err := c.users.Add(time.Now(), api.User{Name: "vera", Role: api.RoleViewer})
	if err != nil {
		t.Fatal(err)
	}
	addr, cert, _ := serve(t, c)
	b := start(t, c, addr, cert)
	b.run("log in", chromedp.SendKeys(chromedp.CSS("#password"), vera.Token+"\r"), chromedp.WaitVisible(chromedp.CSS("#page")))
	b.see("#logout", "Log out vera (viewer)")
	b.see(`[data-name="patients"] .line`, "Protected")
	b.press(`[data-name="training"]`, "More")
	b.poll("no button to change anything", `() => [...document.querySelectorAll('#page button')].every((b) => !b.checkVisibility() || b.textContent.startsWith('Show '))`)
	b.picture("viewer")
	b.clean()
}
