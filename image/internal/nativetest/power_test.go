package nativetest

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	protocol "github.com/duet-ft/duet/ftlink/pair"
	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/daemon/upstest"
	"github.com/duet-ft/duet/hvd/hostcfg"
	"github.com/duet-ft/duet/hvd/volume"
	"github.com/duet-ft/duet/image/lab"
	"github.com/duet-ft/duet/image/pairlab"
	"github.com/duet-ft/duet/image/tier"
)

// powerRig is a pair whose hosts shut down. The model guest ignores its power button, so a test
// that sees it pressed has the guest power off, when it likes.
type powerRig struct {
	*pairlab.Pair
	t   *testing.T
	ctx context.Context
}

// newPowerRig has a UPS of that name for each host, or none. The second guest starts after the
// first.
func newPowerRig(t *testing.T, guests int, server *upstest.Server, ups map[string]string) powerRig {
	ctx, pair := startPair(t, pairlab.Config{
		Guests: guests,
		HostConfig: func(c *hostcfg.Config) {
			if c.StallLimitMS = 2000; server != nil {
				c.UPS = &hostcfg.UPS{Server: fmt.Sprint(lab.TargetIP, ":", server.Port), Name: ups[c.Name], User: upstest.User, Password: upstest.Password}
			}
		},
		Define: func(d *volume.Definition) {
			if d.Name == pairlab.TwinGuest { // the model guest never counts as up
				d.Start = &volume.Start{After: []string{pairlab.Guest}, Timeout: "10s"}
			}
		},
	})
	check(t, awaitSession(ctx, pair))
	return powerRig{pair, t, ctx}
}

func (r powerRig) await(what string, look func() (bool, any)) {
	r.t.Helper()
	check(r.t, r.Wait(r.ctx, 100*time.Millisecond, what, func(context.Context) (bool, string) {
		ok, detail := look()
		return ok, fmt.Sprintf("%+v", detail)
	}))
}

// event finds one by its reason or its cause's; vm is "" for the host's own.
func (r powerRig) event(host string, since time.Time, vm string, reason api.Reason) (e api.Event, found bool) {
	list, _ := r.API(host).EventsSince(r.ctx, since, vm) // a host that is off has none
	i := slices.IndexFunc(list, func(e api.Event) bool { return e.Reason == reason || e.CauseReason == reason })
	if i < 0 {
		return e, false
	}
	return list[i], true
}

func (r powerRig) awaitEvent(host string, since time.Time, vm string, reason api.Reason) (e api.Event) {
	r.t.Helper()
	r.await(fmt.Sprintf("the event %s of %q on host %s", reason, vm, host), func() (found bool, _ any) {
		e, found = r.event(host, since, vm, reason)
		return found, nil
	})
	return e
}

// obey waits until a host has pressed a guest's button, and has the guest power off.
func (r powerRig) obey(guest *pairlab.Pair, host string, since time.Time) {
	r.t.Helper()
	r.awaitEvent(host, since, guest.GuestName(), api.ReasonButtonPressed)
	check(r.t, dial(r.ctx, r.t, guest.Dial).expect("POWEROFF", "+OK"))
}

func (r powerRig) awaitOff(hosts ...string) {
	r.t.Helper()
	for _, host := range hosts {
		r.await("host "+host+" to power off", func() (bool, any) { return r.Host(host).Off() != nil, r.Status() })
		check(r.t, r.Host(host).Native().Err(), r.Kill(host)) // which takes the cable's carrier
	}
}

func (r powerRig) says(host, text string) {
	r.t.Helper()
	r.await("host "+host+" to say "+text, func() (bool, any) {
		s, err := r.API(host).Status(r.ctx)
		return err == nil && s.Grade != api.Fine && strings.Contains(s.Text(s.At), text), s.Text(s.At)
	})
}

func (r powerRig) upsIs(reason api.Reason) {
	r.t.Helper()
	r.await(fmt.Sprintf("both hosts to see the UPS as %q", reason), func() (bool, any) {
		s, _ := r.API("a").Status(r.ctx)
		found := slices.DeleteFunc(s.Components, func(c api.Component) bool { return c.Kind != api.ComponentUPS })
		return len(found) == 2 && found[0].Reason == reason && found[1].Reason == reason, found
	})
}

