package page_test

import (
	"bytes"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/chromedp/chromedp"
	"github.com/chromedp/chromedp/kb"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/daemon/internal/monitor/status"
	"github.com/duet-ft/duet/image/tier"
)

// views are all addresses, with an element and a text that show when one has loaded.
var views = []struct{ address, selector, text string }{
	{"#/", "#diagram", "Host bert"},
	{"#/vms", "#vms", "x-ray"},
	{"#/vms/patients", "#vm:has(#cost .figure):has(#vm-events time):has(#snapshots td):has(#vm-backups td) #graphs", "Load 40 %"},
	{"#/vms/training", "#vm:has(#graphs[hidden]) #cost", "sends nothing"},
	{"#/hosts", "#views:has(#check .findings):has(#disks li):has(#update p) #clock", "time servers"},
	{"#/storage", "#views:has(#all-disks td) #space", "300 GiB"},
	{"#/backups", "#views:has(#all-backups summary) #backup-state", "sftp://"},
	{"#/events", "#views:has(#outages li) #events", "patients"},
	{"#/events/alerts", "#alerts", "on battery"},
	{"#/events/audit", "#audit", "/v1/session"},
	{"#/settings", "#settings", "Networks"},
	{"#/settings/alerts", "#views:has(#channels td) #alert-settings", "Webhook"},
	{"#/settings/users", "#users", "Add user"},
}

// withAll serves a clinic that has something for each view.
func withAll(t *testing.T, c *clinic) (*hosts, *browser) {
	t.Helper()
	(&programs{clinic: c, update: api.Update{Version: "934367e90135", Phase: api.UpdateIdle}}).serve(t)
	return withHosts(t, c, text(merged(parse(t, everything), parse(t, sftpBackups))))
}

// loseBert has host bert die, and anna take its VM over.
func loseBert(f *status.Facts) {
	f.Host.Session, f.Host.SessionReason = "the stream to the peer is lost", api.ReasonPartnerDown
	f.Host.SessionSince = new(time.Now().Add(-3 * time.Minute))
	f.VMs[0].Role, f.VMs[0].Protected = "solo", false
	f.VMs[1].Role, f.VMs[1].Live, f.VMs[1].Owner = "solo", true, api.OwnerThis
}

// TestAddresses follows a link through the login, and uses reload and the back button.
func TestAddresses(t *testing.T) {
	tier.In(t, "slow")
	_, b := withAll(t, newClinic())
	b.open("#/vms/patients/day")
	b.logIn()
	b.see("#graphs", "Load 30 %")
	b.press("#top", "Storage")
	b.see("#top [aria-current]", "Storage")
	b.holds("only that view shows", `!document.querySelector('#graphs').checkVisibility() && location.hash === '#/storage'`)
	b.reload()
	b.see("#heading", "Storage")
	b.run("back", chromedp.Evaluate[chromedp.Void](`history.back()`))
	b.see("#spans [aria-current]", "Day")
	b.open("#/VMs/X-Ray/")
	b.see("#heading", "x-ray")
	b.open("#/vms/gone")
	b.see("#nothing", "There is no VM named gone.")
	for _, address := range []string{"#/constructor", "#/vms/patients/year", "#%"} {
		b.open("#/hosts")
		b.open(address)
		b.see("#nothing", "There is no view at this address.")
	}
	b.open("#/hosts")
	b.see("#update", "No update is pending.")
	b.see(`#hosts [data-host="anna"]`, "1.4")
	b.holds("a host has one version", `!document.body.innerText.includes('934367e90135')`)
	b.clean()
}

