package page_test

import (
	"context"
	"encoding/json"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"testing"
	"time"

	downloads "github.com/chromedp/cdproto/browser"
	"github.com/chromedp/cdproto/cdp"
	"github.com/chromedp/chromedp"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/image/tier"
)

// care answers for the clock, the logs, which go on, and the backup.
func (p *programs) care(mux *http.ServeMux, reply func(string, func(*http.Request) any)) {
	reply("GET /v1/clock", func(*http.Request) any {
		return api.Clock{Line: "0.4 ms off, by 1 of 2 time servers", Good: true, Servers: []api.ClockServer{
			{Name: "192.0.2.1", OffsetMS: -0.4, DelayMS: 1.25, Used: true}, {Name: "0.pool.ntp.org", Error: "no answer"},
		}}
	})
	mux.HandleFunc("GET /v1/logs", func(w http.ResponseWriter, r *http.Request) {
		at := time.Date(2026, 3, 2, 14, 2, 5, 0, time.Local)
		for n, text := range []string{"eth0: link up", "a <b>bold</b> word"} {
			_ = json.NewEncoder(w).Encode(api.LogLine{N: uint64(n), At: at, Program: "hvd", Level: 6, Text: text})
			_ = http.NewResponseController(w).Flush()
		}
		if r.URL.Query().Get("follow") != "" {
			<-r.Context().Done()
			p.clinic.note("the logs are closed")
		}
	})
	mux.HandleFunc("POST /v1/backup/sealed", func(w http.ResponseWriter, r *http.Request) {
		b, err := io.ReadAll(r.Body)
		p.clinic.note("back up %s, %v", b, err)
		_, _ = io.WriteString(w, "sealed")
	})
	reply("POST /v1/backup/restore", func(r *http.Request) any {
		f, _, err := r.FormFile("backup")
		if err != nil {
			return err.Error()
		}
		defer f.Close()
		b, err := io.ReadAll(f)
		p.clinic.note("restore %d bytes with %s, %v", len(b), r.FormValue("passphrase"), err)
		return api.Backup{Host: "old", At: time.Now()}
	})
}

// downloads has files go to a directory of the test's. The function that it returns waits until the next one is complete, and
// returns the content of the file with that name.
func (b *browser) downloads() func(name string) string {
	b.t.Helper()
	dir, events := b.t.TempDir(), true
	progress := chromedp.Events(b.ctx, downloads.DownloadProgress)
	b.run("have files go to "+dir, func(ctx context.Context, t *chromedp.Target) (none chromedp.Void, err error) {
		_, err = cdp.Call(ctx, t, downloads.SetDownloadBehavior, downloads.SetDownloadBehaviorParams{
			Behavior: downloads.SetDownloadBehaviorBehaviorAllow, DownloadPath: dir, EventsEnabled: &events,
		})
		return none, err
	})
	return func(name string) string {
		b.t.Helper()
		for e, err := range progress {
			if err != nil {
				b.t.Fatal(err)
			}
			if e.State == downloads.DownloadProgressStateCompleted {
				break
			}
		}
		text, err := os.ReadFile(filepath.Join(dir, name))
		if err != nil {
			b.t.Fatal(err)
		}
		return string(text)
	}
}

// TestCare looks at the clock and the logs, keeps a backup, restores one and restarts the host.
func TestCare(t *testing.T) {
	tier.In(t, "slow")
	c := newClinic()
	p := programs{clinic: c, update: api.Update{Version: "1.4", Phase: api.UpdateIdle}}
	p.serve(t)
	addr, cert, _ := serve(t, c)
	b := start(t, c, addr, cert)
	b.logIn()
	b.open("#/hosts")
	b.see("#clock", "0.4 ms off, by 1 of 2 time servers")
	b.press("#clock", "Time servers")
	b.see("#clock", "-0.4 ms ahead, 1.3 ms away")

	b.press("#keep", "Show logs")
	b.see("dialog .terminal", "2026-03-02 14:02:05  hvd       a <b>bold</b> word")
	b.picture("logs")
	b.press("dialog", "Close")
	b.poll("the host hears that nobody reads any more", `() => !document.querySelector('dialog')`)

	downloaded := b.downloads()
	b.press("#keep", "Download backup")
	b.write("dialog [name=passphrase]", "correct horse battery")
	b.write("dialog [name=again]", "correct horse battery!")
	b.press("dialog", "Download")
	b.see("dialog .error", "These are two different passphrases.")
	b.write("dialog [name=again]", "correct horse battery")
	b.picture("backup")
	b.press("dialog", "Download")
	b.see("dialog", "anna.backup is with your browser's downloads.")
	if got := downloaded("anna.backup"); got != "sealed" {
		t.Errorf("the backup is %q", got)
	}
	b.press("dialog", "Close")

	b.press("#keep", "Restore backup")
	b.choose("dialog [name=backup]", 3000)
	b.write("dialog [name=passphrase]", "correct horse battery")
	b.run("tick the box", chromedp.Click(chromedp.CSS("dialog [type=checkbox]")))
	b.press("dialog", "Restore")
	b.see("dialog", "This host restarts, and is then host old")
	b.press("dialog", "Close")

	b.press("#hosts", "Restart host")
	b.see("dialog", "Its VMs switch over to host bert first")
	b.press("dialog", "Restart")
	b.see("dialog", "Host anna restarts as soon as it can.")
	b.press("dialog", "Close")
	b.see("#update", "This host restarts once its VMs have left it.")
	b.tells(`the logs are closed, back up {"passphrase":"correct horse battery"}, <nil>, restore 3000 bytes with correct horse battery, <nil>, restart, `)
	b.clean()
}