// comesBack expects a guest to run on a host, with the value that it has acknowledged.
func (r powerRig) comesBack(guest *pairlab.Pair, host, value string) {
	r.t.Helper()
	until(r.ctx, r.t, guest, host, guest.GuestName()+" to run", func(vm api.VM) bool { return vm.Live && !vm.Booting })
	if got := kept(r.ctx, r.t, guest); got != value {
		r.t.Errorf("%s has kept %q, want %q", guest.GuestName(), got, value)
	}
}

func TestHostShutdown(t *testing.T) {
	tier.In(t, "ci")
	t.Parallel()
	r := newPowerRig(t, 1, nil, nil)
	before, err := r.Info(r.ctx)
	check(t, err, r.Keep(r.ctx, "one"))
	_, err = r.API("b").ShutdownHost(r.ctx, "a", false)
	check(t, err)
	r.awaitOff("a")
	_, err = r.SameGuest(r.ctx, before)
	check(t, err)
	if _, moved := r.event("b", time.Time{}, pairlab.Guest, protocol.ReasonMovedHere); !moved {
		t.Error("the guest didn't leave by a switchover")
	}
	r.says("b", "Host a was shut down because a user asked for it")
	if _, err := r.API("b").ShutdownHost(r.ctx, "", false); refusalReason(err) != api.ReasonEndsVMs {
		t.Errorf("the last host shuts down: %v", err)
	}

	check(t, r.Restart(r.ctx, "a"))
	_, err = r.WaitProtected(r.ctx) // so it isn't drained
	check(t, err, r.Alone(r.ctx))
	r.awaitEvent("a", time.Time{}, "", api.ReasonPoweredOff)
	if _, err := r.API("b").ShutdownHost(r.ctx, "", false); refusalReason(err) != api.ReasonEndsVMs {
		t.Errorf("the host of an unprotected guest shuts down: %v", err)
	}
	since := time.Now()
	_, err = r.API("b").ShutdownHost(r.ctx, "", true)
	check(t, err)
	r.obey(r.Pair, "b", since)
	r.awaitOff("b")
	r.comesBack(r.Pair, "a", "one")
}

// TestPairShutdown has twin, which starts after guest, on the other host. guest3 is stopped, and a
// user is just shutting guest4 down.
func TestPairShutdown(t *testing.T) {
	tier.In(t, "ci")
	t.Parallel()
	r := newPowerRig(t, 4, nil, nil)
	guest, twin, stopped, leaving := r.Guests()[0], r.Guests()[1], r.Guests()[2], r.Guests()[3]
	a := r.API("a")
	check(t, guest.Keep(r.ctx, "one"), twin.Keep(r.ctx, "two"), a.Switchover(r.ctx, twin.GuestName()),
		a.Stop(r.ctx, stopped.GuestName()), a.Shutdown(r.ctx, leaving.GuestName()))
	since := time.Now()
	if s, err := a.ShutdownPair(r.ctx, false); err != nil || !slices.Equal(s.Hosts, pairlab.Names[:]) {
		t.Fatalf("%+v, %v", s, err)
	}
	r.obey(leaving, "a", since)
	r.says("b", "Both hosts are shutting down: a user asked for it; it waits for guest, twin to shut down")
	if err := a.Start(r.ctx, stopped.GuestName()); refusalReason(err) != protocol.ReasonShuttingDown {
		t.Errorf("a start during the shutdown: %v", err)
	}
	if _, early := r.event("a", since, guest.GuestName(), api.ReasonButtonPressed); early {
		t.Error("guest is shut down before twin")
	}
	r.obey(twin, "b", since)
	r.awaitEvent("b", since, twin.GuestName(), protocol.ReasonParked)

	restarted := time.Now()
	check(t, r.Host("b").KillProgram(r.ctx, "/user/hvd"))
	r.awaitEvent("b", restarted, twin.GuestName(), protocol.ReasonWaitsForPeer)
	until(r.ctx, t, twin, "b", "twin to stay down after the daemon's restart", func(vm api.VM) bool { return vm.Parked })
	r.obey(guest, "a", since)
	r.awaitOff("a", "b")

	on := time.Now()
	check(t, r.Restart(r.ctx, "b")) // alone
	r.comesBack(guest, "b", "one")
	r.comesBack(twin, "b", "two")
	r.awaitEvent("b", on, twin.GuestName(), api.ReasonStartWaits)
	if e := r.awaitEvent("b", since, twin.GuestName(), protocol.ReasonStarting); e.At.Before(on) || e.CauseReason != protocol.ReasonParked {
		t.Errorf("twin's first start since the shutdown began: %+v", e)
	}
	for _, off := range []*pairlab.Pair{stopped, leaving} {
		if vm, err := off.VM(r.ctx, "b"); err != nil || vm.Owner != api.OwnerNobody {
			t.Errorf("%s isn't off: %s", off.GuestName(), pairlab.Describe(vm, err))
		}
	}

	since = time.Now() // once more, while the partner is off
	if s, err := r.API("b").ShutdownPair(r.ctx, false); err != nil || !slices.Equal(s.Hosts, []string{"b"}) {
		t.Fatalf("%+v, %v", s, err)
	}
	r.obey(twin, "b", since)
	r.obey(guest, "b", since)
	r.awaitOff("b")
	check(t, r.Restart(r.ctx, "a"))
	r.comesBack(guest, "a", "one")
}

