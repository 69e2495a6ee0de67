package backups

import (
	"testing"
	"testing/synctest"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/hostcfg"
)

// TestWayOutOfAFullDestination follows the error's advice to a new backup.
func TestWayOutOfAFullDestination(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newPair(t, &nas{}, "one", hostcfg.Backup{KeepLast: 1}, "db@a")
		a, ctx := p.hosts["a"], t.Context()
		p.run(tick)
		for range 2 {
			p.await(a.BackUp(ctx, "db", api.BackupRequest{}))
		}
		p.nas.with(func() { p.nas.full = true })
		outcomeIs(t, p.await(a.BackUp(ctx, "db", api.BackupRequest{})), api.JobFailed, "is full.*duet backup delete$")
		list := must(a.List(ctx, "db")).Backups
		if len(list) != 2 || !list[0].ParentOnly || list[1].ParentOnly {
			t.Fatalf("it lists %+v", list)
		}

		r := api.DeleteBackupsRequest{VM: "db", Backup: list[0].ID}
		refused(t, api.ReasonInvalid)(a.Delete(ctx, r))
		refused(t, api.ReasonInvalid)(a.Delete(ctx, api.DeleteBackupsRequest{VM: "db"}))
		refused(t, api.ReasonNotFound)(a.Delete(ctx, api.DeleteBackupsRequest{VM: "web", All: true}))
		r.Dependents = true
		outcomeIs(t, p.await(a.Delete(ctx, r)), api.JobDone, "deleted: 2$")
		if left := p.nas.names(); len(left) > 0 || len(a.Facts().Last) > 0 {
			t.Errorf("%q are left, and the status has %v", left, a.Facts().Last)
		}

		p.nas.with(func() { p.nas.full = false })
		j, err := a.BackUp(ctx, "db", api.BackupRequest{})
		refused(t, api.ReasonDisksBusy)(p.hosts["b"].Delete(ctx, api.DeleteBackupsRequest{VM: "db", All: true}))
		outcomeIs(t, p.await(j, err), api.JobDone, ", full: ")
	})
}

// Each backup overwrites all that the one before has stored.
func TestOldPartnerGetsWholeChains(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newPair(t, &nas{}, "one", hostcfg.Backup{KeepLast: 1}, "db@a")
		p.with(func() { p.oldPartner = true })
		p.run(tick)
		for range 3 {
			outcomeIs(t, p.await(p.hosts["a"].BackUp(t.Context(), "db", api.BackupRequest{})), api.JobDone, "answers$")
		}
		p.with(func() { p.oldPartner = false })
		outcomeIs(t, p.await(p.hosts["a"].BackUp(t.Context(), "db", api.BackupRequest{})), api.JobDone, "pruned 2$")
	})
}

// No status has come since the rename, and the backup has the old name.
func TestOldNameDeletesNothingOfARenamedVM(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newPair(t, &nas{}, "one", hostcfg.Backup{}, "db@a")
		a, ctx := p.hosts["a"], t.Context()
		p.run(tick)
		p.await(a.BackUp(ctx, "db", api.BackupRequest{}))
		must(a.List(ctx, ""))
		p.with(func() { p.vms = map[string]*guest{"orders": p.vms["db"]} })
		if list := must(a.List(ctx, "")).Backups; len(list) != 1 || list[0].VM != "orders" {
			t.Errorf("it lists %+v", list)
		}
		refused(t, api.ReasonNotFound)(a.Delete(ctx, api.DeleteBackupsRequest{VM: "db", All: true}))
		outcomeIs(t, p.await(a.Delete(ctx, api.DeleteBackupsRequest{VM: "orders", All: true})), api.JobDone, "deleted: 1$")
	})
}
