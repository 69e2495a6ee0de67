package boottest

import (
	"context"
	"fmt"
	"os"
	"testing"
	"time"

	"github.com/chromedp/chromedp"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/image/internal/emulated"
	"github.com/duet-ft/duet/image/lab"
)

// viewer is Chromium at a host's page, with the guest's screen open.
type viewer struct{ ctx context.Context }

const (
	stage = "dialog .stage"
	// browserPatience bounds a step of the browser's: the guest may have to boot meanwhile.
	browserPatience = time.Hour
)

// browse logs in to a host's web UI.
func browse(ctx context.Context, t *testing.T, l *lab.Lab, h *lab.Host) viewer {
	t.Helper()
	emulated.NeedTools(t, "chromium")
	address, err := l.Net.Forward("127.0.0.1:0", fmt.Sprintf("%s:%d", h.IP(), api.Port))
	if err != nil {
		t.Fatal(err)
	}
	options := append(chromedp.DefaultExecAllocatorOptions[:], chromedp.ExecPath("chromium"), chromedp.UserDataDir(t.TempDir()),
		chromedp.Flag("host-resolver-rules", "MAP * ~NOTFOUND, EXCLUDE 127.0.0.1, EXCLUDE localhost"),
		chromedp.IgnoreCertErrors, chromedp.WindowSize(1100, 900), chromedp.WSURLReadTimeout(browserPatience)) // a person compares the fingerprint
	if os.Geteuid() == 0 {
		options = append(options, chromedp.NoSandbox) // Chromium's needs a user of its own
	}
	ctx, cancel := chromedp.NewExecAllocator(ctx, options...)
	t.Cleanup(cancel)
	ctx, cancel = chromedp.NewContext(ctx)
	t.Cleanup(cancel)
	v := viewer{ctx}
	v.do(t, chromedp.Navigate("https://"+address+"/"), chromedp.SendKeys(chromedp.CSS("#password"), l.Password+"\r"))
	return v
}

// view opens the screen by the page of a host.
func (p *trial) view(t *testing.T, host string) viewer {
	t.Helper()
	v := browse(p.ctx, t, p.pair.Lab, p.pair.Host(host))
	v.until(t, `(vm) => {
		location.hash = '#/vms/' + vm;
		const button = [...document.querySelectorAll('button')].find((e) => e.checkVisibility() && e.textContent === 'Open screen');
		button?.click();
		return button !== undefined;
	}`, p.pair.GuestName())
	v.connected(t)
	return v
}

func (v viewer) do(t *testing.T, steps ...chromedp.Action[chromedp.Void]) {
	t.Helper()
	if err := chromedp.Do(v.ctx, steps...); err != nil {
		t.Fatalf("the browser: %v: %v", err, context.Cause(v.ctx))
	}
}

// until waits until a function of JavaScript returns true.
func (v viewer) until(t *testing.T, function string, args ...any) {
	t.Helper()
	v.do(t, func(ctx context.Context, target *chromedp.Target) (none chromedp.Void, err error) {
		_, err = chromedp.PollFunction[bool](function, chromedp.WithPollingArgs(args...),
			chromedp.WithPollingInterval(time.Second), chromedp.WithPollingTimeout(browserPatience))(ctx, target)
		return none, err
	})
}

// connected waits until the page has the screen, and notes its canvas. Each connection has a new one.
func (v viewer) connected(t *testing.T) {
	t.Helper()
	v.until(t, `(stage) => {
		const canvas = document.querySelector(stage + '[data-state=connected] canvas:not(.still)');
		if (!canvas || canvas === window.seen) return false;
		window.seen = canvas;
		return true;
	}`, stage)
}

// keys presses the keys of a text.
func (v viewer) keys(t *testing.T, text string) {
	t.Helper()
	v.do(t, chromedp.SendKeys(chromedp.CSS("dialog textarea"), text))
}

// shows waits until more than half of the picture has a colour of Linux's console: red, green and blue. The page may connect
// anew meanwhile, as it does when a slow host loses its copy.
func (v viewer) shows(t *testing.T, colour [3]int) {
	t.Helper()
	look := fmt.Sprintf(`((stage, colour) => {
		const canvas = document.querySelector(stage + '[data-state=connected] canvas:not(.still)');
		if (!canvas?.width) return 'the screen is ' + document.querySelector(stage)?.dataset.state;
		window.seen = canvas;
		const { data } = canvas.getContext('2d').getImageData(0, 0, canvas.width, canvas.height);
		let n = 0;
		for (let i = 0; i < data.length; i += 4) n += colour.every((c, k) => data[i + k] === c);
		return n > data.length / 8 ? '' : Math.round(40 * n / data.length) + ' tenths have that colour';
	})(%q, [%d, %d, %d])`, stage, colour[0], colour[1], colour[2])
	tick := time.NewTicker(time.Second)
	defer tick.Stop()
	for last, end := "", time.Now().Add(browserPatience); ; <-tick.C {
		var now string
		v.do(t, func(ctx context.Context, target *chromedp.Target) (none chromedp.Void, err error) {
			now, err = chromedp.Evaluate[string](look)(ctx, target)
			return none, err
		})
		switch {
		case now == "":
			return
		case time.Now().After(end):
			t.Fatalf("the browser doesn't show %v: %s", colour, now)
		case now != last:
			t.Log(now)
		}
		last = now
	}
}

// click clicks into the middle of the picture.
func (v viewer) click(t *testing.T) {
	t.Helper()
	v.do(t, chromedp.Click(chromedp.CSS(stage+" canvas:not(.still)")))
}
