package settings

import (
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/daemon/internal/admit"
	"github.com/duet-ft/duet/hvd/hostcfg"
)

func TestWrongSettingsChangeNothing(t *testing.T) {
	onPair(t, func(t *testing.T, a, _ *host) {
		file := func(name string) string { return string(content(filepath.Join(a.Dir, name))) }
		before := file("host.json")
		for text, want := range map[string]string{
			`{"ntp": ["192.0.2.1"], "vlan": 5000}`:                           "vlan 5000 is not between",
			`{"password": "long enough", "volume": {"target": "iqn.other"}}`: "no such target",
			`{"storage": [{"nic": "eth7"}]}`:                                 "no port eth7; it has eth0, eth2",
			`{"name": "b"}`:                                                  "its own peer",
			`[]`:                                                             "object",
		} {
			a.refuses(patch(text), want)
		}
		if s := a.must(dry(`{"vlan": 7}`)); !slices.Equal(s.Changed, []string{"vlan"}) || s.Unconfirmed == nil || s.Restart != nil {
			t.Errorf("a dry run: %+v", s)
		}
		a.set(admit.Facts{admit.UpdateTrial: ""})
		a.refuses(patch(`{"vlan": 7}`), "update of this host is on trial")
		pass(time.Minute)
		if s := a.must(do("get")); strings.Contains(string(s.Fields), "vlan") || file("host.json") != before || file("password") != "" {
			t.Errorf("something has changed: %s", s.Fields)
		}
	})
}

func TestUnconfirmedChangeIsUndone(t *testing.T) {
	onPair(t, func(t *testing.T, a, b *host) {
		// With a change of the network, only the trial finds that the volume is out of reach.
		if s := a.must(patch(`{"vlan": 7, "volume": {"target": "iqn.other"}}`)); s.Unconfirmed == nil || s.Unconfirmed.SecondsLeft == nil {
			t.Fatalf("%+v", s)
		}
		pass(api.ConfirmWithin - time.Second)
		a.refuses(do("confirm"), "with the new settings the host has no volume")
		a.refuses(patch(`{"mtu": 9000}`), "confirm or undo it first")
		pass(20 * time.Second)
		a.wantRestarts(2)
		a.refuses(do("confirm"), "was undone")
		if s := a.must(do("get")); !strings.Contains(s.Undone, "volume.target") || a.has("iqn.other") || b.has("iqn.other") ||
			a.Session.State().Line != "ok" || a.Logged("unconfirmed settings undone: vlan, volume.target") != 1 {
			t.Errorf("%+v", s)
		}
	})
}

func TestPowerCutUndoesAnUnconfirmedChange(t *testing.T) {
	onPair(t, func(t *testing.T, a, _ *host) {
		a.must(patch(`{"static": {"address": "192.0.2.10/24"}}`))
		pass(time.Second)
		applied := a.has("192.0.2.10/24")
		a.crash <- struct{}{}
		pass(time.Second)
		if s := a.must(do("get")); !applied || s.Undone == "" || a.has("static") || a.Logged("unconfirmed settings undone") != 1 {
			t.Errorf("%+v", s)
		}
	})
}

// The confirmation must come by the new address, so the daemon waits for netcfg.
func TestTrialWaitsForTheNetwork(t *testing.T) {
	for _, follows := range []bool{true, false} {
		onPair(t, func(t *testing.T, a, _ *host) {
			netcfg := func() {
				id, _ := hostcfg.NetworkID(filepath.Join(a.Dir, "host.json"))
				a.write(hostcfg.NetworkFile, id)
			}
			netcfg()
			a.must(patch(`{"vlan": 7}`))
			a.pair.Cut() // A call would block on the store's lock, which stops virtual time.
			pass(networkLimit - time.Second)
			a.wantRestarts(0)
			if follows {
				netcfg()
			}
			pass(10 * time.Second)
			if _, err := a.ask(do("confirm")); (err == nil) != follows || a.has("vlan") != follows {
				t.Errorf("netcfg follows: %t; the confirmation: %v", follows, err)
			}
		})
	}
}

func TestPartnerFollowsAConfirmedVolume(t *testing.T) {
	onPair(t, func(t *testing.T, a, b *host) {
		a.must(patch(`{"volume": {"portal": "192.0.2.2"}}`))
		pass(time.Minute)
		b.wantRestarts(0)
		a.must(do("confirm"))
		pass(2 * api.ConfirmWithin)
		b.wantRestarts(1)
		if s := b.must(do("get")); s.Unconfirmed != nil || !b.has("192.0.2.2:") {
			t.Errorf("%+v", s)
		}
	})
}

func TestPartnerGetsMissedSettingsAtTheNextSession(t *testing.T) {
	onPair(t, func(t *testing.T, a, b *host) {
		a.pair.Cut()
		if s := a.must(patch(`{"ntp": ["192.0.2.1"]}`)); !strings.Contains(s.Note, "host b gets the pair's settings later") {
			t.Errorf("%+v", s)
		}
		a.pair.Connect()
		pass(time.Second)
		if !b.has("ntp") {
			t.Error("host b has no time server")
		}
	})
}

func TestNewHostInheritsAndDifferencesAreShown(t *testing.T) {
	onPair(t, func(t *testing.T, a, b *host) {
		a.must(patch(`{"ups": {"server": "192.0.2.7", "name": "ups"}}`))
		pass(10 * time.Second)
		if list := a.service.Load().Differences(); len(list) != 1 || !strings.HasSuffix(list[0].Text, "differ in ups (a: set, b: none)") {
			t.Errorf("%+v", list)
		}
		if err := b.service.Load().store.MarkNew(); err != nil {
			t.Fatal(err)
		}
		pass(10 * time.Second)
		if list := a.service.Load().Differences(); list != nil || !b.has("ups") {
			t.Errorf("host b hasn't inherited the UPS: %+v", list)
		}
	})
}
