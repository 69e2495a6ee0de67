package backups

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/backup"
	"github.com/duet-ft/duet/hvd/hostcfg"
)

func refused(t *testing.T, want api.Reason) func(any, error) {
	return func(_ any, err error) {
		t.Helper()
		if e, ok := errors.AsType[*api.Error](err); !ok || e.Reason != want {
			t.Errorf("got %v, want the reason %s", err, want)
		}
	}
}

func outcomeIs(t *testing.T, j api.Job, state, pattern string) {
	t.Helper()
	if j.State != state || !regexp.MustCompile(pattern).MatchString(j.Text) {
		t.Errorf("the %s job is %s with %q, want %s with %s", j.Kind, j.State, j.Text, state, pattern)
	}
}

func TestRequests(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newPair(t, &nas{}, "one", hostcfg.Backup{KeepLast: 1}, "db@a", "web")
		a, b, ctx := p.hosts["a"], p.hosts["b"], t.Context()
		p.run(tick)
		j, err := a.BackUp(ctx, "db", api.BackupRequest{})
		refused(t, api.ReasonDisksBusy)(b.BackUp(ctx, "db", api.BackupRequest{}))
		outcomeIs(t, p.await(j, err), api.JobDone, `^20000101-000100-\w+, full: read 0.1 MiB, stored 0.\d MiB; as after a power cut: no agent answers$`)
		outcomeIs(t, p.await(b.BackUp(ctx, "db", api.BackupRequest{})), api.JobDone, `, incremental: .*answers$`)
		if p.rate != api.DefaultRate {
			t.Errorf("the rate is %d", p.rate)
		}
		p.configure(func(b *hostcfg.Backup) { b.RateMiB = 7 })
		outcomeIs(t, p.await(a.BackUp(ctx, "db", api.BackupRequest{Full: true})), api.JobDone, `, full: .*; pruned 2$`)
		outcomeIs(t, p.await(a.BackUp(ctx, "web", api.BackupRequest{})), api.JobDone, `, full: .* MiB$`)
		outcomeIs(t, p.await(b.Verify(ctx, api.VerifyRequest{})), api.JobDone, `^no damage; backups checked: 2,`)
		list := must(b.List(ctx, " DB\n"))
		if len(list.Backups) != 1 || list.Backups[0].Foreign || list.Next != nil || list.Destination != p.settings.URL || p.rate != 7 ||
			!b.Facts().Last["db"].Equal(list.Backups[0].Time) {
			t.Errorf("it lists %+v, and knows %+v; rate %d", list, b.Facts(), p.rate)
		}

		jobs := len(p.ended)
		refused(t, api.ReasonNotFound)(a.BackUp(ctx, "none", api.BackupRequest{}))
		refused(t, api.ReasonNotFound)(a.Verify(ctx, api.VerifyRequest{VM: "../db"}))
		refused(t, api.ReasonNotFound)(a.Verify(ctx, api.VerifyRequest{Backup: "yesterday"}))
		refused(t, api.ReasonNotFound)(a.Restore(ctx, api.RestoreRequest{VM: "db", Backup: "yesterday", Name: "x"}))
		refused(t, api.ReasonExists)(a.Restore(ctx, api.RestoreRequest{VM: "db"}))
		refused(t, api.ReasonInvalid)(a.Restore(ctx, api.RestoreRequest{Name: "x"}))
		p.nas.refusal = errors.New("connection refused")
		refused(t, api.ReasonDestinationFailed)(a.BackUp(ctx, "db", api.BackupRequest{}))
		p.run(2 * day)
		p.says("without a schedule", "")
		p.configure(func(b *hostcfg.Backup) { *b = hostcfg.Backup{} })
		refused(t, api.ReasonNoDestination)(a.BackUp(ctx, "db", api.BackupRequest{}))
		if text, _ := json.Marshal(must(a.List(ctx, ""))); string(text) != `{"backups":[]}` || len(p.ended) != jobs || p.nas.open != 0 {
			t.Errorf("it lists %s; refusals have left %d jobs and %d connections", text, len(p.ended)-jobs, p.nas.open)
		}

		a.cfg.Settings = func() (*hostcfg.Backup, error) { return hostcfg.ParseBackup([]byte(`{"url`)) }
		a.Reload()
		if refused(t, api.ReasonBadSettings)(a.List(ctx, "")); a.Facts().Fault == "" {
			t.Error("the status lacks the damaged settings")
		}
	})
}

// TestNewPair restores from the destination alone, while the old pair still uses it.
func TestNewPair(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		key, recipient, _ := backup.NewKey(time.Now())
		wrong, _, _ := backup.NewKey(time.Now())
		n, ctx, settings := &nas{}, t.Context(), hostcfg.Backup{At: []string{"02:00"}, Encrypt: []string{recipient}}
		old := newPair(t, n, "old", settings, "db@a")
		old.run(3 * time.Hour)
		before := n.names()

		settings.KeepLast = 1
		p := newPair(t, n, "new", settings)
		p.run(5 * tick)
		a := p.hosts["a"]
		if list := must(a.List(ctx, "db")).Backups; len(list) != 2 || !list[1].Foreign || !list[1].Encrypted {
			t.Fatalf("it lists %+v", list)
		}
		for _, key := range []string{"", wrong, "nonsense"} {
			refused(t, api.ReasonKeyNeeded)(a.Restore(ctx, api.RestoreRequest{VM: "db", Key: key}))
		}
		outcomeIs(t, p.await(a.Restore(ctx, api.RestoreRequest{VM: "db", Key: key})), api.JobDone, "")
		if got, want := p.vms["db"], old.vms["db"]; !bytes.Equal(got.disk, want.disk) || got.uuid != want.uuid {
			t.Fatal("the restored VM differs")
		}

		p.run(day)
		outcomeIs(t, p.await(a.BackUp(ctx, "db", api.BackupRequest{Full: true})), api.JobDone, "pruned 1$")
		after := n.names()
		if slices.ContainsFunc(before, func(name string) bool { return !slices.Contains(after, name) }) {
			t.Errorf("of %q, there are only %q", before, after)
		}
		old.run(time.Hour)
		if all := old.stored("db"); len(all) != 4 || all[3].Origin != "old" || all[3].Parent() != all[1].ID {
			t.Errorf("the old pair doesn't continue its own backups: %d in all", len(all))
		}
	})
}

