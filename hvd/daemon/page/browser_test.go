package page_test

import (
	"context"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"encoding/base64"
	"flag"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/chromedp/cdproto/cdp"
	"github.com/chromedp/cdproto/emulation"
	"github.com/chromedp/chromedp"

	"github.com/duet-ft/duet/hvd/daemon/internal/users/audit"
	"github.com/duet-ft/duet/hvd/daemon/ops/opstest"
	"github.com/duet-ft/duet/hvd/daemon/server"
	"github.com/duet-ft/duet/hvd/hostkey"
)

// shots is where pictures of the page go, for whoever changes how it looks: go test ./hvd/daemon/page -shots DIR
var shots = flag.String("shots", "", "directory for pictures of the page")

const password = "abcdefghijklmnop"

// patience bounds a step of a test: a busy machine starts a browser slowly.
const patience = 5 * time.Minute

// browser is Chromium at the page of a host.
type browser struct {
	t    *testing.T
	ctx  context.Context
	host *clinic

	mu       sync.Mutex
	problems []string // what its console said
}

// serve runs the host's real server over a backend, and returns its address, its certificate for browsers and what ends it.
func serve(t *testing.T, c *clinic, with ...func(*server.Config)) (addr string, cert tls.Certificate, end func()) {
	t.Helper()
	key := hostkey.New()
	own, err := hostkey.Certificate(key)
	if err != nil {
		t.Fatal(err)
	}
	if cert, err = hostkey.BrowserCertificate(key); err != nil {
		t.Fatal(err)
	}
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan error, 1)
	log := audit.Open(t.TempDir(), func(string) {})
	t.Cleanup(log.Close)
	cfg := server.Config{
		Certificate: own, Browsers: &cert, Token: "for programs", Password: func() string { return password },
		Operations: opstest.Table(c, monitor{clinic: c}), Services: c.services, Log: func(string) {}, Users: c.users,
		Audit: log,
	}
	for _, change := range with {
		change(&cfg)
	}
	go func() { done <- server.Serve(ctx, l, cfg) }()
	var once sync.Once
	end = func() {
		once.Do(func() {
			cancel()
			if err := <-done; err != nil {
				t.Error(err)
			}
		})
	}
	t.Cleanup(end)
	return l.Addr().String(), cert, end
}

// start opens the page in Chromium, which trusts the host's certificate for browsers and no other. Without Chromium the
// test is skipped.
func start(t *testing.T, c *clinic, addr string, shown tls.Certificate) *browser {
	t.Helper()
	if testing.Short() {
		t.Skip("skipped with -short: starts a browser")
	}
	path := ""
	for _, name := range []string{"chromium", "chromium-headless-shell", "google-chrome"} {
		if found, err := exec.LookPath(name); err == nil && path == "" {
			path = found
		}
	}
	if path == "" {
		t.Skip("Chromium is missing: install the package chromium")
	}
	cert, err := x509.ParseCertificate(shown.Certificate[0])
	if err != nil {
		t.Fatal(err)
	}
	_, port, _ := net.SplitHostPort(addr)
	pin := sha256.Sum256(cert.RawSubjectPublicKeyInfo)
	options := append(chromedp.DefaultExecAllocatorOptions[:], chromedp.ExecPath(path), chromedp.UserDataDir(t.TempDir()),
		chromedp.Flag("ignore-certificate-errors-spki-list", base64.StdEncoding.EncodeToString(pin[:])),
		chromedp.Flag("host-resolver-rules", "MAP duet 127.0.0.1"),
		chromedp.WindowSize(1280, 900), chromedp.WSURLReadTimeout(patience))
	if os.Geteuid() == 0 {
		options = append(options, chromedp.NoSandbox) // Chromium's needs a user of its own
	}
	ctx, cancel := chromedp.NewExecAllocator(context.Background(), options...)
	t.Cleanup(cancel)
	ctx, cancel = chromedp.NewContext(ctx)
	t.Cleanup(cancel)
	b := &browser{t: t, ctx: ctx, host: c}
	messages := chromedp.Console(ctx)
	if err := chromedp.Do(ctx); err != nil {
		t.Fatalf("Chromium doesn't start: %v", err)
	}
	go func() {
		for m, err := range messages {
			if err != nil {
				return // it is over
			}
			b.hear(m)
		}
	}()
	b.run("the page opens", chromedp.Navigate("https://localhost:"+port+"/"), chromedp.WaitVisible(chromedp.CSS("#password")))
	return b
}

