package page_test

import (
	"strings"
	"testing"

	"github.com/chromedp/chromedp"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/daemon/internal/monitor/status"
	"github.com/duet-ft/duet/image/tier"
)

const withVolume = `"volume": {"portal": "192.0.2.5", "target": "iqn.2026-01.example:duet", "lun": 0, "user": "duet", "secret": "the-old-secret"}`

// at waits until the setup shows a step.
func (b *browser) at(step string) {
	b.t.Helper()
	b.see("#setup h2", step)
}

// forget makes it another browser, but for the login.
func (b *browser) forget() {
	b.t.Helper()
	b.run("forget", chromedp.Evaluate[chromedp.Void](`localStorage.clear()`))
	b.reload()
}

// staysAtOverview expects that the setup doesn't open, once the settings are known.
func (b *browser) staysAtOverview() {
	b.t.Helper()
	b.open("#/settings")
	b.see("#settings", "Networks")
	b.open("#/")
	b.holds("the overview shows", `document.querySelector('#diagram').checkVisibility()`)
}

func (b *browser) findUnits(portal string) {
	b.t.Helper()
	b.write(`#setup [name="volume.portal"]`, portal)
	b.press("#setup", "Find LUNs")
}

func TestFirstStart(t *testing.T) {
	tier.In(t, "slow")
	c := newClinic()
	c.change(func(f *status.Facts) {
		f.Host.Peer, f.Host.Session, f.Host.Volume, f.Partner, f.VMs = "", "", "no volume: host.json names none", nil, nil
		f.Host.Heard = []api.Heard{{Name: "bert", NIC: "eth1", Shows: true}}
		f.Host.Trouble, f.Host.TroubleReason = "no host.json: this host isn't set up yet", api.ReasonBadSettings
	})
	h, b := withHosts(t, c, `{}`)
	h.change(func() { h.stored["anna"]["name"], h.stored["bert"]["name"] = "duet-c29ad7", "duet-0a1b2c" })
	b.logIn()
	look := func(name string) {
		t.Helper()
		b.readable(name)
		b.picture("setup-" + name)
	}

	name := func(host string) {
		t.Helper()
		b.at("Host names")
		b.write("#setup [name=name]", " "+strings.ToUpper(host)+"\r")
		b.press("dialog", "Apply")
		b.closed()
	}

	b.see(`#now[data-state="off"]`, "Host anna isn't set up yet.")
	b.holds("no heading level is skipped", `document.querySelector('#setup :is(h2, h3, h4)').matches('h2')`)
	look("names")
	name("anna")
	b.at("Password")
	b.tells(`anna {"name":"anna"}`)
	h.change(func() { h.state["anna"].Restart = nil })
	c.change(func(f *status.Facts) { f.Host.Trouble, f.Host.TroubleReason = "", "" })
	b.write("#setup [name=password]", "correct horse ")
	b.write("#setup [name=again]", "correct house\r")
	b.see("#setup .error", "The two passwords differ.")
	look("password")
	b.run("watch for the login", chromedp.Evaluate[chromedp.Void](`new MutationObserver(() => {
		if (!document.querySelector('#login').hidden) throw new Error('the new password has logged the user out');
	}).observe(document.querySelector('#login'), { attributes: true })`))
	b.write("#setup [name=again]", "correct horse\r")
	b.at("Pairing")
	b.tells(`anna {"password":"correct horse"}`)

	b.forget()
	b.see("#setup", "Host bert is at the other end of the cable")
	b.write("#setup [name=code]", "0000-0000\r")
	b.see("#setup .error", "no host shows the code 0000-0000")
	b.write("#setup [name=code]", " 4711-0815\r")
	name("bert")
	b.at("Networks")
	b.tells(`pair "0000-0000", pair "4711-0815", bert {"name":"bert"}`)
	h.change(func() { h.state["bert"].Restart = nil })

	b.press(`#setup [data-host="bert"]`, "Edit")
	b.press("dialog", "More options")
	b.write("dialog [name=mtu]", "9000\r")
	b.see(`#setup [data-host="bert"]`, "MTU: 9000")
	b.tells(`bert {"mtu":9000}`)
	look("networks")
	b.press("#setup", "Continue")

	formatsLUN(b, look)

	b.forget()
	b.at("Update key")
	b.press("#setup", "Skip this step")
	b.at("Alerts")
	b.press(`#setup [data-group="mail"]`, "Edit")
	b.write(`dialog [name="alerts.mail.server"]`, "smtp.example.org")
	b.write(`dialog [name="alerts.mail.from"]`, "duet@example.org")
	b.write(`dialog [name="alerts.mail.to"]`, `"Lee, Ann" <ann@example.org>;it@example.org`+"\r")
	b.see("#setup", `To: "Lee, Ann" <ann@example.org>, it@example.org`)
	b.closed()
	look("alerts")
	b.press("#setup", "Send test alert")
	b.press("dialog", "Cancel")
	b.closed()
	b.press("#setup", "Continue")
	offersBackups(b)
	b.at("First VM")
	b.reload()
	b.at("First VM")
	b.see(`[data-step="key"]`, "skipped")
	b.press("#setup", "Create VM")
	b.write("dialog [name=name]", "training\r")
	b.press("dialog", "Close")
	b.host.told()
	vms := newClinic().facts.VMs
	c.change(func(f *status.Facts) { f.VMs = vms[2:] })
	b.see("#setup", "Import disk image")
	look("vm")
	b.press("#setup", "Start")
	b.press("dialog", "Close")
	b.tells("POST training/start")
	c.change(func(f *status.Facts) { f.VMs = vms[:1] })
	b.at("Setup is done, but for the skipped steps")
	addsKeyLater(b)
	b.clean()
}

