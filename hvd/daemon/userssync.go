package daemon

import (
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/daemon/link"
	"github.com/duet-ft/duet/hvd/daemon/login"
	"github.com/duet-ft/duet/hvd/daemon/supervise"
)

// Calls between the hosts. Users travel only by readUsers; pullUsers has the partner call that.
const (
	readUsers = "users"
	pullUsers = "pull users"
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
	theirs, err := s.pull(ctx)
	if theirs != "" && theirs != hashOf(s.users.File()) {
		_, pushErr := link.Call[struct{}](ctx, s.link, pullUsers, struct{}{})
		err = cmp.Or(pushErr, err)
	}
	if errors.Is(err, context.DeadlineExceeded) {
		return fmt.Errorf("host %s doesn't answer", partner)
	}
	return err
}

// pull merges the partner's users into this host's. It returns their hash if it could read them.
func (s *userSync) pull(ctx context.Context) (string, error) {
	own := s.users.File()
	file, err := callOr(ctx, s.link, readUsers, hashOf(own), users020)
	if err != nil {
		return "", err
	}
	if file == nil {
		file = own // Merge also retries a save that has failed
	}
	before := s.users.List()
	err = s.users.Merge(file)
	s.heard()
	if now := s.users.List(); !slices.Equal(before, now) {
		s.log(fmt.Sprintf("took over changes of users from host %s: there were %d, and are %d", s.link.Partner(), len(before), len(now)))
	}
	return hashOf(file), err
}

// read returns this host's login.Users.File, or nothing if it has the hash of the caller's.
func (s *userSync) read(_ context.Context, unless string) ([]byte, error) {
	if file := s.users.File(); hashOf(file) != unless {
		return file, nil
	}
	return nil, nil
}

func hashOf(file []byte) string { return fmt.Sprintf("%x", sha256.Sum256(file)) }
