package page_test

import (
	"context"
	"testing"

	"github.com/chromedp/chromedp"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/daemon/esxitest"
	"github.com/duet-ft/duet/hvd/daemon/ops"
	"github.com/duet-ft/duet/hvd/daemon/server"
	"github.com/duet-ft/duet/image/tier"
)

func TestImportFromESXi(t *testing.T) {
	tier.In(t, "web-ui")
	c, from, asked := newClinic(), esxitest.Start(t).Source, make(chan api.ESXiImport, 1)
	addr, cert, _ := serve(t, c, func(cfg *server.Config) {
		server.RegisterESXi(cfg.Operations, nil)
		ops.ImportESXi.Register(cfg.Operations, func(_ context.Context, r api.ESXiImport) (api.Job, error) {
			asked <- r
			return api.Job{ID: "j", Kind: api.JobImport, VM: r.VM, State: api.JobRunning}, nil
		})
	})
	b := start(t, c, addr, cert)
	b.logIn()
	b.press("#page", "Import VM")
	b.write("dialog [name=url]", from.URL)
	b.press("dialog", "Inspect")
	b.see("dialog", "SHA-256 fingerprint")
	b.write("dialog [name=password]", from.Password)
	b.holds("the fingerprint has to be confirmed", `!document.querySelector('dialog form').checkValidity()`)
	b.run("confirm it", chromedp.Click(chromedp.CSS("dialog [type=checkbox]")))
	b.press("dialog", "Log in")
	b.see("dialog", "It has 2 disks: 20 MiB, 1 MiB.")
	b.press("dialog", "Import")
	b.closed()
	if r := <-asked; r.VM != "my-vm" || r.From.Password != from.Password || r.From.Fingerprint == "" || r.Options.Patch["memory_mib"] != 64.0 {
		t.Errorf("%+v", r)
	}
}