// TestDiagram breaks one part after the other, and expects just that to be red and dashed.
func TestDiagram(t *testing.T) {
	tier.In(t, "slow")
	c := newClinic()
	_, b := withAll(t, c)
	b.logIn()
	red := func(want string) {
		t.Helper()
		b.poll("red: "+want, `(want) => [...document.querySelectorAll('#diagram [data-kind]')].filter((e) => {
			const wire = e.matches('.wire'), style = getComputedStyle(e, wire ? '::before' : null);
			const [r, g] = style.borderTopColor.match(/\d+/g);
			return r > 4 * g && (!wire || style.borderTopStyle === 'dashed') && e.querySelector('.sign');
		}).map((e) => [e.dataset.kind, e.dataset.host].join(' ').trim()).join(', ') + '.' === want`, want+".")
	}
	b.see(`#now[data-state="ok"]`, "protected")
	b.see("#attention", "Nothing needs attention.")
	c.change(func(f *status.Facts) { f.Probes.NoAlerts = true })
	b.see("#attention", "Nobody is notified of a failure.")
	b.see(`#now[data-state="ok"]`, "protected")
	c.change(func(f *status.Facts) { f.Probes.NoAlerts = false })
	b.see("#attention", "Nothing needs attention.")
	c.change(func(f *status.Facts) { f.ReleaseDate = "2001-02-03" })
	b.see("#attention", "Release 1.4 of 2001-02-03 is over six months old")
	b.see("#attention", "Install the newest release")
	b.see(`#now[data-state="ok"]`, "protected")
	c.change(func(f *status.Facts) { f.ReleaseDate = "" })
	b.see(`#tally [data-state="ok"]`, "2")
	red("")
	b.holds("a port and its portal are one path", `document.querySelectorAll('#diagram [data-kind=path]').length === 2`)

	c.change(func(f *status.Facts) { f.Host.Path = api.PathManagement })
	red("cable")
	b.see("#attention", "Fix: Check the cable")
	b.holds("the headline isn't green", `document.querySelector('#now').dataset.state !== 'ok'`)
	b.picture("cable")

	c.change(func(f *status.Facts) {
		f.Host.Path, f.Host.Unfit, f.Host.UnfitReason = api.PathDirect, "eth0 has no link", api.ReasonNoCarrier
		f.Probes.Portals = []status.Portal{{Address: "192.0.2.5:3260"}, {Address: "198.51.100.5:3260", Fault: "no route"}}
	})
	red("network anna, path anna")
	b.readable("two paths")
	b.picture("paths")

	c.change(func(f *status.Facts) {
		f.Host.Unfit, f.Host.UnfitReason, f.Probes.Portals = "", "", f.Probes.Portals[:1]
		loseBert(f)
	})
	red("host bert")
	b.see(`#tally [data-state="warning"]`, "2")
	b.see("#attention", "patients and x-ray")

	c.change(func(f *status.Facts) { f.Host.Volume = "no volume: 192.0.2.5 doesn't answer" })
	red("host bert, path anna, volume")
	b.clean()
}

// TestManyVMs filters and sorts 64 VMs, and keeps its place in the list while that changes.
func TestManyVMs(t *testing.T) {
	tier.In(t, "slow")
	c := newClinic()
	c.change(func(f *status.Facts) {
		vm := f.VMs[0]
		f.VMs = nil
		for i := 1; i <= 64; i++ {
			vm.Name, vm.Address, vm.MemoryMiB = fmt.Sprint("vm-", i), fmt.Sprint("192.0.2.", 100+i), 1024*(65-i)
			f.VMs = append(f.VMs, vm)
		}
		f.VMs[39].Role, f.VMs[39].Protected = "solo", false
		f.VMs[49] = api.VM{Name: "vm-50", Role: "failed", Error: "no kernel in " + markup}
	})
	_, b := withAll(t, c)
	b.logIn()
	first := func(want string) {
		t.Helper()
		b.poll("first "+want, `(want) => ([...document.querySelectorAll('#vms tbody a')].map((a) => a.text).join(' ') + '.').startsWith(want)`, want)
	}
	first("vm-50 vm-40 vm-1 vm-2 vm-3 ")
	b.see("#vms", markup)
	b.see("#vm-count", "64 VMs")
	b.readable("64 VMs")
	b.picture("many")

	b.run("go down", chromedp.Focus(chromedp.CSS(`[data-name="vm-60"] a`)), chromedp.Evaluate[chromedp.Void](`window.was = scrollY`))
	c.change(func(f *status.Facts) { f.VMs[59].Role, f.VMs[59].Protected = "solo", false })
	first("vm-50 vm-40 vm-60 vm-1 ")
	b.holds("focus and scroll stay", `document.activeElement.text === 'vm-60' && was > 0 && scrollY === was`)

	b.press("#vms", "Memory")
	first("vm-50 vm-64 vm-63 ")
	b.run("reverse it", chromedp.KeyEvent(kb.Enter))
	first("vm-1 vm-2 ")
	b.write("#vm-filter", " UNPROT ")
	first("vm-40 vm-60.")
	b.see("#vm-count", "2 of 64 VMs")
	b.write("#vm-filter", "protected")
	b.see("#vm-count", "61 of 64 VMs")
	b.write("#vm-filter", "2.117")
	first("vm-17.")
	b.clean()
}

