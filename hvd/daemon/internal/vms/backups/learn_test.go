package backups

import (
	"bytes"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/backup/stream"
	"github.com/duet-ft/duet/hvd/hostcfg"
)

// renamed has a VM db that was backed up and is called orders now, and a new VM db.
func renamed(t *testing.T, settings hostcfg.Backup) *pair {
	p := newPair(t, &nas{}, "one", settings, "db@a")
	p.run(time.Hour)
	p.with(func() {
		p.vms["orders"], p.vms["db"] = p.vms["db"], &guest{strings.Repeat("1", 36), "b", bytes.Repeat([]byte{9}, stream.Cluster)}
	})
	p.run(tick)
	return p
}

// lists wants both hosts to list n backups under a name, all of the VM that has it.
func (p *pair) lists(when, vm string, n int) {
	p.t.Helper()
	for _, h := range p.up() {
		time.Sleep(maxAge)
		list := must(h.List(p.t.Context(), vm)).Backups
		for _, b := range list {
			if b.VM != vm || b.UUID != p.vms[vm].uuid {
				p.t.Errorf("%s, %s has the backup %+v", when, vm, b)
			}
		}
		if _, known := h.Facts().Last[vm]; len(list) != n || known != (n > 0) {
			p.t.Errorf("%s, host %s lists %d backups of %s, want %d; its status has %v", when, h.name, len(list), vm, n, h.Facts().Last)
		}
	}
}

func TestBackupsFollowARename(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := renamed(t, hostcfg.Backup{At: []string{"02:00"}})
		p.lists("after the rename", "orders", 1)
		p.lists("after the rename", "db", 0)
		outcomeIs(t, p.await(p.hosts["b"].Verify(t.Context(), api.VerifyRequest{VM: "orders"})), api.JobDone, "checked: 1,")
		p.await(p.hosts["b"].BackUp(t.Context(), "db", api.BackupRequest{}))
		p.run(10 * tick)
		p.lists("after a backup of the new VM", "orders", 1)
		p.lists("after a backup of the new VM", "db", 1)
		p.clean("before the night", 2)
		p.run(2 * time.Hour)
		p.lists("after the night", "orders", 2)
		p.lists("after the night", "db", 2)
		p.says("after the night", "")
	})
}

// The last status was made during the rename, and has the VM under a name that is gone.
func TestRequestsFindAVMThatTheStatusHasMissed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newPair(t, &nas{}, "one", hostcfg.Backup{}, "db@a")
		a, ctx := p.hosts["a"], t.Context()
		p.run(tick)
		p.await(a.BackUp(ctx, "db", api.BackupRequest{}))
		p.with(func() { p.vms = map[string]*guest{"orders": p.vms["db"]} })
		stale := api.Status{Host: api.Host{Name: "a", Volume: "ok"}, VMs: []api.VMStatus{{VM: api.VM{Name: "db"}}}}
		a.Observe(stale, func(string) string { return "" })
		outcomeIs(t, p.await(a.Verify(ctx, api.VerifyRequest{VM: "orders"})), api.JobDone, "checked: 1,")
		if list := must(a.List(ctx, "orders")).Backups; len(list) != 1 {
			t.Errorf("it lists %+v", list)
		}
	})
}

// TestDamageFollowsARename has the schedule verify a backup that is still under the former name.
func TestDamageFollowsARename(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := renamed(t, hostcfg.Backup{At: []string{"Fri 02:00"}, NoVerify: true})
		id := p.flip(0, "root.qcow2")
		p.with(func() { p.takes = 10 * time.Hour })
		p.configure(func(b *hostcfg.Backup) { b.NoVerify = false })
		time.Sleep(day)
		p.run(5 * tick)
		p.says("a day later", "A damaged backup of orders: "+id)
	})
}
