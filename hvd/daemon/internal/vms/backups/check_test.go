package backups

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/backup"
	"github.com/duet-ft/duet/hvd/backup/stream"
	"github.com/duet-ft/duet/hvd/hostcfg"
)

// flip damages a backup's first cluster of data, and returns its ID.
func (p *pair) flip(i int, file string) string {
	b := p.stored("db")[i]
	at := slices.IndexFunc(b.Files, func(f backup.StoredFile) bool { return f.Name == file })
	p.nas.with(func() { p.nas.files["db/"+b.ID+"/"+file][b.Files[at].HeadBytes+12] ^= 4 })
	return b.ID
}

// TestScheduleVerifies has no key, and no user who asks.
func TestScheduleVerifies(t *testing.T) {
	for _, off := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			_, recipient, _ := backup.NewKey(time.Now())
			p := nightly(t, hostcfg.Backup{Encrypt: []string{recipient}, NoVerify: off}, "db@a")
			if p.run(2 * time.Hour); p.stored("db")[1].Checked.IsZero() != off {
				t.Fatalf("with no_verify=%t, it was verified on %v", off, p.stored("db")[1].Checked)
			}
			if off {
				return
			}
			p.takes = 10 * time.Minute
			p.flip(0, "root.qcow2.age")
			time.Sleep(checkEvery)
			for range 60 {
				if p.run(tick); len(p.hosts["b"].Facts().Damaged) > 0 {
					break
				}
			}
			p.says("after a month", "failed backup-damaged: A damaged backup of db: ")
			p.run(time.Hour)
			if all := p.stored("db"); all[len(all)-1].Parent() != "" || all[len(all)-1].Damage != "" {
				t.Errorf("the backups are %v", p.shape("db"))
			}
		})
	}
}

func TestMoveEndsTheJobAtOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newPair(t, &nas{}, "one", hostcfg.Backup{}, "db@a")
		p.takes = 10 * time.Hour // and it notices nothing meanwhile, like a writer whose line is down
		p.run(tick)
		j, err := p.hosts["a"].BackUp(t.Context(), "db", api.BackupRequest{})
		p.run(3 * tick)
		p.with(func() { p.vms["db"].on, p.takes = "b", time.Minute })
		begun := time.Now()
		if outcomeIs(t, p.await(j, err), api.JobFailed, "changed hosts"); time.Since(begun) > tick {
			t.Errorf("it ends after %v", time.Since(begun))
		}
		outcomeIs(t, p.await(p.hosts["b"].BackUp(t.Context(), "db", api.BackupRequest{})), api.JobDone, "")
	})
}

func TestFailedPruningIsAWarning(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := nightly(t, hostcfg.Backup{}, "db@a")
		p.nas.with(func() { p.nas.removal = fs.ErrPermission })
		p.run(2 * time.Hour)
		p.says("while another computer prunes", "")
		p.configure(func(b *hostcfg.Backup) { b.KeepLast = 1 })
		p.await(p.hosts["a"].BackUp(t.Context(), "db", api.BackupRequest{Full: true}))
		p.run(tick)
		p.says("with a rule", "warning backup-unpruned: Old backups of db can't be deleted: backup ")
		p.nas.with(func() { p.nas.removal = nil })
		p.run(day)
		p.says("afterwards", "")
	})
}

func TestRestoreSkipsDamage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := nightly(t, hostcfg.Backup{}, "db@a")
		p.flip(0, "root.qcow2")
		r := api.RestoreRequest{VM: "db", Name: "copy"}
		outcomeIs(t, p.await(p.hosts["a"].Restore(t.Context(), r)), api.JobFailed, "is damaged.*--skip-damaged$")
		r.SkipDamaged, r.Backup = true, p.stored("db")[0].ID
		outcomeIs(t, p.await(p.hosts["a"].Restore(t.Context(), r)), api.JobDone, "^DAMAGED: 64 KiB were replaced by zeros: disk root, bytes 0 to 65535; restored$")
		if want := slices.Concat(make([]byte, stream.Cluster), bytes.Repeat([]byte{1}, stream.Cluster)); !bytes.Equal(p.vms["copy"].disk, want) {
			t.Error("the restored disk is wrong")
		}
	})
}

func TestEmptyListingTriesToWrite(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newPair(t, &nas{readOnly: true}, "one", hostcfg.Backup{})
		refused(t, api.ReasonDestinationFailed)(p.hosts["a"].List(t.Context(), ""))
		p.nas.readOnly = false
		if _, err := p.hosts["b"].List(t.Context(), ""); err != nil || len(p.nas.names()) > 0 {
			t.Errorf("%v, and %v are left", err, p.nas.names())
		}
	})
}

