package page_test

import (
	"context"
	"net/http"
	"testing"

	"github.com/chromedp/chromedp"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/daemon/internal/monitor/status"
	"github.com/duet-ft/duet/image/tier"
)

// RebootHost implements ops.RebootHost. Without force it answers as for a partner of release 0.3.0.
func (h *hosts) RebootHost(_ context.Context, host string, force bool) (api.Update, error) {
	if !force {
		return api.Update{}, api.Refusef(http.StatusNotImplemented, api.ReasonOlderPartner, "update it first")
	}
	h.clinic.note("restart %s by force", host)
	return api.Update{}, nil
}

// TestDailyWork shares one browser among its parts, since starting one costs most.
func TestDailyWork(t *testing.T) {
	tier.In(t, "slow")
	c := newClinic()
	h, b := withHosts(t, c, `{`+withVolume+`}`)
	b.logIn()
	remindsOfBackups(b)
	errorStaysInSight(b)
	actsOnSeveralVMs(b)
	keepsFocusAfterSwitchover(b)
	servesBothHosts(b)
	fixesAreButtons(b)

	c.change(func(f *status.Facts) { f.Host.Code = "1234-5678" })
	b.open("#/hosts")
	b.reload()
	b.see("#hosts", "Host bert")
	h.password.Store("the partner's password")
	b.see("#login .error", "If this host has just been paired, log in with the pair's password.")
	b.picture("login-again")
	b.clean()
}

func remindsOfBackups(b *browser) {
	b.see("#attention", "No backups are scheduled.")
	b.see(`#now[data-state="ok"]`, "protected")
	b.readable("reminder")
	b.picture("reminder")
	b.press("#attention", "I back up another way")
	b.see("#attention", "Nothing needs attention.")
}

func errorStaysInSight(b *browser) {
	b.press("#views", "Create VM")
	b.see("dialog", "vCPUs")
	b.holds("expert fields are folded", `!document.querySelector('dialog [name=cmdline]').checkVisibility()`)
	b.picture("create")
	b.press("dialog", "Advanced")
	b.choose("dialog [name=files]", 2<<20)
	b.write("dialog [name=name]", "lab\r")
	b.see("dialog .error", "no image of a CD or DVD")
	for _, width := range []int64{320, 1280} {
		b.lookAt(width, 600, "light")
		b.holds("the error and the buttons of a long dialog are in sight", `(() => {
			const d = document.querySelector('dialog');
			d.scrollTop = 0;
			return d.scrollHeight > d.clientHeight && [...d.querySelectorAll('form > :last-child :is(.error, button)')].filter((e) => {
				const box = e.getBoundingClientRect();
				return document.elementFromPoint(box.x + box.width / 2, box.bottom - 2) === e;
			}).length === 3;
		})()`)
	}
	b.picture("create-refused")
	b.write("dialog [name=cpus]", "2")
	b.holds("a locked input looks locked", `((locked, free) => getComputedStyle(locked).backgroundColor !== getComputedStyle(free).backgroundColor)(
		document.querySelector('dialog [name=protection]:disabled'), document.querySelector('dialog [name=boot]'))`)
	b.press("dialog", "Cancel")
	b.closed()
}

func actsOnSeveralVMs(b *browser) {
	b.open("#/vms")
	b.run("select all", chromedp.Click(chromedp.CSS("#select-all")))
	b.see("#bulk", "3 selected")
	b.readable("selected")
	b.picture("selected")
	b.press("#bulk", "Shut down selected")
	b.see("dialog", "Left out, as their state doesn't allow it: training.")
	b.finish("Shut down", "POST patients/shutdown, have bert shutdown x-ray")
	b.see("#bulk", "1 selected")
	b.press("#bulk", "Start selected")
	b.press("dialog", "Start")
	b.see("dialog .error", "training: disk root of VM training isn't ready")
	b.finish("Cancel", "POST training/start")
	b.write("#vm-filter", "x-ray")
	b.holds("a hidden VM isn't selected", `!document.querySelector('#start-selected').checkVisibility()`)
}

func keepsFocusAfterSwitchover(b *browser) {
	b.open("#/vms/patients")
	b.press("#views", "Switch over to host bert")
	b.finish("Switch over", "POST patients/switchover")
	b.host.change(func(f *status.Facts) { f.VMs[0].Role, f.VMs[0].Protected = "solo", false })
	b.see("#vm-state", "Unprotected")
	b.holds("the focus isn't lost with its button", `document.activeElement.id === 'heading'`)
	b.host.change(func(f *status.Facts) { f.VMs[0].Role, f.VMs[0].Protected = "primary", true })
}

func servesBothHosts(b *browser) {
	const anna, bert = `#hosts [data-host="anna"]`, `#hosts [data-host="bert"]`
	b.host.change(func(f *status.Facts) { f.Probes.Loads = []api.HostLoad{{Host: "bert", UptimeSeconds: 3 * 86400}} })
	b.open("#/hosts")
	b.see(anna, "192.0.2.10")
	b.see(bert, "192.0.2.11")
	b.see(bert, "3 days")
	b.picture("hosts")
	b.press(bert, "Restart host")
	b.see("dialog", "switch over to host anna")
	b.press("dialog", "Restart")
	b.see("dialog .error", "takes this only in its own web UI")
	b.tick()
	b.press("dialog", "Restart")
	b.finish("Close", "restart bert by force")
}

func fixesAreButtons(b *browser) {
	b.host.change(func(f *status.Facts) { f.Host.OnMirror, f.Probes.Portals = true, nil })
	b.host.mirrorIs(api.MirrorDegraded, api.DiskSole, api.DiskMissing, nil)
	b.host.changeMirror(func(m *api.Mirror) { m.Disks[1].Fault = "it doesn't answer" })
	b.open("#/")
	b.see("#attention .fix", "Replace disk")
	b.holds("the command is left out", `!document.querySelector('#attention').innerText.includes('duet volume')`)
	b.lookAtMirror("degraded")
	b.open("#/storage")
	b.see("#all-disks", "Snapshot ")
	b.see("#all-disks", "Disks take 72 GiB and snapshots 72 GiB: 144 GiB in all.")
	b.see("#all-disks", "The snapshots of x-ray are left out")
	b.holds("the fault is the first finding", `[...document.querySelectorAll('#views .findings li')].find((e) => e.checkVisibility()).matches('#mirror li:not(:has([data-state=ok]))')`)
	b.lookAtMirror("degraded-storage")
	b.press("#mirror .fix", "Replace disk")
	b.pick("dialog [name=disk]", "Host anna: /dev/sdb")
	b.finish("Replace", `replace at anna {"host":"anna","device":"/dev/sdb"}`)
}
