package backups

import (
	"crypto/ed25519"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/crypto/ssh"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/backup"
	"github.com/duet-ft/duet/hvd/backup/remote"
	"github.com/duet-ft/duet/hvd/backup/stream"
	"github.com/duet-ft/duet/hvd/hostcfg"
)

// nightly has a first backup of each VM, and it is 01:00.
func nightly(t *testing.T, settings hostcfg.Backup, vms ...string) *pair {
	settings.At = []string{"02:00"}
	p := newPair(t, &nas{}, "one", settings, vms...)
	p.run(time.Hour)
	p.says("at first", "")
	return p
}

// clean wants the destination to have n intact backups, and nothing else.
func (p *pair) clean(when string, n int) {
	p.t.Helper()
	all := p.stored("")
	if _, err := backup.Verify(p.t.Context(), connection{p.nas, new(atomic.Bool)}, "", "", nil); err != nil || len(all) != n {
		p.t.Fatalf("%s, there are %d backups, want %d: %v", when, len(all), n, err)
	}
	for _, name := range p.nas.names() {
		if !slices.ContainsFunc(all, func(b backup.Backup) bool { return strings.Contains(name, b.ID) }) {
			p.t.Fatalf("%s, %s is left", when, name)
		}
	}
}

func TestSchedule(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := nightly(t, hostcfg.Backup{Exclude: []string{"test"}}, "db@a", "web@b", "old", "test@a")
		p.nas.logins, p.ended = 0, nil
		p.run(3 * day)
		p.says("after three days", "")
		p.clean("after three days", 3*4)
		for _, j := range p.ended {
			if want := map[string]string{"db": "a", "web": "b", "old": "a"}[j.VM+j.Target]; j.Host != want || j.Started.UTC().Hour() != 2 {
				t.Errorf("%+v", j)
			}
		}
		if next := must(p.hosts["a"].List(t.Context(), "")).Next; p.nas.logins != 2*3*3+1 || next.Sub(p.now()) != time.Hour {
			t.Errorf("%d logins; next at %v", p.nas.logins, next)
		}
	})
}

func TestBadDestination(t *testing.T) {
	key := must(ssh.NewPublicKey(make(ed25519.PublicKey, ed25519.PublicKeySize)))
	for want, fault := range map[string]func(p *pair, on bool){
		"the destination is full": func(p *pair, on bool) { p.nas.full = on },
		"connection refused": func(p *pair, on bool) {
			p.nas.refusal = map[bool]error{true: errors.New("connection refused")}[on]
		},
		"host key has changed to " + ssh.FingerprintSHA256(key): func(p *pair, on bool) {
			p.nas.refusal = map[bool]error{true: &remote.HostKeyError{Key: key, Changed: true}}[on]
		},
		"take more than a day": func(p *pair, on bool) { p.nas.delay = map[bool]time.Duration{true: 3 * time.Hour}[on] },
	} {
		synctest.Test(t, func(t *testing.T) {
			p := nightly(t, hostcfg.Backup{}, "db@a", "web@b")
			p.nas.with(func() { fault(p, true) })
			p.run(26 * time.Hour)
			p.says("after a day", "failed backup-missed: No scheduled backup of db and web: ")
			if p.says("after a day", want); p.nas.logins > 2*35 {
				t.Errorf("%s: %d logins in a day", want, p.nas.logins)
			}
			p.down("a")
			p.boot("a")
			p.run(3 * tick)
			if !strings.Contains(want, "a day") { // which a host that has just started can't know
				p.says("after a restart", want)
			}
			p.nas.with(func() { fault(p, false) })
			p.run(5 * time.Hour)
			p.says("afterwards", "")
			if n := len(p.stored("")); n < 4 || n > 5 { // the slow one is from the day before
				t.Errorf("%s: %d backups", want, n)
			}
			p.clean(want, len(p.stored("")))
		})
	}
}

func TestFullDestinationIsPruned(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := nightly(t, hostcfg.Backup{}, "db@a")
		p.await(p.hosts["a"].BackUp(t.Context(), "db", api.BackupRequest{Full: true}))
		p.nas.full = true
		p.run(5 * time.Hour)
		p.configure(func(b *hostcfg.Backup) { b.KeepLast = 1 })
		p.run(5 * tick)
		outcomeIs(t, p.ended[len(p.ended)-1], api.JobFailed, "is full.*; pruned 1; to make room")
	})
}

