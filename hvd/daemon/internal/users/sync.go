package users

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/daemon/internal/journal"
	"github.com/duet-ft/duet/hvd/daemon/internal/partner/link"
	"github.com/duet-ft/duet/hvd/daemon/internal/partner/v020"
	"github.com/duet-ft/duet/hvd/daemon/internal/supervise"
	"github.com/duet-ft/duet/hvd/daemon/internal/users/audit"
	"github.com/duet-ft/duet/hvd/daemon/login"
)

// These are the calls between the hosts. pullUsers asks the partner to make the other two.
const (
	readUsers    = "users"
	readAccounts = "accounts"
	pullUsers    = "pull users"
)

const (
	// syncLimit bounds one synchronization.
	syncLimit = 5 * time.Second
	// syncEvery is how often the hosts compare their users, and syncSoon how often a host looks
	// for a session while there is none.
	syncEvery, syncSoon = 2 * time.Second, 200 * time.Millisecond
	// A host that was off may have missed a removal, so logins wait until it has synchronized.
	// Since the partner may be dead, they wait at most awaitLimit from the first login, which shows
	// that the network is up, and startLimit from the start.
	awaitLimit, startLimit = 10 * time.Second, 2 * time.Minute
)

// Service keeps the users of both hosts the same. It implements login.Partner.
type Service struct {
	name   string
	users  *login.Users
	audit  *audit.Log
	link   *link.Link
	report *journal.Reporter

	stale       context.Context // lasts while logins must wait
	admitLogins context.CancelFunc
	first       sync.Once // starts awaitLimit
}

// New registers the partner's calls about users and the audit log. name is this host's.
func New(name string, store *Store, l *link.Link, report *journal.Reporter) *Service {
	s := &Service{name: name, users: store.Users, audit: store.Audit, link: l, report: report}
	s.stale, s.admitLogins = context.WithTimeout(context.Background(), startLimit)
	s.users.SetPartner(s)
	link.Serve(l, callAudit, func(_ context.Context, q api.AuditQuery) ([]api.AuditEntry, error) {
		return s.audit.List(q), nil
	})
	link.Serve(s.link, readUsers, s.read)
	link.Serve(s.link, readAccounts, func(_ context.Context, unless string) ([]byte, error) {
		return unlessHash(s.users.Accounts(), unless), nil
	})
	link.Serve(s.link, pullUsers, func(ctx context.Context, _ struct{}) (struct{}, error) {
		_, err := s.pull(ctx)
		return struct{}{}, err
	})
	return s
}

// Run synchronizes the users until ctx ends.
func (s *Service) Run(ctx context.Context) {
	defer s.admitLogins()
	for pause := time.Duration(0); supervise.Sleep(ctx, pause); {
		if s.link.Partner() == "" {
			s.admitLogins()
		}
		pause = syncSoon
		if !s.link.State().Up() {
			continue
		}
		pause = syncEvery
		if err := s.Sync(ctx); err != nil && ctx.Err() == nil {
			s.report.LogChange("users", "the hosts' users may differ: "+api.OneLine(err.Error()))
		}
	}
}

// Await implements login.Partner.
func (s *Service) Await() {
	s.first.Do(func() { time.AfterFunc(awaitLimit, s.admitLogins) })
	<-s.stale.Done()
}

// Sync implements login.Partner.
func (s *Service) Sync(ctx context.Context) error {
	partner := s.link.Partner()
	if partner == "" {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, syncLimit)
	defer cancel()
	behind, err := s.pull(ctx)
	if behind {
		_, pushErr := link.Call[struct{}](ctx, s.link, pullUsers, struct{}{})
		err = cmp.Or(pushErr, err)
	}
	if errors.Is(err, context.DeadlineExceeded) {
		return fmt.Errorf("host %s doesn't answer", partner)
	}
	return err
}

// pull merges the partner's users into this host's. It reports whether the partner lacks anything.
func (s *Service) pull(ctx context.Context) (behind bool, err error) {
	own := s.users.File()
	file, err := link.CallOr(ctx, s.link, readUsers, v020.Hash(own), v020.Users)
	if err != nil {
		return false, err
	}
	if file == nil {
		file = own // Merge also retries a save that has failed.
	}
	before := s.users.List()
	err = s.users.Merge(file)
	behind, accountsErr := s.pullAccounts(ctx)
	s.admitLogins()
	if now := s.users.List(); !slices.Equal(before, now) {
		s.report.Log(fmt.Sprintf("took over changes of users from host %s: there were %d, and are %d", s.link.Partner(), len(before), len(now)))
	}
	return behind || !bytes.Equal(file, s.users.File()), cmp.Or(err, accountsErr)
}

func (s *Service) pullAccounts(ctx context.Context) (behind bool, err error) {
	own, old := s.users.Accounts(), false
	file, err := link.CallOr(ctx, s.link, readAccounts, v020.Hash(own), func(context.Context, *link.Link, string) ([]byte, error) {
		old = true
		return nil, nil
	})
	if err != nil {
		return false, err
	}
	s.users.PartnerLacksAccounts.Store(old)
	if file == nil {
		file = own
	}
	err = s.users.MergeAccounts(file)
	return !old && !bytes.Equal(file, s.users.Accounts()), err
}

// read returns this host's login.Users.File, or nothing if it has the hash of the caller's.
func (s *Service) read(_ context.Context, unless string) ([]byte, error) {
	return unlessHash(s.users.File(), unless), nil
}

func unlessHash(file []byte, hash string) []byte {
	if v020.Hash(file) == hash {
		return nil
	}
	return file
}