// hear keeps what a developer would see in red: exceptions, and what the security policy refused.
func (b *browser) hear(m chromedp.ConsoleMessage) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if (m.IsException() || m.Type == "error") && m.Source != "network" { // requests that fail are what some tests are about
		b.problems = append(b.problems, m.String())
	}
}

// run does steps within patience.
func (b *browser) run(what string, steps ...chromedp.Action[chromedp.Void]) {
	b.t.Helper()
	ctx, cancel := context.WithTimeout(b.ctx, patience)
	defer cancel()
	if err := chromedp.Do(ctx, steps...); err != nil {
		after, cancel := context.WithTimeout(b.ctx, 5*time.Second)
		defer cancel()
		text, _ := chromedp.Run(after, chromedp.Evaluate[string](`document.body.innerText`)) // helps to see why
		b.t.Fatalf("%s: %v; the page says\n%s\n%q", what, err, text, b.problems)
	}
}

// poll waits until a function of JavaScript returns true.
func (b *browser) poll(what, function string, args ...any) {
	b.t.Helper()
	b.run(what, func(ctx context.Context, t *chromedp.Target) (none chromedp.Void, err error) {
		_, err = chromedp.PollFunction[bool](function, chromedp.WithPollingArgs(args...),
			chromedp.WithPollingInterval(50*time.Millisecond), chromedp.WithPollingTimeout(patience))(ctx, t)
		return none, err
	})
}

// holds fails the test unless an expression of JavaScript is true now.
func (b *browser) holds(what, expression string) {
	b.t.Helper()
	if is, err := chromedp.Run(b.ctx, chromedp.Evaluate[bool](expression)); err != nil || !is {
		b.t.Errorf("want that %s (%v)", what, err)
	}
}

// open goes to the address of a view.
func (b *browser) open(address string) {
	b.t.Helper()
	b.poll("open "+address, `(address) => {
		if (location.hash === address) return true;
		return new Promise((done) => { addEventListener('hashchange', () => done(true), { once: true }); location.hash = address; });
	}`, address)
}

// see waits until an element says a text.
func (b *browser) see(selector, text string) {
	b.t.Helper()
	b.poll("see "+text, `(selector, text) => [...document.querySelectorAll(selector)].some((e) => e.checkVisibility() && e.innerText.includes(text))`,
		selector, text)
}

// press clicks on the button or link within an element that has that text.
func (b *browser) press(within, text string) {
	b.t.Helper()
	b.poll("press "+text, `(within, text) => {
		const button = [...document.querySelectorAll(within)].flatMap((e) => [...e.querySelectorAll('button, summary, a')])
			.find((e) => e.checkVisibility() && !e.disabled && e.innerText.trim() === text);
		button?.focus();
		button?.click();
		return button !== undefined;
	}`, within, text)
}

// unfold opens the line within an element that has a text in it.
func (b *browser) unfold(within, text string) {
	b.t.Helper()
	b.poll("unfold "+text, `(within, text) => {
		const line = [...document.querySelectorAll(within + ' summary')].find((e) => e.checkVisibility() && e.innerText.includes(text));
		line?.focus();
		line?.click();
		return line !== undefined;
	}`, within, text)
}

