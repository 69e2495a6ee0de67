package users

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/daemon/internal/daemontest"
	"github.com/duet-ft/duet/hvd/daemon/internal/partner/v020"
	"github.com/duet-ft/duet/hvd/daemon/internal/users/audit"
	"github.com/duet-ft/duet/hvd/daemon/login"
)

// newService gives a host a Service. With older, the host has only the calls of release 0.2.0.
func newService(t *testing.T, p *daemontest.Pair, h *daemontest.Host, older bool) *Service {
	store := Open(h.Dir, filepath.Join(h.Dir, "audit"), func() string { return "" }, h.Report.Log)
	t.Cleanup(store.Audit.Close)
	if older {
		v020.Serve(h.Link, v020.Host{Audit: store.Audit.Numbered, Users: store.Users.File})
		return &Service{users: store.Users, audit: store.Audit}
	}
	s := New(h.Name, store, h.Link, h.Report)
	p.OnStart(s.Run)
	return s
}

// withBothReleases runs a test with a partner of this release, and with one of 0.2.0.
func withBothReleases(t *testing.T, test func(t *testing.T, p *daemontest.Pair, a, b *Service, older bool)) {
	for _, older := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			p := daemontest.NewPair(t)
			test(t, p, newService(t, p, p.A, false), newService(t, p, p.B, older), older)
		})
	}
}

func add(t *testing.T, s *Service, name string) {
	t.Helper()
	if _, err := s.users.Add(time.Now(), api.User{Name: name, Role: api.RoleViewer, Token: name}); err != nil {
		t.Fatal(err)
	}
}

// Two full lists take several frames.
func TestMostUsersAreMergedUnasked(t *testing.T) {
	withBothReleases(t, func(t *testing.T, p *daemontest.Pair, a, b *Service, older bool) {
		for i, s := range []*Service{a, b} {
			full, _ := login.NewUsers(nil, func([]byte) error { return nil })
			for n := range login.MaxUsers {
				add(t, &Service{users: full}, fmt.Sprintf("%d%031d", i, n))
			}
			if err := s.users.Merge(full.File()); err != nil {
				t.Fatal(err)
			}
		}
		p.Start()
		time.Sleep(2 * syncEvery)
		if n := len(a.users.List()); n != 2*login.MaxUsers || !older && !bytes.Equal(a.users.File(), b.users.File()) ||
			a.users.PartnerLacksAccounts.Load() != older {
			t.Errorf("older %t: the hosts have %d and %d users", older, n, len(b.users.List()))
		}
		if !older {
			return
		}
		for unless, want := range map[string][]byte{"other": b.users.File(), v020.Hash(b.users.File()): nil} {
			if file, err := v020.Users(t.Context(), p.A.Link, unless); err != nil || !bytes.Equal(file, want) {
				t.Errorf("in pages: %d of %d bytes, %v", len(file), len(want), err)
			}
		}
	})
}

func TestPartnerRetriesASaveThatFailed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := daemontest.NewPair(t)
		a, b := newService(t, p, p.A, false), newService(t, p, p.B, false)
		path := filepath.Join(p.B.Dir, "users.json")
		if err := os.MkdirAll(filepath.Join(path, "in-the-way"), 0o700); err != nil {
			t.Fatal(err)
		}
		p.Start()
		synctest.Wait()
		add(t, a, "bert-with-a-long-name")
		if err := a.Sync(t.Context()); err == nil || !strings.Contains(err.Error(), "only until a restart") || len(b.users.List()) != 1 {
			t.Errorf("%v; host b has %+v", err, b.users.List())
		}
		if err := os.RemoveAll(path); err != nil {
			t.Fatal(err)
		}
		time.Sleep(2 * syncEvery)
		if file, _ := os.ReadFile(path); !bytes.Contains(file, []byte("bert")) {
			t.Errorf("host b has stored %q", file)
		}
	})
}

func TestLoginsWaitForThePartnerWithinLimits(t *testing.T) {
	for _, c := range []struct{ login, session, want time.Duration }{
		{time.Second, 4 * time.Second, 4 * time.Second},
		{time.Minute, time.Hour, time.Minute + 10*time.Second},
		{115 * time.Second, time.Hour, 2 * time.Minute},
	} {
		synctest.Test(t, func(t *testing.T) {
			p, start := daemontest.NewPair(t), time.Now()
			a, b := newService(t, p, p.A, true), newService(t, p, p.B, true)
			s := New("a", &Store{Users: a.users, Audit: a.audit}, p.A.Link, p.A.Report)
			add(t, b, "added-while-a-was-off")
			p.Start()
			p.Cut()
			p.Go(s.Run)
			defer time.AfterFunc(c.session, p.Connect).Stop()
			time.Sleep(c.login)
			s.Await()
			if took := time.Since(start); took < c.want || took > c.want+syncSoon || (len(a.users.List()) == 1) != (c.session == c.want) {
				t.Errorf("%+v: a login is let in after %v, with %d users", c, took, len(a.users.List()))
			}
		})
	}
}

// The partner's entries take many frames.
func TestAuditOfPair(t *testing.T) {
	const stored = 3000
	withBothReleases(t, func(t *testing.T, p *daemontest.Pair, a, b *Service, _ bool) {
		for i := range stored {
			b.audit.Begin(api.AuditEntry{At: time.Unix(int64(i), 0), Request: fmt.Sprint("POST /", i)}, audit.Unique)
		}
		a.audit.Begin(api.AuditEntry{At: time.Unix(stored, 0), Request: "POST /last"}, audit.Unique)
		p.Start()
		for q, n := range map[api.AuditQuery]int{{}: stored + 1, {Last: 3}: 3, {Since: time.Unix(stored-5, 0)}: 6} {
			log := a.AuditOfPair(t.Context(), q)
			if list := log.Entries; len(list) != n || log.Missing != "" || list[n-2].Host != "b" || list[n-1].Host != "a" {
				t.Errorf("%+v: %d entries, want %d. %s", q, len(list), n, log.Missing)
			}
		}
		p.Cut()
		if log := a.AuditOfPair(t.Context(), api.AuditQuery{}); len(log.Entries) != 1 || log.Missing != "the entries of host b are missing: it doesn't answer" {
			t.Errorf("without the partner: %+v", log)
		}
	})
}