// TestGraphs reads a VM's graphs and what protection costs it.
func TestGraphs(t *testing.T) {
	tier.In(t, "slow")
	_, b := withAll(t, newClinic())
	b.logIn()
	b.press("#vms", "patients")
	b.see("#vm-summary", "192.0.2.20")
	for _, text := range []string{
		"0.8 ms\nmedian", "2.4 ms\n99th percentile", "Execution on the secondary\n0.55 ms",
		"The output level received saves 0.55 ms.", "median 1.5 ms",
	} {
		b.see("#cost", text)
	}
	for graph, legend := range map[string]string{
		"Processor": "Load 40 %", "Disk": "Read 2 MiB/s\nWrite 5 MiB/s", "Network": "In 300 KiB/s\nOut 900 KiB/s",
		"Secondary lag": "3.2 ms", "Log rate": "3 MiB/s", "Added delay": "Median 0.8 ms\n99th 2.4 ms",
	} {
		b.see(`[data-graph="`+graph+`"]`, legend)
	}
	b.see("#moves", "Failover to host anna")
	b.see("#moves", "Switchover to host bert")
	for _, scheme := range []string{"dark", "light"} {
		b.run(scheme, prefer(scheme))
		b.poll("each graph has its line, and the failover in its place", `(part) => [...document.querySelectorAll('#graphs canvas')].filter((canvas) => {
			const has = (name, left, width) => {
				const want = getComputedStyle(canvas).getPropertyValue(name).match(/\w\w/g).map((hex) => parseInt(hex, 16));
				const { data } = canvas.getContext('2d').getImageData(left, 0, width, canvas.height);
				return data.some((_, i) => i % 4 === 3 && data[i] > 200 && want.every((c, k) => Math.abs(data[i - 3 + k] - c) < 4));
			};
			const area = canvas.parentElement.querySelector('.u-over'), x = area.offsetLeft + part * area.offsetWidth;
			return has('--series-1', 0, canvas.width) && has('--failed', x - 2, 4) && !has('--failed', 0, x - 8);
		}).length === 6`, float64(failoverAt)/(points-1))
	}
	b.press("#spans", "Month")
	b.see("#graphs", "Load 50 %")
	b.picture("month")
	b.open("#/vms/x-ray")
	b.poll("a young VM's line isn't squeezed against the right edge", `() => {
		const canvas = document.querySelector('#graphs canvas');
		const { data } = canvas.getContext('2d').getImageData(0.7 * canvas.width, 0, 2, canvas.height);
		return !document.querySelector('#moves li') && data.some((blue, i) => i % 4 === 2 && blue - data[i - 2] > 100 && data[i + 1] > 200);
	}`)
	b.picture("young")
	b.open("#/vms/training")
	b.see("#graphs-note", "Nothing was measured in the last hour.")
	b.see("#cost", "training sends nothing.")
	b.holds("nothing of the other VM is left", `!/Failover to|Load/.test(document.body.innerText)`)
	b.clean()
}

func TestUPlotIsUnchanged(t *testing.T) {
	tier.In(t, "check")
	for _, name := range []string{"LICENSE", "dist/uPlot.esm.js", "dist/uPlot.min.css"} {
		want, err := os.ReadFile("node_modules/uplot/" + name)
		if err != nil {
			t.Fatal(err)
		}
		if got, err := os.ReadFile("files/uplot/" + filepath.Base(name)); err != nil || !bytes.Equal(got, want) {
			t.Errorf("files/uplot has another %s than npm's package (%v)", name, err)
		}
	}
}

// TestKeyboard gets from the login to a graph and a switchover without a pointer.
func TestKeyboard(t *testing.T) {
	tier.In(t, "slow")
	_, b := withAll(t, newClinic())
	b.logIn()
	tabTo := func(name string) {
		t.Helper()
		for range 60 {
			b.run("Tab", chromedp.KeyEvent(kb.Tab))
			at, err := chromedp.Run(b.ctx, chromedp.Evaluate[string](`((e) => getComputedStyle(e).outlineStyle + ' ' + (e.ariaLabel ?? e.textContent))(document.activeElement)`))
			if err != nil {
				t.Fatal(err)
			}
			if strings.HasPrefix(at, "solid "+name) {
				return
			}
		}
		t.Fatalf("Tab doesn't lead to %s, or no outline shows it", name)
	}
	enter := func() { b.run("Enter", chromedp.KeyEvent(kb.Enter)) }
	tabTo("Virtual machines")
	enter()
	b.see("#heading:focus", "Virtual machines")
	tabTo("patients")
	enter()
	b.see("#heading:focus", "patients")
	b.see("#graphs", "Load 40 %")
	tabTo("Switch over to host bert")
	enter()
	tabTo("Switch over")
	enter()
	b.closed()
	b.tells("POST patients/switchover")
	tabTo("Day")
	enter()
	b.see("#spans [aria-current]:focus", "Day")
	b.see("#graphs", "Load 30 %")
	tabTo("Processor: Load up to 4")
	b.run("a step back", chromedp.KeyEvent(kb.ArrowLeft))
	b.see("#graphs", "Load 34 %")
	b.clean()
}