// TestDamageOfAnOldBackupIsAnAlert, although the newest doesn't need it.
func TestDamageOfAnOldBackupIsAnAlert(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := nightly(t, hostcfg.Backup{}, "db@a")
		id := p.flip(0, "root.qcow2")
		p.await(p.hosts["a"].BackUp(t.Context(), "db", api.BackupRequest{Full: true}))
		time.Sleep(checkEvery + 2*time.Hour)
		p.run(12 * time.Hour)
		p.says("half a day after the night's backup", "failed backup-damaged: A damaged backup of db: "+id)
	})
}

// TestFailedVerificationIsTheDestinationsFault lets a daily download cap, or a broken line, stop
// the verification of the night's backup.
func TestFailedVerificationIsTheDestinationsFault(t *testing.T) {
	for _, refusal := range []error{fmt.Errorf("download cap exceeded: %w", fs.ErrPermission), errors.New("connection reset")} {
		synctest.Test(t, func(t *testing.T) {
			p, capped, reached := nightly(t, hostcfg.Backup{}, "db@a"), errors.Is(refusal, fs.ErrPermission), false
			p.nas.with(func() {
				p.nas.download = func(name string) error {
					reached = strings.Contains(name, "-0200") && strings.HasSuffix(name, ".qcow2") || reached && capped
					return map[bool]error{true: refusal}[reached]
				}
			})
			p.run(time.Hour + 4*tick)
			const alert = "warning backup-unverified: The destination doesn't let the backups of db be verified: "
			p.says("after one attempt", map[bool]string{true: alert}[capped])
			logins := p.nas.logins
			p.run(12 * time.Hour)
			p.says("after many", alert)
			p.says("after many", refusal.Error())
			if f := p.hosts["b"].Facts(); len(f.Damaged)+len(f.Missed) > 0 || p.nas.logins-logins > 12 {
				t.Errorf("after %d attempts: %+v", p.nas.logins-logins, f)
			}
			p.nas.with(func() { p.nas.download = nil })
			p.run(5 * time.Hour)
			p.says("afterwards", "")
			if all := p.stored("db"); len(all) != 2 || all[1].Checked.IsZero() {
				t.Errorf("the backups are %+v", all)
			}
		})
	}
}

func TestUnmarkedDamageIsRemembered(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := nightly(t, hostcfg.Backup{NoVerify: true}, "db@a")
		id := p.flip(0, "root.qcow2")
		verify := func(state string) {
			outcomeIs(t, p.await(p.hosts["b"].Verify(t.Context(), api.VerifyRequest{VM: "db"})), state, "")
			p.run(tick)
		}
		p.nas.with(func() { p.nas.readOnly = true })
		verify(api.JobFailed)
		p.down("a")
		p.down("b")
		p.nas.with(func() { p.nas.readOnly = false })
		p.boot("a") // It knows of the damage only from its partner.
		p.with(func() { p.vms["db"].on = "a" })
		p.run(10 * tick)
		p.says("after a restart", "A damaged backup of db: "+id)
		if got := fmt.Sprint(p.shape("db")); got != "[damaged full]" || p.stored("db")[0].Damage != "" {
			t.Errorf("the backups are %s, and the mark is %q", got, p.stored("db")[0].Damage)
		}
		p.boot("b")
		p.run(2 * time.Hour)
		p.says("after the next backup", "A damaged backup of db: "+id)
		p.flip(0, "root.qcow2")
		verify(api.JobDone)
		p.run(2 * time.Hour)
		p.says("after the repair", "")
	})
}

// TestDamageIsSeenWhateverItsDate has the newest backup dated a year before the one that precedes
// it.
func TestDamageIsSeenWhateverItsDate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := nightly(t, hostcfg.Backup{NoVerify: true}, "db@a")
		p.with(func() { p.skew = -365 * day })
		p.await(p.hosts["a"].BackUp(t.Context(), "db", api.BackupRequest{}))
		id := p.stored("db")[1].ID
		p.nas.with(func() { delete(p.nas.files, "db/"+id+"/root.qcow2") })
		p.with(func() { p.skew = 0 })
		p.run(tick)
		must(p.hosts["a"].List(t.Context(), ""))
		p.run(2 * tick)
		p.says("with a file missing", "A damaged backup of db: "+id)
	})
}

// TestDeletedBackupsAreNoticed has a weekly schedule without verification, and nobody who looks.
func TestDeletedBackupsAreNoticed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newPair(t, &nas{}, "one", hostcfg.Backup{At: []string{"Fri 02:00"}, NoVerify: true}, "db@a")
		p.run(time.Hour)
		p.nas.with(func() { clear(p.nas.files) })
		p.with(func() { p.takes = time.Hour })
		p.run(day - 30*tick)
		p.says("a day later", "No scheduled backup of db: the destination no longer has any")
		p.run(2 * time.Hour)
		p.says("after the replacement", "")
		p.clean("after the replacement", 1)

		p.configure(func(b *hostcfg.Backup) { b.URL += "2" })
		p.nas.with(func() { clear(p.nas.files) })
		p.run(10 * tick)
		p.says("at a new destination", "")
	})
}
