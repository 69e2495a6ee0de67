package daemon

import (
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"net/http"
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
	readUsers = "read users"
	pullUsers = "pull users"
)

const (
	// usersPiece is how much of the file one call carries; base64 makes it a third larger.
	usersPiece = link.MaxCall * 2 / 3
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

// usersRange asks for a piece of the partner's login.Users.File.
type usersRange struct {
	From int `json:"from"`
	// Unless is the hash of the caller's file. If the partner's is the same, no data comes.
	Unless string `json:"unless"`
}

type usersAnswer struct {
	SHA256 string `json:"sha256"` // of the whole file
	Data   []byte `json:"data"`   // empty behind its end
}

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
	var refusal *api.Error
	switch {
	case errors.Is(err, context.DeadlineExceeded):
		return fmt.Errorf("host %s doesn't answer", partner)
	case errors.As(err, &refusal) && refusal.Status == http.StatusNotImplemented:
		s.heard()
		return fmt.Errorf("host %s has an older release, and keeps its own users until it is updated", partner)
	}
	return err
}

// pull merges the partner's users into this host's. It returns their hash if it could read them.
func (s *userSync) pull(ctx context.Context) (string, error) {
	file, err := s.fetch(ctx)
	if err != nil {
		return "", err
	}
	before := s.users.List()
	err = s.users.Merge(file)
	s.heard()
	if now := s.users.List(); !slices.Equal(before, now) {
		s.log(fmt.Sprintf("took over changes of users from host %s: there were %d, and are %d", s.link.Partner(), len(before), len(now)))
	}
	return hashOf(file), err
}

// fetch reads the partner's file. It starts over if that changes between two pieces.
func (s *userSync) fetch(ctx context.Context) ([]byte, error) {
	own := s.users.File()
	ask := usersRange{Unless: hashOf(own)}
	var file []byte
	for len(file) <= login.MaxUsersFile {
		ask.From = len(file)
		piece, err := link.Call[usersAnswer](ctx, s.link, readUsers, ask)
		switch file = append(file, piece.Data...); {
		case err != nil:
			return nil, err
		case piece.SHA256 == ask.Unless:
			return own, nil
		case piece.SHA256 == hashOf(file):
			return file, nil
		case len(piece.Data) == 0:
			file = nil
		}
	}
	return nil, fmt.Errorf("the users of host %s have more than %d bytes", s.link.Partner(), login.MaxUsersFile)
}

func (s *userSync) read(_ context.Context, r usersRange) (usersAnswer, error) {
	file := s.users.File()
	a := usersAnswer{SHA256: hashOf(file)}
	if a.SHA256 != r.Unless && r.From >= 0 && r.From < len(file) {
		a.Data = file[r.From:min(len(file), r.From+usersPiece)]
	}
	return a, nil
}

func hashOf(file []byte) string { return fmt.Sprintf("%x", sha256.Sum256(file)) }