// write replaces the text of a field, as somebody who types.
func (b *browser) write(selector, text string) {
	b.t.Helper()
	b.poll("select "+selector, `(selector) => { const e = document.querySelector(selector); e?.focus(); e?.select(); return !!e; }`, selector)
	b.run("write "+text, chromedp.SendKeys(chromedp.CSS(selector), text))
}

// tick ticks the box in a dialog.
func (b *browser) tick() {
	b.t.Helper()
	b.run("tick the box", chromedp.Click(chromedp.CSS("dialog [type=checkbox]")))
}

// choose gives a field a file of that many zeros.
func (b *browser) choose(selector string, size int) {
	b.t.Helper()
	b.chooseFile(selector, make([]byte, size))
}

func (b *browser) chooseFile(selector string, content []byte) {
	b.t.Helper()
	path := filepath.Join(b.t.TempDir(), "file.gaf")
	if err := os.WriteFile(path, content, 0o600); err != nil {
		b.t.Fatal(err)
	}
	b.run("choose a file", chromedp.SetUploadFiles(chromedp.CSS(selector), []string{path}))
}

// tells compares what the page had the host do since the last time.
func (b *browser) tells(want string) {
	b.t.Helper()
	if told := b.host.told(); told != want {
		b.t.Errorf("the host was told %s, want %s", told, want)
	}
}

// logIn opens the page with the right password.
func (b *browser) logIn() {
	b.t.Helper()
	b.logInWith(password)
}

func (b *browser) logInWith(secret string) {
	b.t.Helper()
	b.run("wait for the login", chromedp.WaitVisible(chromedp.CSS("#password")))
	b.write("#password", secret+"\r")
	b.run("log in", chromedp.WaitVisible(chromedp.CSS("#page")))
}

// picture keeps the whole page as it looks: in light, dark and on a phone. Without -shots it does nothing.
func (b *browser) picture(name string) {
	b.t.Helper()
	if *shots == "" {
		return
	}
	for _, look := range []struct {
		name, scheme  string
		width, height int64
	}{{"light", "light", 1280, 900}, {"dark", "dark", 1280, 900}, {"phone", "light", 390, 844}, {"phone-dark", "dark", 390, 844}} {
		b.lookAt(look.width, look.height, look.scheme)
		png, err := chromedp.Run(b.ctx, chromedp.FullScreenshot(100))
		if err != nil {
			b.t.Fatal(err)
		}
		if err := os.WriteFile(filepath.Join(*shots, name+"-"+look.name+".png"), png, 0o644); err != nil {
			b.t.Fatal(err)
		}
	}
	b.run("as before", chromedp.EmulateViewport(1280, 900), prefer("light"))
}

// lookAt changes the window, and waits until the page is drawn in it.
func (b *browser) lookAt(width, height int64, scheme string) {
	b.t.Helper()
	b.run("change the window", chromedp.EmulateViewport(width, height), prefer(scheme),
		chromedp.Evaluate[chromedp.Void](`new Promise((drawn) => requestAnimationFrame(() => requestAnimationFrame(drawn)))`, chromedp.EvalAwaitPromise))
}

// prefer has the browser say that its user likes light or dark pages, and nothing that moves.
func prefer(scheme string) chromedp.Action[chromedp.Void] {
	return func(ctx context.Context, t *chromedp.Target) (none chromedp.Void, err error) {
		_, err = cdp.Call(ctx, t, emulation.SetEmulatedMedia, emulation.SetEmulatedMediaParams{Features: []*emulation.MediaFeature{
			{Name: "prefers-color-scheme", Value: scheme}, {Name: "prefers-reduced-motion", Value: "reduce"},
		}})
		return none, err
	}
}

// clean fails the test if the browser complained.
func (b *browser) clean() {
	b.t.Helper()
	b.mu.Lock()
	defer b.mu.Unlock()
	if len(b.problems) > 0 {
		b.t.Errorf("the browser's console:\n%s", strings.Join(b.problems, "\n"))
	}
}
