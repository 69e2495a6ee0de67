package page_test

import (
	"context"
	"testing"

	"github.com/chromedp/cdproto/cdp"
	"github.com/chromedp/cdproto/emulation"
	"github.com/chromedp/chromedp"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/daemon/esxitest"
	"github.com/duet-ft/duet/hvd/daemon/internal/monitor/status"
	"github.com/duet-ft/duet/hvd/daemon/ops"
	"github.com/duet-ft/duet/hvd/daemon/server"
	"github.com/duet-ft/duet/image/tier"
)

func TestImportFromESXi(t *testing.T) {
	tier.In(t, "slow")
	c, esxi, asked := newClinic(), esxitest.Start(t), make(chan api.ESXiImport, 1)
	from := esxi.Source
	c.change(func(f *status.Facts) { f.Host.SATA = "ok" })
	esxi.Change(func() {
		const vmx = "[store 1] My VM/My VM.vmx"
		esxi.Files[vmx] = append(esxi.Files[vmx], "guestOS = windows2019srv-64\nethernet0.present = TRUE\nethernet0.networkName = <b>Büro=1\n"...)
	})
	addr, cert, _ := serve(t, c, func(cfg *server.Config) {
		server.RegisterESXi(cfg.Operations, nil)
		ops.ImportESXi.Register(cfg.Operations, func(_ context.Context, r api.ESXiImport) (api.Job, error) {
			asked <- r
			return api.Job{ID: "j", Kind: api.JobImport, VM: r.VM, State: api.JobRunning}, nil
		})
	})
	b := start(t, c, addr, cert)
	b.run("be in Chicago", chromedp.Action[chromedp.Void](func(ctx context.Context, t *chromedp.Target) (none chromedp.Void, err error) {
		_, err = cdp.Call(ctx, t, emulation.SetTimezoneOverride, emulation.SetTimezoneOverrideParams{TimezoneID: "America/Chicago"})
		return none, err
	}))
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
	b.see("dialog", "The guest is Windows")
	b.see("dialog li", "It will not boot: ")
	b.see("dialog label", "VLAN for the network “<b>Büro=1”")
	b.write("dialog [name=network-0]", "20")
	b.press("dialog", "Import")
	b.press("dialog", "Back")
	b.see("dialog", "Nothing was imported.")
	if len(asked) > 0 {
		t.Fatal("the import began without a yes")
	}
	b.press("dialog", "Import")
	b.press("dialog", "Copy it anyway")
	b.closed()
	r := <-asked
	if p := r.Options.Patch; p["disk_bus"] != "sata" || p["protection"] != "checkpoints" || p["rtc"] != "America/Chicago" || r.Options.VLANs["<b>Büro=1"] != 20 {
		t.Errorf("%+v", r.Options)
	}
	if r.VM != "my-vm" || r.From.Password != from.Password || r.From.Fingerprint == "" || r.Options.Patch["memory_mib"] != 64.0 {
		t.Errorf("%+v", r)
	}
}