// TestHostDies cuts the power before each change that a backup and its pruning make.
func TestHostDies(t *testing.T) {
	for step, died := 1, true; died; step++ {
		synctest.Test(t, func(t *testing.T) {
			p := nightly(t, hostcfg.Backup{KeepLast: 1}, "db@a")
			a, left := p.hosts["a"], step
			p.nas.changing = func() {
				if left--; left == 0 {
					a.dead.Store(true)
				}
			}
			p.vms["db"].disk = p.vms["db"].disk[:stream.Cluster] // so the next backup is full
			when := fmt.Sprint("after a death at step ", step)
			for range 90 {
				if p.run(tick); len(p.stored("db")) == 0 {
					t.Fatalf("%s, there is no backup", when)
				}
			}
			p.nas.changing, died = nil, a.dead.Load()
			if all := p.stored("db"); all[len(all)-1].Time.Hour() != 2 || !died && step < 15 {
				t.Fatalf("%s, the newest backup is from %v", when, all[len(all)-1].Time)
			}
			p.says(when, "")
			p.await(p.hosts["b"].BackUp(t.Context(), "db", api.BackupRequest{Full: true}))
			p.clean(when, 1)
		})
	}
}

func TestUpdate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := nightly(t, hostcfg.Backup{}, "db@a", "web@b", "old")
		p.takes = 20 * time.Minute
		p.run(time.Hour + 10*tick)
		for _, name := range []string{"a", "b"} {
			p.down(name)
			p.run(10 * tick)
			p.boot(name)
			p.run(10 * tick)
		}
		p.run(3 * time.Hour)
		p.says("after the update", "")
		if p.clean("after the update", 6); !slices.ContainsFunc(p.ended, func(j api.Job) bool { return j.State == api.JobFailed }) {
			t.Error("the update has met no backup")
		}
	})
}

func TestCancel(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := nightly(t, hostcfg.Backup{}, "db@a")
		p.run(time.Hour + tick)
		table := p.hosts["a"].jobs
		table.Cancel(t.Context(), table.List()[2].ID)
		p.run(6 * time.Hour)
		p.says("afterwards", "No scheduled backup of db: a user cancelled it")
		p.clean("afterwards", 1)
	})
}

// TestClockChange keeps three daily backups while the clock is a year off, either way, for an hour.
func TestClockChange(t *testing.T) {
	for _, by := range []time.Duration{365 * day, -365 * day} {
		synctest.Test(t, func(t *testing.T) {
			p := nightly(t, hostcfg.Backup{KeepDaily: 3, NoVerify: true}, "db@a")
			for range 2 { // full ones, so that only the rule keeps them
				p.run(day)
				p.await(p.hosts["a"].BackUp(t.Context(), "db", api.BackupRequest{Full: true}))
			}
			p.run(3 * time.Hour)
			before, jobs := p.stored("db"), len(p.ended)
			for _, skew := range []time.Duration{by, 0} {
				p.with(func() { p.skew = skew })
				ended := len(p.ended)
				p.run(time.Hour)
				if len(p.ended) > ended {
					t.Errorf("a change of the clock has caused %+v", p.ended[ended:])
				}
				p.says("after a change", "")
				p.await(p.hosts["a"].BackUp(t.Context(), "db", api.BackupRequest{}))
				// The wrong day takes the place of the oldest one, and no other. With the right
				// clock, today's new backup replaces this morning's.
				for _, b := range before {
					wanted := b.Time.Day() == 2 || b.Time.Day() == 3 && skew != 0
					if wanted && !slices.ContainsFunc(p.stored("db"), func(o backup.Backup) bool { return o.ID == b.ID }) {
						t.Errorf("backup %s is lost", b.ID)
					}
				}
			}
			after := p.stored("db")
			if len(p.ended)-jobs != 2 || p.now().Sub(after[len(after)-1].Time).Abs() > time.Hour {
				t.Errorf("%d backups; the newest is from %v", len(p.ended)-jobs, after[len(after)-1].Time)
			}
			p.says("afterwards", "")
		})
	}
}
