package page_test

import (
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/chromedp/chromedp"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/hostcfg"
	"github.com/duet-ft/duet/image/tier"
)

// everything has a value for each field of host.json, and for the others that a patch takes.
const everything = `{
	"name": "anna", "peer": {"name": "bert", "key": "d75a980182b10ab7d54bfed3c964073a0ee172f3daa62325af021a68f707511a"},
	"volume": {"portal": "192.0.2.5", "target": "iqn.2026-01.example:duet", "lun": 3, "user": "duet", "secret": "hidden-secret-1",
		"portal2": "192.0.2.6", "target_user": "box", "target_secret": "hidden-secret-2", "digests": true},
	"token": "hidden-token-of-the-host", "plain_http": true, "stall_limit_ms": 500, "management": "eth0", "direct": "eth1",
	"static": {"address": "192.0.2.10/24", "gateway": "192.0.2.1", "address6": "2001:db8::10/64", "gateway6": "fe80::1", "dns": ["192.0.2.1", "192.0.2.2"]},
	"vlan": 42, "mtu": 9000, "bond": {"nics": ["eth2"], "lacp": true},
	"storage": [{"nic": "eth3", "address": "198.51.100.10/24", "mtu": 9000}],
	"ntp": ["192.0.2.1", "time.example.org"],
	"syslog": {"server": "192.0.2.9:6514", "fingerprint": "9f86d081884c7d659a2feaa0c55ad015a3bf4f1b2b0b822cd15d6c15b0f00a08"},
	"ups": {"server": "192.0.2.7", "name": "ups", "user": "duet", "password": "hidden-secret-3", "shutdown_after_minutes": 5},
	"alerts": {"after_minutes": 3, "ca": "a-pem", "webhook": {"url": "https://hooks.example.org/hidden"},
		"mail": {"server": "smtp.example.org", "security": "tls", "from": "duet@example.org", "to": ["a@example.org", "b@example.org"],
			"user": "duet", "password": "hidden-secret-4"},
		"syslog": {"server": "192.0.2.9", "transport": "tcp"}, "heartbeat": {"url": "https://ping.example.org/hidden", "interval_s": 120}},
	"proxy": {"url": "http://192.0.2.8:3128", "user": "duet", "password": "hidden-proxy", "bypass": ["example.org"]},
	"password": "hidden-password", "certificate": "hidden-pem", "update_key": "3b6a27bcceb6a42d62a3a8d02a6f0d73653215771de243a63ac048a18b59da29"
}`

// leaves lists the JSON paths of a struct's values.
func leaves(of reflect.Type, path string) (paths []string) {
	for of.Kind() == reflect.Pointer || of.Kind() == reflect.Slice {
		of = of.Elem()
	}
	if of.Kind() != reflect.Struct || of.PkgPath() == "net/netip" {
		return []string{path[1:]}
	}
	for i := range of.NumField() {
		if name, _, _ := strings.Cut(of.Field(i).Tag.Get("json"), ","); name != "-" && name != "" {
			paths = append(paths, leaves(of.Field(i).Type, path+"."+name)...)
		}
	}
	return paths
}

// typed adds what a user types for a value, by the name of the input.
func typed(into map[string]string, path string, value any) {
	switch value := value.(type) {
	case object:
		for name, v := range value {
			typed(into, path+"."+name, v)
		}
	case []any:
		for _, v := range value {
			typed(into, path, v)
		}
	default:
		into[path[1:]] = strings.TrimPrefix(fmt.Sprintf("%s, %v", into[path[1:]], value), ", ")
	}
}

func (b *browser) openGroup(id string) {
	b.t.Helper()
	b.poll("find "+id, `(id) => {
		const view = document.querySelector('[data-group="' + id + '"]')?.closest('[data-in]');
		return !!view && !!(location.hash = '#/' + view.dataset.in);
	}`, id)
	b.press(`[data-group="`+id+`"]`, "Edit")
}

func (b *browser) reload() {
	b.t.Helper()
	b.run("reload", chromedp.Reload(), chromedp.WaitVisible(chromedp.CSS("#page")))
}

func TestBinaryFileAndHostNamedDuet(t *testing.T) {
	tier.In(t, "slow")
	h, b := withHosts(t, newClinic(), `{}`)
	b.run("open it by that name", chromedp.Navigate(strings.Replace(h.url, "localhost", "duet", 1)), chromedp.WaitVisible(chromedp.CSS("#password")))
	b.logIn()
	b.open("#/settings")
	b.openGroup("certificate")
	b.chooseFile("dialog [type=file]", []byte{0x30, 0x82, 0x01, 0xff})
	b.poll("the file is a PEM block", `(want) => document.querySelector('dialog textarea').value === want`,
		"-----BEGIN DER-----\nMIIB/w==\n-----END DER-----")
}

