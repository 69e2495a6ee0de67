package page_test

import (
	"context"
	"encoding/json"
	"net"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/chromedp/chromedp"
	"github.com/google/go-cmp/cmp"

	"github.com/duet-ft/duet/hvd/api/console"
	"github.com/duet-ft/duet/hvd/daemon/internal/monitor/status"
	"github.com/duet-ft/duet/image/tier"
)

// TestTerminal writes to the page's terminal and compares what is to be seen, the cursor in brackets.
func TestTerminal(t *testing.T) {
	tier.In(t, "slow")
	c := newClinic()
	addr, cert, _ := serve(t, c)
	b := start(t, c, addr, cert)
	for _, x := range []struct {
		name  string
		write []string
		want  string
	}{
		{"lines", []string{"login: ", "root\r\n", "$ "}, "login: root\n$ [ ]"},
		{"backspace", []string{"lss\b \b -l"}, "ls -l[ ]"},
		{"a carriage return writes over", []string{"10 %\r20 %\r100"}, "100[%]"},
		{"tabs", []string{"a\tb"}, "a       b[ ]"},
		{"a sequence that is cut", []string{"a\x1b", "[", "31", "mb\x1b[0mc"}, "abc[ ]"},
		{"a title isn't text", []string{"\x1b]0;root@db\x07$ \x1b[?2004h"}, "$ [ ]"},
		{"a command line that is edited", []string{"$ cat x\x1b[3D\x1b[P\x1b[1@b\x1b[K"}, "$ cab[ ]"},
		{"the screen is erased, and written from a place on", []string{"old\r\nold\x1b[H\x1b[J\x1b[2;3Hnew"}, "\n  new[ ]"},
		{"a long line goes on below", []string{strings.Repeat("x", 80), "y"}, strings.Repeat("x", 80) + "\ny[ ]"},
		{"a full line waits", []string{strings.Repeat("x", 80) + "\r\ny"}, strings.Repeat("x", 80) + "\ny[ ]"},
		{"what scrolls out is kept", []string{strings.Repeat("a\r\n", 30) + "b"}, strings.Repeat("a\n", 30) + "b[ ]"},
		{"a region scrolls by itself", []string{"top\r\n\x1b[2;3rA\x1b[2;1Ha\r\nb\r\nc"}, "Aop\nb\nc[ ]"},
		{"other letters", []string{"für 10 € 😀"}, "für 10 € 😀[ ]"},
		{"nonsense", []string{"\x1b[999;999H\x1b[99999A\x1b[99999@\x1b[99999L\x1b[99999M\x1b[99999P\x00\x7fx"}, strings.Repeat(" ", 79) + "[x]"},
	} {
		t.Run(x.name, func(t *testing.T) {
			text, err := json.Marshal(x.write)
			if err != nil {
				t.Fatal(err)
			}
			got, err := chromedp.Run(b.ctx, chromedp.Evaluate[string](`import('/terminal.js').then(({ Terminal }) => {
				const terminal = new Terminal();
				`+string(text)+`.forEach((text) => terminal.write(text));
				const [before, under, after] = terminal.text();
				return before + '[' + under + ']' + after;
			})`, chromedp.EvalAwaitPromise))
			if err != nil {
				t.Fatal(err)
			}
			if diff := cmp.Diff(x.want, got); diff != "" {
				t.Error(diff)
			}
		})
	}
	b.clean()
}

// Console connects to a guest that answers in capitals.
func (c *clinic) Console(ctx context.Context, name string) (net.Conn, error) {
	c.note("console of %s", name)
	return (&net.Dialer{}).DialContext(ctx, "unix", c.console)
}

// TestConsole types at the console of a VM, more than fits into a frame.
func TestConsole(t *testing.T) {
	tier.In(t, "slow")
	c := newClinic()
	c.console = filepath.Join(t.TempDir(), "console")
	var typed atomic.Uint64
	var guest *console.Server
	guest = console.New(1, func(_ context.Context, p []byte) (int, uint64, error) {
		if len(p) > 0 {
			guest.Output([]byte(strings.ToUpper(string(p))))
		}
		return len(p), typed.Add(uint64(len(p))), nil
	})
	guest.Output([]byte("patients login: "))
	if err := guest.Listen(c.console); err != nil {
		t.Fatal(err)
	}
	addr, cert, end := serve(t, c)
	b := start(t, c, addr, cert)
	b.logIn()
	c.change(func(f *status.Facts) { f.Partner.Serves = true })
	b.open("#/vms/x-ray")
	b.press("#views", "Open console") // of a VM on the other host, to which this one passes it on
	b.see(".terminal", "patients login:")
	b.press("dialog", "Close")
	b.open("#/vms/patients")
	b.press("#views", "Open console")
	b.see(".terminal", "patients login:")
	b.run("type", chromedp.KeyEvent("root\r"))
	b.see(".terminal", "patients login: ROOT")
	b.poll("paste a long line", `() => { document.querySelector('dialog form input').value = '0123456789'.repeat(600); return true; }`)
	b.press("dialog", "Enter")
	b.poll("the guest has all", `() => document.querySelector('.terminal').textContent.replace(/\n/g, '').includes('0123456789'.repeat(600))`)
	b.picture("console")
	end()
	b.see("dialog", "The console has ended")
	b.clean()
}