// TestPairShutdownCutShort has the primary die while twin shuts down, and the power fail while
// guest does.
func TestPairShutdownCutShort(t *testing.T) {
	tier.In(t, "ci")
	t.Parallel()
	r := newPowerRig(t, 2, nil, nil)
	twin, since := r.Twin(), time.Now()
	check(t, r.Keep(r.ctx, "one"), twin.Keep(r.ctx, "two"))
	_, err := r.API("b").ShutdownPair(r.ctx, false)
	check(t, err)
	r.awaitEvent("a", since, twin.GuestName(), api.ReasonButtonPressed)
	check(t, r.Kill("a"))
	r.obey(twin, "b", since)
	r.awaitEvent("b", since, pairlab.Guest, api.ReasonButtonPressed)
	check(t, r.Kill("b"), r.Boot("a"), r.Boot("b"))
	for guest, value := range map[*pairlab.Pair]string{r.Pair: "one", twin: "two"} {
		primary, err := guest.WaitProtected(r.ctx)
		check(t, err)
		r.comesBack(guest, primary, value)
	}
}

// TestSharedUPS runs against Debian's nut-server.
func TestSharedUPS(t *testing.T) {
	tier.In(t, "ci")
	t.Parallel()
	ups := upstest.Start(t, "ups")
	r := newPowerRig(t, 1, ups, map[string]string{"a": "ups", "b": "ups"})
	r.await("both hosts to log in", func() (bool, any) {
		answer := ups.Ask("GET NUMLOGINS ups")
		return answer == "NUMLOGINS ups 2", answer
	})
	ups.Set("ups", "OB")
	r.says("a", "is on battery, charged to 80 %")
	ups.Set("ups", "OL")
	r.upsIs("")
	ups.Stall("ups")
	r.says("a", "can't be read, so a power failure shuts nothing down: the server has lost contact")
	ups.Kill()
	r.says("b", "can't be read, so a power failure shuts nothing down: connect")
	found, err := r.API("b").Check(r.ctx)
	if check(t, err); !slices.ContainsFunc(found, func(f api.Finding) bool { return f.What == "UPS" && f.Grade == api.Missing }) {
		t.Errorf("the check of the host: %+v", found)
	}
	for _, host := range pairlab.Names {
		for _, reason := range []api.Reason{api.ReasonShutdownBegins, api.ReasonHandedOver} {
			if e, found := r.event(host, time.Time{}, "", reason); found {
				t.Fatalf("%+v", e)
			}
		}
	}

	// The power returns while the guest shuts down.
	ups.Restart()
	check(t, r.Keep(r.ctx, "one"))
	since := time.Now()
	ups.Set("ups", "OB LB")
	r.awaitEvent("a", since, pairlab.Guest, api.ReasonButtonPressed)
	ups.Set("ups", "OL LB")
	r.upsIs(api.ReasonUPSFault)
	r.obey(r.Pair, "a", since)
	for _, host := range pairlab.Names {
		r.awaitEvent(host, since, "", api.ReasonShutdownCalledOff)
	}
	primary, err := r.WaitProtected(r.ctx)
	check(t, err)
	r.comesBack(r.Pair, primary, "one")

	// NUT's primary forces a shutdown, and the guest ignores its button.
	since = time.Now()
	ups.ForceShutdown("ups")
	r.awaitEvent(primary, since, pairlab.Guest, api.ReasonButtonPressed)
	check(t, r.Keep(r.ctx, "two"))
	r.awaitOff("a", "b")
	check(t, r.Restart(r.ctx, primary))
	r.says(primary, "VMs wait some minutes before they start")
	ups.Kill() // FSD lasts until then
	ups.Restart()
	r.comesBack(r.Pair, primary, "two")
	r.awaitEvent(primary, since, pairlab.Guest, protocol.ReasonShuttingDown)
}

