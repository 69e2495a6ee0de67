package boottest

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/duet-ft/duet/ftlink/pair"
	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/vmproc/upkeep"
	"github.com/duet-ft/duet/hvd/volume"
	"github.com/duet-ft/duet/image/pairlab"
	"github.com/duet-ft/duet/image/tier"
)

// twinDelay is how long the guest is up before its twin starts.
const twinDelay = 5 * time.Second

// TestUpkeep has a guest fail at boot until it stays off, a protected one hang until it is restarted, and both come back in their order on one
// host after a power cut.
func TestUpkeep(t *testing.T) {
	tier.In(t, "nightly", tier.Cost{Cores: 2, Minutes: 20})
	ctx, hosts := startHosts(t, pairlab.Config{Twin: true, Define: func(d *volume.Definition) {
		if d.Name == pairlab.Guest {
			d.UpPort, d.RestartHung = pairlab.RedisPort, "1m"
			return
		}
		d.Start = &volume.Start{After: []string{pairlab.Guest}, Delay: twinDelay.String(), Timeout: "1h"}
		d.Cmdline, d.Unprotected = "rdinit=/none panic=-1", true // without its initrd the kernel finds no disk
	}})
	twin := &trial{ctx: ctx, pair: hosts.Twin()}
	twin.start(t, "b") // it fails while the guest boots on the other core, and doesn't wait for that
	p := startGuest(ctx, t, hosts, "a")
	if err := hosts.Alone(ctx); err != nil { // an emulated guest takes minutes to check a password while it is protected
		t.Fatal(err)
	}
	_ = t.Run("FailsAtBoot", twin.failsAtBoot) && t.Run("Hangs", p.hangs) && t.Run("StartsInOrder", func(t *testing.T) { p.startsInOrder(t, twin) })
}

// start starts the VM as a user does.
func (p *trial) start(t *testing.T, host string) {
	t.Helper()
	p.until(t, p.pair.GuestName()+" to be started", func() (bool, string) {
		err := p.pair.API(host).Start(p.ctx, p.pair.GuestName())
		return err == nil, fmt.Sprint(err)
	})
}

// is waits until a host says that the VM is in a condition.
func (p *trial) is(t *testing.T, host string, want api.Condition) (v api.VMStatus) {
	t.Helper()
	p.until(t, fmt.Sprintf("host %s to say that %s is %s", host, p.pair.GuestName(), want), func() (bool, string) {
		s, err := p.pair.API(host).Status(p.ctx)
		if i := slices.IndexFunc(s.VMs, func(v api.VMStatus) bool { return v.Name == p.pair.GuestName() }); i >= 0 {
			v = s.VMs[i]
		}
		return err == nil && v.Is == want, fmt.Sprint(v.Line, "; ", err)
	})
	t.Logf("host %s: %s %s", host, v.Name, v.Line)
	return v
}

// told returns the VM's events with a reason, of some hosts.
func (p *trial) told(t *testing.T, reason api.Reason, hosts ...string) (found []api.Event) {
	t.Helper()
	for _, host := range hosts {
		list, err := p.pair.API(host).Events(p.ctx)
		if err != nil {
			t.Fatal(err)
		}
		found = append(found, slices.DeleteFunc(list, func(e api.Event) bool { return e.VM != p.pair.GuestName() || e.Reason != reason })...)
	}
	return found
}

func (p *trial) failsAtBoot(t *testing.T) {
	for _, host := range pairlab.Names {
		if v := p.is(t, host, api.IsBootLoop); !strings.Contains(v.Line, "Kernel panic") || !strings.HasSuffix(v.Line, "duet vm start twin") {
			t.Errorf("host %s names no cause, or no cure", host)
		}
	}
	failed, last := p.told(t, api.ReasonBootFailed, "a", "b"), p.told(t, api.ReasonBootLoop, "a", "b")
	if len(failed) != upkeep.Tries-1 || len(last) != 1 {
		t.Fatalf("want %d tries: %+v %+v", upkeep.Tries, failed, last)
	}
	t.Logf("it stays off %v after its first failure", last[0].At.Sub(failed[0].At).Round(time.Second))
	if waits := p.told(t, api.ReasonStartWaits, "a", "b"); len(waits) > 0 {
		t.Errorf("a user's start or a reset has waited: %+v", waits)
	}
}

