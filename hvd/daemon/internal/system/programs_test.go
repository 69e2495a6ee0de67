package system

import (
	"context"
	"fmt"
	"maps"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/daemon/internal/admit"
	"github.com/duet-ft/duet/hvd/daemon/ops"
)

// host is the state of a host and of its other programs.
type host struct {
	phase, disk  string
	memory, hung bool
	vms          []api.VM
	facts        admit.Facts
}

func (*host) Check(context.Context) []api.Finding { return nil }

func (h *host) Update(ctx context.Context) (api.Update, error) {
	if h.hung {
		<-ctx.Done()
	}
	return api.Update{Phase: h.phase, Next: "2.0"}, ctx.Err()
}

func (h *host) HostDisks(context.Context) ([]api.HostDisk, error) {
	return []api.HostDisk{{Name: "sda", Doing: h.disk}}, nil
}

func (h *host) programs() *Programs {
	gate := admit.NewGate(func() admit.Hosts { return admit.Hosts{Self: "a", Partner: "b"} })
	gate.Watch(func(_ context.Context, _ string, f admit.Facts) {
		maps.Copy(f, h.facts)
		f.VMs(h.vms)
	}, append([]admit.Condition{admit.OnlyCopy}, admit.OfVMs...)...)
	return NewPrograms(h, func() bool { return h.memory }, gate, ops.Table{})
}

// TestAnswersToPrograms has the refusals that the programs of release 0.3.0 gave by themselves.
func TestAnswersToPrograms(t *testing.T) {
	vm := func(v api.VM, f admit.Facts) host {
		v.Name = "db"
		return host{vms: []api.VM{{Name: "idle", Role: "standby"}, v}, facts: f}
	}
	solo, silent := api.VM{Role: "solo", Live: true}, api.VM{Role: "failed", Silent: true}
	booting, replica := api.VM{Role: "starting", VMState: api.VMState{Booting: true}}, api.VM{Role: "receiving"}
	for _, c := range []struct {
		action string
		host   host
		want   string
	}{
		{"restart-host", vm(solo, nil), "refuse 409 ends-vms a restart would end VM db, which no other host protects"},
		{"restart-host", vm(booting, nil), "refuse 409 ends-vms a restart would end VM db"},
		{"restart-host", vm(api.VM{Role: "fencing"}, nil), "refuse 409 ends-vms a restart would end VM db"},
		{"restart-host", vm(silent, nil), "refuse 503 unavailable not yet: whether VM db runs here isn't known"},
		{"restart-host", host{memory: true}, "refuse 409 host-in-memory this host runs from memory"},
		{"restart-host", host{memory: true, disk: "writing"}, "refuse 409 busy the system is being put on disk sda"},
		{"restart-host", host{memory: true, disk: api.DiskInstalled}, "allow"},
		{"restart-host", host{phase: api.UpdateTrial}, "refuse 409 busy Duet 2.0 is on trial"},
		{"receive-update", host{phase: api.UpdateRestart}, "refuse 409 busy not now: the host is about to restart"},
		{"try-update", host{phase: api.UpdateLeaving}, "refuse 409 busy Duet 2.0 is about to be tried"},
		{"try-update", host{phase: api.UpdateStaged}, "allow"},
		{"try-update", vm(solo, admit.Facts{admit.NoPartner: ""}), "refuse 409 ends-vms a restart would end VM db, and there is no other host"},
		{"try-update", vm(solo, admit.Facts{admit.PartnerDown: "no session"}), "refuse 409 ends-vms a restart would end VM db, which can't go to the other host (the link to host b: no session)"},
		{"continue-update", host{phase: api.UpdateLeaving}, "allow"},
		{"continue-update", host{disk: api.DiskInstalled}, "refuse 409 restart-first this host's system moves to disk sda"},
		{"leave-host", host{facts: admit.Facts{admit.Job: "a job", admit.OnlyCopy: "only"}}, "wait 0 only-copy only"},
		{"reboot", vm(booting, nil), "allow"},
		{"reboot", vm(solo, nil), "wait 0 ends-vms VM db must leave first"},
		{"restore-host", host{memory: true, disk: api.DiskInstalled}, "refuse 409 host-in-memory host a keeps nothing on a disk"},
		{"restore-host", host{facts: admit.Facts{admit.PartnerUp: ""}}, "refuse 409 host-in-use this is host a, in session with its partner b"},
		{"restore-host", vm(replica, nil), "refuse 409 host-in-use VM db is on this host: drain"},
		{"restore-host", vm(booting, nil), "refuse 409 host-in-use VM db is on this host: drain"},
		{"restore-host", vm(silent, nil), "refuse 409 host-in-use VM db is on this host: drain"},
		{"restore-host", host{facts: admit.Facts{admit.Job: "a job"}}, "wait 0 busy a job"},
		{"test-host", vm(replica, nil), "refuse 409 host-in-use VM db is on this host, and the test takes"},
		{"test-host", vm(silent, nil), "refuse 503 unavailable the host's daemon doesn't say which VMs are here: the process of VM db"},
		{"continue-test", vm(replica, nil), "refuse 409 host-in-use VM db has come to this host"},
		{"continue-test", vm(silent, nil), "allow"},
	} {
		a, err := c.host.programs().Admit(t.Context(), c.action)
		if got := fmt.Sprintf("%s %d %s %s", a.Answer, a.Status, a.Reason, a.Text); err != nil || !strings.HasPrefix(got, c.want) {
			t.Errorf("%s on %+v: %s, %v; want %s", c.action, c.host, got, err, c.want)
		}
	}
	if _, err := new(host).programs().Admit(t.Context(), string(admit.PowerOff)); err == nil {
		t.Error("a program may ask about an action of the daemon")
	}
}

func TestRebootKeepsJobsOffForAMinute(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := new(host).programs()
		for _, action := range []string{api.ActionLeaveHost, api.ActionReboot} {
			if err := p.gate.Check(t.Context(), admit.StartJob); err != nil {
				t.Fatalf("before %s: %v", action, err)
			}
			_, _ = p.Admit(t.Context(), action)
		}
		if time.Sleep(rebootLimit - time.Second); p.gate.Check(t.Context(), admit.StartJob) == nil {
			t.Error("a job starts just before the reboot")
		}
		if time.Sleep(time.Second); p.gate.Check(t.Context(), admit.StartJob) != nil {
			t.Error("no job starts although the reboot hasn't come")
		}
	})
}

// TestHungUpdater: it doesn't prevent a shutdown, but its trial still counts.
func TestHungUpdater(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := &host{phase: api.UpdateTrial}
		p := h.programs()
		if p.gate.Check(t.Context(), admit.ShutDownPair) == nil {
			t.Error("a shutdown is allowed during a trial")
		}
		h.hung = true
		if err := p.gate.Check(t.Context(), admit.ShutDownPair); err != nil {
			t.Error(err)
		}
		if p.ReleaseStays() || p.gate.Check(t.Context(), admit.StageSettings) == nil {
			t.Error("the trial is forgotten")
		}
	})
}
