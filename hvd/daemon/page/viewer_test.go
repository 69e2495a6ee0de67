package page_test

import (
	"strings"
	"testing"
	"time"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/image/tier"
)

// TestViewer logs in with a viewer's token, and finds no button that the host would refuse.
func TestViewer(t *testing.T) {
	tier.In(t, "slow")
	c := newClinic()
	vera, err := c.users.Add(time.Now(), api.User{Name: "vera", Role: api.RoleViewer})
	if err != nil {
		t.Fatal(err)
	}
	h, b := withAll(t, c)
	h.change(func() { h.state["anna"].Restart = []string{"name"} })
	b.logIn() // what an operator has seen doesn't stay
	b.see("#pending", "Host anna needs a restart")
	b.open("#/settings")
	b.press("#views", "Run setup wizard")
	b.see("#setup", "Setup is complete")
	b.press("#top", "Log out")
	b.logInWith(vera.Token)
	b.see("#logout", "Log out vera (viewer)")
	b.holds("the settings are gone", `!document.body.textContent.includes('192.0.2.10/24')`)
	for _, v := range views {
		b.open(v.address)
		if strings.Contains(v.address, "settings") || strings.Contains(v.address, "audit") {
			b.see("#nothing", "This view is for operators")
		} else {
			b.see(v.selector, v.text)
		}
		b.holds(v.address+" has no button that changes anything", `[...document.querySelectorAll('main button:not(th *)')]
			.every((b) => !b.checkVisibility() || b.textContent.startsWith('Show '))`)
		b.holds(v.address+" has no link that is refused", `![...document.querySelectorAll('[href*=settings], [href*=audit], #gokrazy')].some((a) => a.checkVisibility())`)
	}
	b.holds("no request was refused", `!performance.getEntriesByType('resource').some((e) => e.responseStatus === 403)`)
	b.clean()
}
