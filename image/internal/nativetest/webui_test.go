package nativetest

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/chromedp/chromedp"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/hostcfg"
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
	if _, err := exec.LookPath("chromium"); err != nil {
		t.Skip("Chromium is missing: install the package chromium")
	}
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
	tier.In(t, "ci")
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

// press clicks a button as soon as it is there.
func (w webUI) press(within, text string) {
	w.t.Helper()
	w.until(fmt.Sprintf(`[...document.querySelectorAll('%s button')].some((b) => b.checkVisibility() && b.innerText === %q && !b.click())`, within, text))
}

// obeyPowerButton stops the model guest, which ignores its power button, once that is pressed.
func obeyPowerButton(ctx context.Context, t *testing.T, pair *pairlab.Pair, primary string) {
	awaitThat(ctx, t, "the power button is pressed", func() (bool, any) {
		v, err := pair.API(primary).VM(ctx, pair.GuestName())
		return v.PowerButton != nil, err
	})
	_, err := pair.API(primary).Act(ctx, pair.GuestName(), "stop")
	check(t, err)
}

// TestWebUIActions has an operator work on the host that doesn't run the VM.
func TestWebUIActions(t *testing.T) {
	tier.In(t, "ci")
	t.Parallel()
	ctx, pair := startPair(t, pairlab.Config{})
	check(t, awaitSession(ctx, pair))
	primary, err := pair.WaitProtected(ctx)
	check(t, err)
	here := pair.Peer(primary)
	olga, err := pair.API(here).AddUser(ctx, api.User{Name: "olga", Role: api.RoleOperator})
	check(t, err)
	w := startChromium(ctx, t, pair)
	w.logIn(here, "#/vms/"+pair.GuestName(), olga.Token)
	w.press("#views", "Test failover")
	w.press("dialog", "Test failover")
	w.until(fmt.Sprintf(`!says('dialog', /./) && says('#vm-state', /Protected/) && says('#moves', /to host %s/)`, here))
	w.press("#views", "Reboot")
	w.press("dialog", "Reboot")
	obeyPowerButton(ctx, t, pair, here)
	w.until(`says('#jobs', /Done: it runs on host . now/) && (location.hash = '#/vms')`)

	iso, path := make([]byte, 1<<20), filepath.Join(t.TempDir(), "install.iso")
	copy(iso[16*2048:], "\x01CD001")
	check(t, os.WriteFile(path, iso, 0o644))
	w.press("#views", "Create VM")
	check(t, chromedp.Do(w.ctx, chromedp.SetUploadFiles(chromedp.CSS("dialog [name=files]"), []string{path})))
	w.until(`document.querySelector('dialog [name=json]').value =
		'{"name": "lab", "memory_mib": 256, "boot": "firmware", "disks": [{"name": "root", "size_bytes": "8M"}]}'`)
	w.press("dialog", "Create")
	w.until(`says('dialog', /with the CD in its drive/)`)
	w.press("dialog", "Close")
	w.press("#views", "Rename")
	w.until(`document.querySelector('dialog [name=name]').value = 'school'`)
	w.press("dialog", "Rename")
	w.until(`says('#heading', /school/) && says('#vm-disks', /cd \(CD\)/)`)
}

// TestWebUIOnMirror finds no word of a target on a mirror, and drains the other host.
func TestWebUIOnMirror(t *testing.T) {
	tier.In(t, "native")
	t.Parallel()
	ctx, pair := startPair(t, pairlab.Config{Target: pairlab.Mirror, NoWitness: true, HostConfig: func(c *hostcfg.Config) {
		patient(c)
		c.Storage = nil // as after the wizard
	}})
	check(t, awaitSession(ctx, pair))
	primary, err := pair.WaitProtected(ctx)
	check(t, err)
	here := pair.Peer(primary)
	_, err = pair.API(here).CreateText(ctx, []byte(`{"name": "big", "memory_mib": 64, "disks": [{"name": "root", "size_bytes": "1T"}]}`))
	if err == nil || strings.Contains(err.Error(), "on its target") || !strings.Contains(err.Error(), "duet volume grow") {
		t.Errorf("the advice for a full mirror: %v", err)
	}
	olga, err := pair.API(here).AddUser(ctx, api.User{Name: "olga", Role: api.RoleOperator})
	check(t, err)
	w := startChromium(ctx, t, pair)
	w.logIn(here, "#/storage", olga.Token)
	w.until(`says('#space', /online/) && says('#paths', /own disks/) && !says('body', /No volume is configured/)`)

	card := fmt.Sprintf(`#hosts [data-host="%s"]`, primary)
	w.until(fmt.Sprintf(`(location.hash = '#/hosts') && says('%s', /Address\s+%s[^]*Uptime/)`, card, pair.Host(primary).IP()))
	w.press(card, "Enter maintenance mode")
	w.press("dialog", "Enter maintenance mode")
	w.until(fmt.Sprintf(`says('%s', /Maintenance mode[^]*Primary of\s+no VM/) && !document.querySelector('dialog')?.close()`, card))
	w.press(card+" .fix", "Exit maintenance mode")
	w.press("dialog", "Exit maintenance mode")
	w.until(fmt.Sprintf(`says('%s', /Secondary of\s+%s/)`, card, pair.GuestName()))
}