// TestHostLost ends the host that serves the web UI, and brings it back.
func TestHostLost(t *testing.T) {
	tier.In(t, "slow")
	c := newClinic()
	addr, cert, _ := serve(t, c)
	b := start(t, c, addr, cert)
	b.open("#/vms/patients")
	b.logIn()
	b.see("#vm-state", "Protected")
	c.mu.Lock() // as a dead host, it closes no connection
	revive := sync.OnceFunc(c.mu.Unlock)
	defer revive()
	b.poll("the colours go", `() => document.body.matches('.lost') || getComputedStyle(document.querySelector('#page main')).filter === 'grayscale(1)'`)
	b.see(`#now[data-state="failed"]`, "Host anna hasn't answered since ")
	b.holds("nothing green is left", `![...document.querySelectorAll('[data-state=ok]')].some((e) => e.checkVisibility()) && !document.title.includes('protected')`)
	_, port, _ := net.SplitHostPort(addr)
	b.see(`#more a[href="https://192.0.2.11:`+port+`/#/vms/patients"]`, "Open the web UI of host bert")
	b.readable("lost")
	b.picture("lost")
	b.press("#top", "Storage")
	b.see(`#more a[href$="/#/storage"]`, "bert")
	revive()
	b.see("#space", "300 GiB")
	b.see(`#now[data-state="ok"]`, "protected")
	b.clean()
}

// TestAlertsAndAudit reads the alerts, sends a test, and finds that in the audit log.
func TestAlertsAndAudit(t *testing.T) {
	tier.In(t, "slow")
	_, b := withAll(t, newClinic())
	b.run("a wrong password", chromedp.SendKeys(chromedp.CSS("#password"), "patients\r"))
	b.see("#login .error", "wrong password")
	b.logIn()
	b.press("#top", "Events")
	b.press(".heading", "Alerts")
	b.see("#alerts section:nth-child(1)", "The UPS "+markup+" is on battery.\nFix: Restore the power.")
	b.see("#alerts section:nth-child(2)", "The direct cable is down.")
	b.see("#alerts section:nth-child(3)", "503 "+markup+". 2 alerts queued.")
	b.holds("a channel's name isn't broken", `getComputedStyle(document.querySelector('#alerts td')).overflowWrap === 'normal'`)
	b.press("#alerts", "Acknowledge write errors")
	b.press("dialog", "Acknowledge")
	b.see("dialog", "Acknowledged.")
	b.press("dialog", "Close")
	b.tells("acknowledge")
	b.press("#alerts", "Configure alerts")
	b.press("#views", "Send test alert")
	b.press("dialog", "Send")
	b.see("dialog", "Delivered to it@example.org.")
	b.see("dialog", "Not delivered to https://hooks.example.org: 503 "+markup)
	b.picture("test-alert")
	b.press("dialog", "Close")
	b.tells("test the alerts")
	b.open("#/events/audit")
	for _, text := range []string{"(host password)", "POST /v1/alerts/test", "Done"} {
		b.see("#audit tbody tr:first-child", text)
	}
	b.see("#audit", "Denied")
	b.clean()
}

// TestUsers adds a user, whose token then opens a session, and removes it.
func TestUsers(t *testing.T) {
	tier.In(t, "slow")
	_, b := withAll(t, newClinic())
	b.open("#/settings/users")
	b.logIn()
	b.press("#users", "Add user")
	b.write("dialog [name=name]", "<b>\r")
	b.see("dialog .error", "a-z")
	b.write("dialog [name=name]", " Otto ")
	b.run("choose a role", chromedp.SendKeys(chromedp.CSS("dialog [name=role]"), "O"))
	b.press("dialog", "Add user")
	b.see("dialog", "shown only once")
	token, err := chromedp.Run(b.ctx, chromedp.Evaluate[string](`document.querySelector('dialog .token').value`))
	if err != nil {
		t.Fatal(err)
	}
	b.readable("token")
	b.picture("token")
	b.press("dialog", "Close")
	b.closed()
	b.see("#users tbody", "otto\tOperator")
	b.poll("the token is gone", `(token) => !document.body.innerHTML.includes(token)`, token)
	b.press("#top", "Log out")
	b.logInWith(token)
	b.see("#logout", "otto (operator)")
	b.press("#users", "Remove")
	b.see("dialog", "you will be logged out")
	b.press("dialog", "Remove user")
	b.logIn()
	b.see("#users", "There are no users.")
	b.clean()
}
