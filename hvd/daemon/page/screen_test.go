package page_test

import (
	"bytes"
	"context"
	"crypto/sha256"
	"fmt"
	"io/fs"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/chromedp/cdproto/cdp"
	"github.com/chromedp/cdproto/input"
	"github.com/chromedp/chromedp"
	"github.com/chromedp/chromedp/kb"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/daemon/internal/monitor/status"
	"github.com/duet-ft/duet/hvd/screen"
	"github.com/duet-ft/duet/image/tier"
)

func TestNoVNCIsUnchanged(t *testing.T) {
	sum := sha256.New()
	err := filepath.WalkDir("files/novnc", func(path string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() {
			return err
		}
		b, err := os.ReadFile(path)
		fmt.Fprintf(sum, "%s %d\n%s", strings.Replace(path, "third_party", "vendor", 1), len(b), b)
		return err
	})
	if got := fmt.Sprintf("%x", sum.Sum(nil)); err != nil || got != "ddd6427ddabf6d541eb68ea8c65ab066797f8303aefe4e1106f9c3a3d39fe8d4" {
		t.Errorf("files/novnc has the sum %s (%v): it is renewed as a whole, as go doc says", got, err)
	}
}

func (c *clinic) Screen(ctx context.Context, name string) (net.Conn, error) {
	conn, err := (&net.Dialer{}).DialContext(ctx, "unix", c.screen)
	if err != nil {
		return nil, api.Errorf(http.StatusConflict, "VM %s doesn't run on this host", name)
	}
	return conn, nil
}

// desk is a guest with a screen. It notes keys as +code and -code, and where a button is down.
type desk struct {
	t    *testing.T
	news chan struct{}

	mu      sync.Mutex
	picture screen.Picture
	got     []string
}

// pattern is the colour that a desk shows at a place. Its tiles are plain, striped with few colours and with many, and noisy, so that
// each way to encode one is used.
const pattern = `(x, y) => [0x2050a0, x % 2 * 0xffffff, x % 3 * 0x400000, x % 11 * 0x001700, y * 0x010305, x * 7919 + y * 104729][(x >> 6) % 6] & 0xffffff`

func (d *desk) draw(width, height int) {
	var b bytes.Buffer
	for y := range height {
		for x := range width {
			c := []int{0x2050a0, x % 2 * 0xffffff, x % 3 * 0x400000, x % 11 * 0x001700, y * 0x010305, x*7919 + y*104729}[x>>6%6]
			b.Write([]byte{byte(c), byte(c >> 8), byte(c >> 16), 0})
		}
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	d.picture = screen.Picture{Width: width, Height: height, Stride: 4 * width, Pixels: b.Bytes()}
}

func (d *desk) Picture() screen.Picture {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.picture
}

func (d *desk) Barrier(context.Context) error { return nil }

func (d *desk) Key(_ context.Context, code uint8, down bool) error {
	d.note(fmt.Sprintf("%s%02x", map[bool]string{true: "+", false: "-"}[down], code))
	return nil
}

func (d *desk) Point(_ context.Context, x, y uint16, buttons uint8) error {
	if buttons != 0 {
		d.note(fmt.Sprintf("button %d at %.1f,%.1f", buttons, float64(x)/32767, float64(y)/32767))
	}
	return nil
}

func (d *desk) note(what string) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.got = append(d.got, what)
	select {
	case d.news <- struct{}{}:
	default:
	}
}

// take waits for as much input as want is, and returns and forgets all there is.
func (d *desk) take(want string) string {
	for limit := time.After(patience); ; {
		d.mu.Lock()
		got := strings.Join(d.got, " ")
		if len(got) >= len(want) {
			d.got = nil
			d.mu.Unlock()
			return got
		}
		d.mu.Unlock()
		select {
		case <-d.news:
		case <-limit:
			return got
		}
	}
}

func (d *desk) gets(want string) {
	d.t.Helper()
	if got := d.take(want); got != want {
		d.t.Fatalf("the guest got %q, want %q", got, want)
	}
}

// listen has the guest run, until the server is closed.
func (d *desk) listen(c *clinic) *screen.Server {
	s := screen.New("patients", d)
	if err := s.Listen(c.screen); err != nil {
		d.t.Fatal(err)
	}
	d.t.Cleanup(s.Close)
	return s
}

// atScreen opens the screen of VM patients. It also returns the screen's server, and what ends the host.
func atScreen(t *testing.T) (*browser, *desk, *screen.Server, func()) {
	c, d := newClinic(), &desk{t: t, news: make(chan struct{}, 1)}
	c.screen = filepath.Join(t.TempDir(), "s")
	c.change(func(f *status.Facts) { f.VMs[0].Screen, f.VMs[2].Screen, f.Partner.Serves = true, true, true })
	d.draw(650, 410)
	s := d.listen(c)
	addr, cert, end := serve(t, c)
	b := start(t, c, addr, cert)
	b.logIn()
	b.open("#/vms/training")
	b.holds("a VM that is off offers no screen", `!document.body.innerText.includes('Open screen')`)
	b.open("#/vms/patients")
	b.holds("noVNC isn't loaded yet", `!performance.getEntriesByType('resource').some((e) => e.name.includes('novnc'))`)
	b.press("#views", "Open screen")
	b.shows(650, 410)
	return b, d, s, end
}