// TestEverySetting enters each field of host.json, and compares what the host has then.
func TestEverySetting(t *testing.T) {
	tier.In(t, "slow")
	want, values := parse(t, everything), map[string]string{}
	want["certificate_password"] = "hidden-pfx" // is sent, but no host stores it
	typed(values, "", want)
	for _, path := range append(leaves(reflect.TypeFor[hostcfg.Config](), ""), leaves(reflect.TypeFor[hostcfg.Alerts](), ".alerts")...) {
		if values[path] == "" && !strings.HasPrefix(path, "mirror.") { // TestMirror enters those
			t.Fatalf("host.json has the field %s: add it to files/hostfields.js, and to this test", path)
		}
	}
	values["again"] = values["password"]
	h, b := withHosts(t, newClinic(), `{}`)
	b.logIn()
	b.open("#/settings/alerts")
	b.see("#alert-settings", "Webhook")
	b.open("#/settings")
	b.see("#settings", "DHCP on the first port")
	groups, err := chromedp.Run(b.ctx, chromedp.Evaluate[[]string](`[...document.querySelectorAll('[data-group]')].map((e) => e.dataset.group)`))
	if err != nil {
		t.Fatal(err)
	}
	for _, id := range groups {
		b.openGroup(id)
		if id == "network" {
			b.press("dialog", "Add a storage port")
		}
		b.poll("fill in "+id, `(values) => {
			for (const e of document.querySelectorAll('dialog [name]')) {
				e[e.type === 'checkbox' ? 'checked' : 'value'] = values[e.name];
			}
			return true;
		}`, values)
		b.press("dialog", "Save")
		switch id {
		case "network", "advanced":
			b.press("dialog", "Apply")
		case "syslog":
			b.see("dialog", "host bert is off, and gets the change later")
			b.press("dialog", "Close")
		}
		b.closed()
	}
	h.change(func() {
		for _, name := range slices.Sorted(maps.Keys(want)) {
			if got := text(h.stored["anna"][name]); got != text(want[name]) {
				t.Errorf("%s is %s, want %s", name, got, text(want[name]))
			}
		}
	})
	b.host.told()

	// Each form shows what it saved, so that saving it again sends nothing.
	for _, id := range slices.DeleteFunc(groups, func(id string) bool { return id == "password" || id == "updateKey" }) {
		b.openGroup(id)
		if id == "network" || id == "volume" || id == "mail" {
			b.readable(id)
			b.picture("settings-" + id)
		}
		b.press("dialog", "Save")
		b.closed()
	}
	b.tells("")
	b.poll("the key is set for good", `() => !document.querySelector('[data-group="updateKey"] button')`)
	b.readable("settings")
	b.picture("settings")
	b.clean()
}

func TestChangeSettings(t *testing.T) {
	tier.In(t, "slow")
	_, b := withHosts(t, newClinic(), everything)
	b.logIn()
	b.open("#/settings")
	b.see(`[data-group="time"]`, "both hosts")
	b.poll("the UPS is a host's own", `() => !document.querySelector('[data-group="ups"] .tag')`)
	saved := func(want string) {
		t.Helper()
		b.press("dialog", "Save")
		b.closed()
		b.tells(want)
	}

	b.openGroup("time")
	b.write("dialog [name=ntp]", "time_server")
	b.press("dialog", "Save")
	b.see("dialog .error", `"time_server" is neither a name nor an IP address`)
	b.write("dialog [name=ntp]", " a.example.org;  192.0.2.3, ")
	saved(`anna {"ntp":["a.example.org","192.0.2.3"]}`)

	b.press("#settings", "Host bert")
	b.openGroup("ups")
	b.write(`dialog [name="ups.name"]`, "rack ")
	saved(`bert {"ups":{"name":"rack"}}`)
	b.see(`[data-group="ups"]`, "UPS name: rack")
	b.openGroup("ups")
	for _, name := range []string{"server", "name", "user", "shutdown_after_minutes"} {
		b.write(`dialog [name="ups.`+name+`"]`, "\b")
	}
	saved(`bert {"ups":null}`)

	b.openGroup("certificate")
	b.tick()
	saved(`bert {"certificate":null}`)
	b.see(`[data-group="certificate"]`, "Self-signed")

	b.openGroup("advanced")
	b.write("dialog [name=name]", "carl")
	b.press("dialog", "Save")
	b.see("dialog", "This needs a restart of host bert")
	b.press("dialog + dialog", "Cancel")
	b.see("dialog .error", "Nothing was changed.")
	b.tells("")
	b.press("dialog", "Save")
	b.press("dialog", "Apply")
	b.closed()
	b.press("#pending", "Restart host bert")
	b.press("dialog", "Restart")
	b.see("dialog", "Host bert restarts")
	b.tells(`bert {"name":"carl"}, restart bert`)
	b.clean()
}