func TestDamage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newPair(t, &nas{}, "one", hostcfg.Backup{At: []string{"02:00"}}, "db@a")
		b, ctx := p.hosts["b"], t.Context()
		flip := func(i int) string { return p.flip(i, "root.qcow2") }
		p.run(2*time.Hour - tick) // Its replacement is also the night's backup.
		id := flip(0)
		j := p.await(b.Restore(ctx, api.RestoreRequest{VM: "db", Name: "copy"}))
		if outcomeIs(t, j, api.JobFailed, id+" of db is damaged"); j.Reason != api.ReasonBackupDamaged {
			t.Errorf("the reason is %q", j.Reason)
		}
		p.run(tick)
		p.says("after a restore", "failed backup-damaged: A damaged backup of db: "+id)
		p.run(2 * time.Hour)
		p.says("after the next backup", "")

		id, p.takes = flip(1), 10*time.Minute
		outcomeIs(t, p.await(b.Verify(ctx, api.VerifyRequest{VM: "db", Backup: id})), api.JobFailed, id+" of db is damaged")
		p.run(tick)
		p.says("after verify", "A damaged backup of db: "+id)
		p.down("a")
		p.down("b")
		p.boot("a")
		p.run(5 * tick)
		p.says("after a restart of both hosts", "A damaged backup of db: "+id)
		a := p.hosts["a"]
		p.run(time.Hour)
		p.says("after its replacement", "")

		outcomeIs(t, p.await(a.Verify(ctx, api.VerifyRequest{})), api.JobFailed, "2 backups are damaged")
		p.says("after damage in old backups", "backup-damaged")
		p.run(day)
		p.says("a day later", "")
		if got := fmt.Sprint(p.shape("db")); got != "[damaged damaged full incremental]" {
			t.Errorf("the backups are %s", got)
		}
	})
}

func (p *pair) shape(vm string) (list []string) {
	for _, b := range must(p.up()[0].List(p.t.Context(), vm)).Backups {
		switch {
		case b.Damaged:
			list = append(list, "damaged")
		case b.Parent == "":
			list = append(list, "full")
		default:
			list = append(list, "incremental")
		}
	}
	return list
}

func TestPruningWaitsForARestore(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newPair(t, &nas{}, "one", hostcfg.Backup{KeepLast: 1}, "db@a")
		a, ctx := p.hosts["a"], t.Context()
		p.await(a.BackUp(ctx, "db", api.BackupRequest{}))
		p.takes = time.Hour
		restore, err := p.hosts["b"].Restore(ctx, api.RestoreRequest{VM: "db", Name: "copy"})
		p.run(tick)
		p.takes = time.Minute
		outcomeIs(t, p.await(a.BackUp(ctx, "db", api.BackupRequest{Full: true})), api.JobDone, "not pruned while a restore runs$")
		outcomeIs(t, p.await(restore, err), api.JobDone, "")
	})
}

func TestViewersCannotTieUpTheDestination(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newPair(t, &nas{}, "one", hostcfg.Backup{}, "db@a")
		a := p.hosts["a"]
		p.await(a.BackUp(t.Context(), "db", api.BackupRequest{}))
		p.nas.with(func() { p.nas.delay, p.nas.logins, p.nas.most = 30*time.Second, 0, 0 })
		var viewers sync.WaitGroup
		for i := range 50 {
			viewers.Go(func() {
				ctx, cancel := context.WithTimeout(t.Context(), 90*time.Second)
				defer cancel()
				refused(t, api.ReasonDestinationFailed)(a.List(ctx, fmt.Sprint("vm", i)))
			})
		}
		viewers.Wait()
		for range 100 {
			if time.Sleep(time.Second); len(must(a.List(t.Context(), "db")).Backups) != 1 {
				t.Fatal("the backup isn't listed")
			}
		}
		if p.nas.logins != 1 || p.nas.most != 1 {
			t.Errorf("%d logins, %d at a time", p.nas.logins, p.nas.most)
		}
	})
}

func TestLongListing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := newPair(t, &nas{}, "one", hostcfg.Backup{}).hosts["a"]
		id := strings.Repeat("0", 26)
		longest := api.VMBackup{
			ID: id, Parent: id, VM: strings.Repeat("v", 32), UUID: strings.Repeat("0", 36), Consistency: "crash", Note: strings.Repeat("語", maxNote),
			Encrypted: true, Damaged: true, Foreign: true, DiskBytes: math.MaxInt64, StoredBytes: math.MaxInt64,
		}
		a.cache[""] = cached{list: api.VMBackups{Backups: slices.Repeat([]api.VMBackup{longest}, 64*200)}, until: time.Now().Add(minAge)}
		if list, err := a.List(t.Context(), ""); err != nil || len(list.Backups) != 64*200 {
			t.Errorf("%d backups: %v", len(list.Backups), err)
		}
		a.cache[""] = cached{list: api.VMBackups{Backups: slices.Repeat([]api.VMBackup{longest}, 64*300)}, until: time.Now().Add(minAge)}
		refused(t, api.ReasonInvalid)(a.List(t.Context(), ""))
	})
}