// shows waits until the screen has each pixel of the pattern.
func (b *browser) shows(width, height int) {
	b.t.Helper()
	b.poll("the picture", `(width, height) => {
		const canvas = document.querySelector('.stage[data-state=connected] canvas');
		if (canvas?.width !== width || canvas.height !== height) return false;
		const p = canvas.getContext('2d').getImageData(0, 0, width, height).data, want = `+pattern+`;
		for (let i = 0; i < width * height; i++) {
			if ((p[4 * i] << 16 | p[4 * i + 1] << 8 | p[4 * i + 2]) !== want(i % width, Math.floor(i / width))) return false;
		}
		return true;
	}`, width, height)
}

// send is a step that calls a command of the browser's.
func send[P, R any](command cdp.Command[P, R], params P) chromedp.Action[chromedp.Void] {
	return func(ctx context.Context, t *chromedp.Target) (none chromedp.Void, err error) {
		_, err = cdp.Call(ctx, t, command, params)
		return none, err
	}
}

// paste puts a text into the screen's field at once.
func (b *browser) paste(text string) {
	b.t.Helper()
	b.run("paste", chromedp.Focus(chromedp.CSS(".screen textarea")), send(input.InsertText, input.InsertTextParams{Text: text}))
}

func TestScreen(t *testing.T) {
	tier.In(t, "slow")
	b, d, _, _ := atScreen(t)
	b.run("type", chromedp.KeyEvent("a"+kb.Escape+kb.Tab+kb.ArrowUp))
	d.gets("+1e -1e +01 -01 +0f -0f +c8 -c8")
	b.run("the z of a German keyboard", send(input.DispatchKeyEvent, input.DispatchKeyEventParams{Type: "keyDown", Key: "z", Code: "KeyY"}))
	d.gets("+15")
	b.run("leave with a key down", send(input.DispatchKeyEvent, input.DispatchKeyEventParams{Type: "keyDown", Key: "]", Code: "BracketRight", Modifiers: 2}))
	d.gets("-15")
	b.run("click", chromedp.Click(chromedp.CSS(".stage canvas")), chromedp.KeyEvent("a"))
	d.gets("button 1 at 0.5,0.5 +1e -1e")
	b.press("dialog", "Ctrl-Alt-Del")
	d.gets("+1d +38 +d3 -d3 -38 -1d")

	b.paste("für")
	b.see("dialog .error", "a US keyboard has no key for “ü”")
	b.paste(strings.Repeat("x", 10001))
	b.see("dialog .error", "more than 10,000 characters")
	b.paste("A1\n")
	d.gets("+2a +1e -2a -1e +02 -02 +1c -1c")
	began := time.Now()
	b.paste(strings.Repeat("a", 26))
	if d.gets(strings.TrimSpace(strings.Repeat("+1e -1e ", 26))); time.Since(began) < 25*20*time.Millisecond {
		t.Errorf("26 characters were typed in %v", time.Since(began))
	}

	// As on a phone.
	b.press(".keys", "Ctrl")
	b.paste("c")
	d.gets("+1d +2e -2e -1d")
	for _, word := range []string{"a", "as", "ad"} {
		b.run("compose", send(input.ImeSetComposition, input.ImeSetCompositionParams{Text: word, SelectionStart: int64(len(word)), SelectionEnd: int64(len(word))}))
	}
	b.paste("ad")
	b.run("erase", chromedp.KeyEvent(kb.Backspace))
	d.gets("+1e -1e +1f -1f +0e -0e +20 -20 +0e -0e")

	d.draw(1024, 768)
	b.shows(1024, 768)
	b.picture("screen")
	b.run("a phone", chromedp.EmulateViewport(320, 700))
	b.poll("all of the picture fits", `() => document.querySelector('.stage canvas').getBoundingClientRect().right <= 320`)
	if bad, err := chromedp.Run(b.ctx, chromedp.Evaluate[[]string](unreadable)); err != nil || len(bad) > 0 {
		t.Errorf("on a phone: %q, %v", bad, err)
	}
	b.press("dialog", "Actual size")
	b.poll("a part of it, pixel by pixel", `() => { const c = document.querySelector('.stage canvas'); return c.width < 320 && c.width === c.clientWidth; }`)
	b.run("a desk", chromedp.EmulateViewport(1100, 900), chromedp.Click(chromedp.CSS(".keys button:last-child")))
	b.poll("full screen", `() => document.fullscreenElement?.contains(document.activeElement) === true`)
	b.clean()
}

// TestScreenGoesOn cuts the connection as a failover does, and at last ends the host.
func TestScreenGoesOn(t *testing.T) {
	tier.In(t, "slow")
	b, d, s, end := atScreen(t)
	s.Close()
	b.see("dialog [role=status]", "Connecting again … VM patients doesn't run on this host")
	b.poll("the last picture stays", `() => document.querySelector('.stage .still')?.width === 650`)
	b.run("type meanwhile", chromedp.KeyEvent("a"))
	d.draw(640, 480)
	s = d.listen(b.host)
	b.shows(640, 480)
	b.run("go on typing", chromedp.KeyEvent("s"))
	d.gets("+1e -1e +1f -1f")

	b.paste(strings.Repeat("a", 9000))
	d.take("+1e")
	s.Close()
	b.see("dialog .error", "The rest of it was left out.")
	b.run("type, and wait for long", chromedp.KeyEvent("d"), chromedp.Evaluate[chromedp.Void](`{ const now = Date.now; Date.now = () => now() + 16000; }`))
	d.take("")
	d.listen(b.host)
	b.shows(640, 480)
	b.paste("s")
	d.gets("+1f -1f")

	end()
	b.see("dialog .error a", "Open the web UI of host bert")
	b.press("dialog", "Close")
	b.clean()
}