func TestUPSOfOneHost(t *testing.T) {
	tier.In(t, "ci")
	t.Parallel()
	ups := upstest.Start(t, "left", "right")
	r := newPowerRig(t, 1, ups, map[string]string{"a": "left", "b": "right"})
	before, err := r.Info(r.ctx)
	check(t, err, r.WaitFit(r.ctx))
	ups.Set("left", "OB")
	r.awaitEvent("a", time.Time{}, pairlab.Guest, api.ReasonHandedOver)
	r.says("b", "Host a is unfit: its UPS is on battery")
	ups.Set("left", "OB LB")
	r.awaitOff("a")
	r.says("b", "Host a was shut down because the battery of a UPS is low, and stays off until it is switched on")
	_, err = r.SameGuest(r.ctx, before)
	check(t, err)
	if e, found := r.event("b", time.Time{}, "", api.ReasonShutdownBegins); found {
		t.Errorf("%+v", e)
	}
}

// TestUPSShutdownSendsAlert has a NUT server that dies soon after mains.
func TestUPSShutdownSendsAlert(t *testing.T) {
	tier.In(t, "ci")
	t.Parallel()
	ups, to := upstest.Start(t, "ups"), startReceivers(t)
	r, since := newPowerRig(t, 1, ups, map[string]string{"a": "ups", "b": "ups"}), time.Now()
	patch, jsonErr := json.Marshal(map[string]any{
		"alerts": map[string]any{"ca": string(to.ca), "webhook": map[string]any{"url": "https://" + to.web + "/hush-webhook"}},
	})
	_, err := r.API("a").ChangeSettings(r.ctx, patch, api.SettingsChange{})
	check(t, jsonErr, err)
	ups.Set("ups", "OB")
	r.upsIs(api.ReasonOnBattery)
	ups.Kill()
	r.says("a", "was on battery and can't be read")
	r.obey(r.Pair, "a", since)
	r.awaitOff("a", "b")
	const cause = "a UPS stopped answering while on battery"
	if got := to.all("webhook"); !strings.Contains(strings.Join(got, ""), "is shutting down: "+cause) {
		t.Errorf("both hosts are off, and the owner has got %q", got)
	}
	check(t, r.Boot("a"), r.Boot("b"))
	r.await("the outage to be listed", func() (bool, any) {
		list, _ := r.API("a").Outages(r.ctx)
		return slices.ContainsFunc(list, func(o api.Outage) bool { return o.From != nil && o.To != nil && strings.Contains(o.Text, cause) }), list
	})
}

func TestWornBattery(t *testing.T) {
	tier.In(t, "ci")
	t.Parallel()
	ups := upstest.Start(t, "ups")
	r := newPowerRig(t, 1, ups, map[string]string{"a": "ups", "b": "ups"})
	ups.Set("ups", "OL RB")
	r.upsIs(api.ReasonUPSFault)
}
