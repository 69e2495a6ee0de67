package nativetest

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"testing"

	"github.com/chromedp/chromedp"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/image/pairlab"
	"github.com/duet-ft/duet/image/tier"
)

// webUI is Chromium, which reaches the hosts by forwarded ports.
type webUI struct {
	t    *testing.T
	ctx  context.Context
	pair *pairlab.Pair
}

func startChromium(ctx context.Context, t *testing.T, pair *pairlab.Pair) webUI {
	options := append(chromedp.DefaultExecAllocatorOptions[:], chromedp.ExecPath("chromium"),
		chromedp.UserDataDir(t.TempDir()), chromedp.IgnoreCertErrors, chromedp.WindowSize(1280, 900),
		chromedp.WSURLReadTimeout(hangs))
	if os.Geteuid() == 0 {
		options = append(options, chromedp.NoSandbox) // Chromium's needs a user of its own
	}
	ctx, cancel := chromedp.NewExecAllocator(ctx, options...)
	t.Cleanup(cancel)
	ctx, cancel = chromedp.NewContext(ctx)
	t.Cleanup(cancel)
	check(t, chromedp.Do(ctx))
	return webUI{t, ctx, pair}
}

// logIn opens a view on a host.
func (w webUI) logIn(host, view, token string) {
	w.t.Helper()
	address, err := w.pair.Lab.Net.Forward("127.0.0.1:0", fmt.Sprintf("%s:%d", w.pair.Host(host).IP(), api.Port))
	check(w.t, err)
	check(w.t, chromedp.Do(w.ctx, chromedp.Navigate("https://"+address+"/"+view),
		chromedp.SendKeys(chromedp.CSS("#password"), token+"\r")))
}

// until waits until an expression of JavaScript is true. In it, says(selector, pattern) tests the
// text of what is visible.
func (w webUI) until(expression string) {
	w.t.Helper()
	look := chromedp.Evaluate[struct {
		Done bool
		Text string
	}](`{
		const says = (selector, pattern) => [...document.querySelectorAll(selector)].some((e) => e.checkVisibility() && pattern.test(e.innerText));
		({ Done: Boolean(` + expression + `), Text: document.body.innerText })
	}`)
	awaitThat(w.ctx, w.t, expression, func() (bool, any) {
		page, err := chromedp.Run(w.ctx, look)
		check(w.t, err)
		return page.Done, page.Text
	})
}

// TestWebUI has a viewer watch a VM under load while its host is killed, and go on at the other.
func TestWebUI(t *testing.T) {
	tier.In(t, "native")
	if _, err := exec.LookPath("chromium"); err != nil {
		t.Skip("Chromium is missing: install the package chromium")
	}
	t.Parallel()
	ctx, pair := startPair(t, pairlab.Config{})
	check(t, awaitSession(ctx, pair))
	primary, err := pair.WaitProtected(ctx)
	check(t, err)
	survivor, view := pair.Peer(primary), "#/vms/"+pair.GuestName()
	vera, err := pair.API(primary).AddUser(ctx, api.User{Name: "vera", Role: api.RoleViewer})
	check(t, err)
	keepCommitting(ctx, t, pair)
	w := startChromium(ctx, t, pair)
	w.logIn(primary, view, vera.Token)
	w.until(`says('#vm-state', /Protected/) && says('#cost .figure', /\d ms\smedian/)`)
	w.until(`says('[data-graph="Log rate"] .legend', /[1-9].*B\/s/) && says('[data-graph="Network"] .legend', /Out [1-9]/)`)

	check(t, pair.Kill(primary))
	w.until(fmt.Sprintf(`says('#now[data-state=failed]', /Host %s hasn't answered/) && !says('#vm-state', /./)`, primary))
	w.until(fmt.Sprintf(`((a) => a.hostname === %q && a.hash === %q)(document.querySelector('#more a'))`, pair.Host(survivor).IP(), view))

	w.logIn(survivor, view, vera.Token)
	w.until(fmt.Sprintf(`says('#vm-state', /Unprotected/) && says('#moves', /Failover to host %s/)`, survivor))
	// What the dead host measured is still there, and so is a red mark.
	w.until(`says('[data-graph="Log rate"] .legend', /[1-9].*B\/s/)`)
	w.until(`[...document.querySelectorAll('#graphs canvas')].filter((c) => c.getContext('2d').getImageData(0, 0, c.width, c.height).data
		.some((red, i, p) => i % 4 === 0 && red > 150 && p[i + 1] < 50 && p[i + 3] > 200)).length === 6`)
	w.until(fmt.Sprintf(`(location.hash = '#/') && says('#diagram .node[data-state=failed]', /Host %s/)`, primary))
}
