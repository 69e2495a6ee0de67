package daemon

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/daemon/internal/partner/link"
	"github.com/duet-ft/duet/hvd/daemon/internal/supervise"
	"github.com/duet-ft/duet/hvd/daemon/login"
)

// Calls between the hosts. Users travel by readUsers and readAccounts; pullUsers has the partner
// call those.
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
	// A host that was off may have missed a removal, so users wait until it has heard its partner.
	// The partner may be dead: they wait for awaitLimit from the first one on, which shows that
	// the network is up, and not beyond startLimit after the start.
	awaitLimit, startLimit = 10 * time.Second, 2 * time.Minute
)

// userSync keeps the users of both hosts the same. It implements login.Partner.
type userSync struct {
	users *login.Users
	link  *link.Link
	log   func(line string)

	recent context.Context // ends when users needn't wait any more
	heard  context.CancelFunc
	first  sync.Once // of the users that wait
}

// serveUserCalls answers the partner's calls about users.
func (d *core) serveUserCalls() {
	s := &userSync{users: d.users, link: d.link, log: d.report.Log}
	s.recent, s.heard = context.WithTimeout(context.Background(), startLimit)
	d.users.SetPartner(s)
	link.Serve(d.link, readUsers, s.read)
	link.Serve(d.link, readAccounts, func(_ context.Context, unless string) ([]byte, error) {
		return unlessHash(d.users.Accounts(), unless), nil
	})
	link.Serve(d.link, pullUsers, func(ctx context.Context, _ struct{}) (struct{}, error) {
		_, err := s.pull(ctx)
		return struct{}{}, err
	})
}

// syncUsers keeps the users of both hosts the same, until ctx ends.
func (d *core) syncUsers(ctx context.Context) {
	s := d.users.Partner().(*userSync)
	defer s.heard()
	for pause := time.Duration(0); supervise.Sleep(ctx, pause); {
		if d.link.Partner() == "" {
			s.heard()
		}
		if pause = syncSoon; !d.link.State().Up() {
			continue
		}
		pause = syncEvery
		if err := s.Sync(ctx); err != nil && ctx.Err() == nil {
			d.report.LogChange("users", "the hosts' users may differ: "+api.OneLine(err.Error()))
		}
	}
}

// Await implements login.Partner.
func (s *userSync) Await() {
	s.first.Do(func() { time.AfterFunc(awaitLimit, s.heard) })
	<-s.recent.Done()
}

// Sync implements login.Partner.
func (s *userSync) Sync(ctx context.Context) error {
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
func (s *userSync) pull(ctx context.Context) (behind bool, err error) {
	own := s.users.File()
	file, err := callOr(ctx, s.link, readUsers, hashOf(own), users020)
	if err != nil {
		return false, err
	}
	if file == nil {
		file = own // Merge also retries a save that has failed
	}
	before := s.users.List()
	err = s.users.Merge(file)
	behind, accountsErr := s.pullAccounts(ctx)
	s.heard()
	if now := s.users.List(); !slices.Equal(before, now) {
		s.log(fmt.Sprintf("took over changes of users from host %s: there were %d, and are %d", s.link.Partner(), len(before), len(now)))
	}
	return behind || !bytes.Equal(file, s.users.File()), cmp.Or(err, accountsErr)
}

func (s *userSync) pullAccounts(ctx context.Context) (behind bool, err error) {
	own, old := s.users.Accounts(), false
	file, err := callOr(ctx, s.link, readAccounts, hashOf(own), func(context.Context, *link.Link, string) ([]byte, error) {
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
func (s *userSync) read(_ context.Context, unless string) ([]byte, error) {
	return unlessHash(s.users.File(), unless), nil
}

func unlessHash(file []byte, hash string) []byte {
	if hashOf(file) == hash {
		return nil
	}
	return file
}

func hashOf(file []byte) string { return fmt.Sprintf("%x", sha256.Sum256(file)) }