func formatsLUN(b *browser, look func(string)) {
	b.at("Storage")
	b.findUnits("192.0.2.6")
	b.see("#setup .error", "192.0.2.6 doesn't answer")
	b.findUnits(" 192.0.2.5")
	b.see(".units", "iqn.2026-01.example:<b>locked authentication failed")
	b.press(".units li:nth-child(3)", "Check")
	b.see("#setup", "This LUN holds other data")
	b.poll("no way to use it", `() => !/Format|Use /.test(document.querySelector('#setup').innerText)`)
	b.press(".units li:nth-child(2)", "Check")
	b.see("#setup", "a power cut at the target may lose writes")
	b.press("#setup", "Full report")
	b.see("#setup details .findings", "1 TiB")
	look("storage")
	b.press("#setup", "Format")
	b.press("dialog", "Format") // without the tick
	b.press("dialog", "Cancel")
	b.closed()
	b.tells("")
	b.press("#setup", "Format")
	b.tick()
	b.press("dialog", "Format")
	b.at("Update key")
	const unit = `{"lun":0,"portal":"192.0.2.5","target":"iqn.2026-01.example:duet"}`
	b.tells(`format ` + unit + `, anna {"volume":` + unit + `}`)
}

func addsKeyLater(b *browser) {
	b.run("reopen", chromedp.Click(chromedp.CSS(`[data-step="key"] button`)))
	b.at("Update key")
	b.choose("#setup [type=file]", 1<<20)
	b.see("#setup .error", "is too large for a key")
	b.chooseFile("#setup [type=file]", []byte("\xff\xfea\x00b\x00\r\x00\n\x00")) // as PowerShell writes it
	b.poll("the file is read", `() => document.querySelector('#setup textarea').value !== ''`)
	b.press("#setup", "Save key")
	b.at("Setup is complete")
	b.tells(`anna {"update_key":"ab"}`)
	b.press("#setup", "Finish")
	b.see("#vms", "patients")
	b.reload()
	b.staysAtOverview()
}

func offersBackups(b *browser) {
	b.at("Backups")
	b.press(`#setup [data-group="destination"]`, "Edit")
	b.write(`dialog [name="backup.url"]`, "sftp://duet@nas.example.org/backups")
	b.write(`dialog [name="backup.password"]`, "secret\r")
	b.closed()
	b.press(`#setup [data-group="schedule"]`, "Edit")
	b.write(`dialog [name="backup.at"]`, "02:00\r")
	b.closed()
	b.see("#setup", "Review the server's host key")
	b.picture("setup-backups")
	b.press("#setup", "Continue")
}

// TestExistingVolume takes a Duet volume as it is, in place of one with a secret.
func TestExistingVolume(t *testing.T) {
	tier.In(t, "slow")
	_, b := withHosts(t, newClinic(), `{`+withVolume+`}`)
	b.logIn()
	b.open("#/settings")
	b.press("#views", "Run setup wizard")
	b.run("reopen", chromedp.Click(chromedp.CSS(`[data-step="storage"] button`)))
	b.findUnits("192.0.2.5")
	b.press(".units li:nth-child(4)", "Check")
	b.press("#setup", "Use this volume")
	b.at("Password")
	b.tells(`anna {"volume":{"digests":null,"lun":2,"portal":"192.0.2.5","portal2":null,"secret":null,` +
		`"target":"iqn.2026-01.example:duet","target_secret":null,"target_user":null,"user":null}}`)
	b.clean()
}

// TestSetupStaysAway from pairs that were installed otherwise.
func TestSetupStaysAway(t *testing.T) {
	tier.In(t, "slow")
	c := newClinic()
	h, b := withHosts(t, c, `{`+withVolume+`}`)
	b.logIn()
	for _, state := range []struct {
		name   string
		change func(*status.Facts)
		token  any
	}{
		{"with VMs", func(*status.Facts) {}, nil},
		{"the target is away", func(f *status.Facts) { f.VMs, f.Host.Volume = nil, "192.0.2.5 doesn't answer" }, nil},
		{"images with settings", func(f *status.Facts) { f.Host.Volume = "ok" }, "the-token-of-the-pair"},
	} {
		t.Log(state.name)
		b.run("leave", chromedp.Navigate("about:blank"))
		h.change(func() { h.stored["anna"]["token"] = state.token })
		c.change(state.change)
		b.run("come back", chromedp.Navigate(h.url))
		b.staysAtOverview()
	}
	b.clean()
}