func (p *trial) hangs(t *testing.T) {
	from := p.primary
	p.until(t, "the guest to be up, and its agent to be known", func() (bool, string) {
		v, err := p.look(from)
		return err == nil && v.Up && v.Record.Agent, fmt.Sprint(v.NotUpReason, "; ", err)
	})
	if _, err := p.pair.API(from).Redefine(p.ctx, pairlab.Guest, []byte(`{"restart_hung": null}`)); err != nil {
		t.Fatal(err)
	}
	p.logIn(t)
	if _, err := p.pair.API(from).Protect(p.ctx, pairlab.Guest); err != nil {
		t.Fatal(err)
	}
	from = p.protected(t)
	conn := p.console(t)
	defer conn.Close()
	p.typeAt(t, conn, "echo 0 >/proc/sys/kernel/panic; echo c >/proc/sysrq-trigger\r", "Kernel panic")
	panicked := time.Now()
	p.is(t, p.pair.Peer(from), api.IsHung)
	t.Logf("the other host says so %v after the panic", time.Since(panicked).Round(time.Second))
	if _, err := p.pair.API(from).Redefine(p.ctx, pairlab.Guest, []byte(`{"restart_hung": "1m"}`)); err != nil {
		t.Fatal(err)
	}
	p.until(t, "the guest to be restarted", func() (bool, string) {
		told := p.told(t, pair.ReasonStarting, "a", "b")
		return slices.ContainsFunc(told, func(e api.Event) bool { return e.CauseReason == api.ReasonGuestHung }), fmt.Sprint(len(told), " starts")
	})
	if err := p.pair.Alone(p.ctx); err != nil { // or its boot takes half an hour
		t.Fatal(err)
	}
	p.until(t, "its kernel to run", func() (bool, string) {
		live, ok, detail := p.alone()
		p.primary = live
		vm, err := p.look(cmp.Or(live, from))
		return ok && err == nil && vm.Role == solo && vm.Hung == nil, detail
	})
	t.Logf("it boots anew %v after the panic", time.Since(panicked).Round(time.Second))
	if len(p.told(t, api.ReasonGuestHung, "a", "b")) == 0 {
		t.Error("no event tells that it hung")
	}
	for _, host := range pairlab.Names {
		if list, err := p.pair.Divergences(p.ctx, host); err != nil || len(list) > 0 {
			t.Errorf("host %s: the copies have differed: %+v, %v", host, list, err)
		}
	}
}

// startsInOrder has only the host return on which the guest didn't run.
func (p *trial) startsInOrder(t *testing.T, twin *trial) {
	back := p.pair.Peer(p.primary)
	// A guest that waits for ever for its disk takes little of its host. A user's start tries it again.
	if _, err := p.pair.API(back).Redefine(p.ctx, pairlab.TwinGuest, []byte(`{"cmdline": "rdinit=/none rootwait"}`)); err != nil {
		t.Fatal(err)
	}
	twin.start(t, back)
	twin.is(t, back, api.IsChosen)
	if err := errors.Join(p.pair.Target.Kill(), p.pair.Kill("a"), p.pair.Kill("b")); err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(p.pair.Target.Restart(p.ctx), p.pair.Restart(p.ctx, back)); err != nil {
		t.Fatal(err)
	}
	twin.is(t, back, api.IsWaiting)
	twin.is(t, back, api.IsChosen)
	up, came := p.told(t, api.ReasonGuestUp, back), twin.told(t, api.ReasonTurnCame, back)
	if without := twin.told(t, api.ReasonStartsWithout, back); len(up) == 0 || len(came) != 1 || len(without) > 0 {
		t.Fatalf("the guest was up: %+v; the twin's turn came: %+v, %+v", up, came, without)
	}
	t.Logf("the twin has started %v after the guest was up", came[0].At.Sub(up[len(up)-1].At).Round(100*time.Millisecond))
	// The delay goes by the guest's clock, which may lag behind its host's and catch up.
	if after := came[0].At.Sub(up[len(up)-1].At); after < twinDelay-time.Second {
		t.Errorf("the twin has started %v after the guest was up, want %v", after, twinDelay)
	}
	if err := p.pair.Keep(p.ctx, "back"); err != nil {
		t.Error(err)
	}
}