// TestConfirmAddress undoes a new address, confirms one, and loses the host with a third.
func TestConfirmAddress(t *testing.T) {
	tier.In(t, "slow")
	h, b := withHosts(t, newClinic(), `{}`)
	b.logIn()
	b.open("#/settings")
	move := func(address string) {
		t.Helper()
		b.openGroup("network")
		b.write(`dialog [name="static.address"]`, address+"/24")
		b.press("dialog", "Save")
		b.see("dialog", "undone by itself unless you confirm it within two minutes.")
		b.tells("")
		b.press("dialog", "Apply")
		b.see("#pending a", "https://"+address+":")
		b.tells(`anna {"static":{"address":"` + address + `/24"}}`)
	}
	move("192.0.2.77")
	b.reload()
	b.see("#pending", "Host anna has an unconfirmed change: Networks. It is undone in ")
	b.readable("unconfirmed")
	b.picture("unconfirmed")
	b.press("#pending", "Undo")
	b.see("#pending", "the change of static was undone")
	b.tells("undo anna")
	b.press("#pending", "Dismiss")

	move("192.0.2.78")
	h.change(func() { h.busy = 2 })
	b.press("#pending", "Confirm")
	b.poll("no banner", `() => document.querySelector('#pending').childElementCount === 0`)
	b.tells("confirm anna")

	// A change that waits for a restart has no countdown yet.
	h.change(func() { h.state["bert"].Unconfirmed = &api.Unconfirmed{Fields: []string{"vlan"}} })
	b.see("#pending", "Host bert has an unconfirmed change: Networks. Confirm it within two minutes of the restart.")

	// Nor has one that waits for a job.
	h.change(func() { h.state["bert"].Waits, h.state["bert"].Unconfirmed.SecondsLeft = "a job runs", new(120) })
	b.see("#pending", "The new settings of host bert wait while a job runs.")
	b.see("#pending", "Confirm it within two minutes after the wait.")
	h.change(func() { h.state["bert"].Waits, h.state["bert"].Unconfirmed.SecondsLeft = "", nil })

	h.change(func() { h.cut, h.undo = true, nil })
	b.openGroup("network")
	b.write(`dialog [name="static.address"]`, "192.0.2.79/24")
	b.press("dialog", "Save")
	b.press("dialog", "Apply")
	b.press("dialog", "Close")
	h.end()
	b.see("#sentence", "Host anna hasn't answered")
	b.see("#pending a", "https://192.0.2.79:")
	b.poll("the countdown goes on", `() => {
		const now = document.querySelector('[role=timer]').textContent;
		window.before ??= now;
		return now !== window.before || now.includes('time is up');
	}`)
	b.clean()
}

func TestShutDown(t *testing.T) {
	tier.In(t, "slow")
	_, b := withHosts(t, newClinic(), everything)
	b.logIn()
	b.open("#/hosts")
	b.press(`#hosts [data-host="bert"]`, "Shut down host")
	b.see("dialog", "Its VMs switch over to host anna first")
	b.tells("")
	b.press("dialog", "Shut down")
	b.see("dialog .error", "x-ray can't leave host bert")
	b.tick()
	b.press("dialog", "Shut down")
	b.see("dialog", "The power goes off soon.")
	b.press("dialog", "Close")
	b.tells("shut down bert, force false, shut down bert, force true")
	b.press("#views", "Shut down both hosts")
	b.see("dialog", "in reverse start order")
	b.tells("")
	b.press("dialog", "Shut down")
	b.see("dialog", "The power goes off soon.")
	b.tells("shut down both, force false")
	b.clean()
}

// TestAlertSettings changes a channel's value, and removes a channel, without touching the rest.
func TestAlertSettings(t *testing.T) {
	tier.In(t, "slow")
	_, b := withHosts(t, newClinic(), everything)
	b.open("#/settings/alerts")
	b.logIn()
	for _, x := range []struct{ group, empty, want string }{
		{"heartbeat", "alerts.heartbeat.interval_s", `{"heartbeat":{"interval_s":null}}`},
		{"alertOptions", "alerts.after_minutes", `{"after_minutes":null}`},
		{"alertSyslog", "alerts.syslog.server", `{"syslog":null}`},
		{"webhook", "", `{"webhook":null}`},
	} {
		b.openGroup(x.group)
		if x.empty == "" {
			b.tick()
		} else {
			b.write(`dialog [name="`+x.empty+`"]`, "\b")
		}
		b.press("dialog", "Save")
		b.closed()
		b.tells(`anna {"alerts":` + x.want + `}`)
	}
	b.clean()
}
