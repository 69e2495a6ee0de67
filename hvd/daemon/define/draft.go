package define

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/duet-ft/duet/hvd/volume"
)

// errRevoked is what writes fail with after Lease.Revoke.
var errRevoked = errors.New("this host has lost its session with the volume, or shuts down")

// Lease is a keeper's right to write to a draft, with the timing of a Hold. Once it has lapsed it
// can't be renewed. The zero value is ready for one call of Keep.
type Lease struct {
	// Percent is how far the work is, for the heartbeat.
	Percent atomic.Int32

	v     *volume.Volume
	draft volume.Draft
	at    atomic.Pointer[time.Time] // when the last heartbeat that succeeded was begun

	writing sync.RWMutex // shared by the writes under way
	revoked bool
	cancel  atomic.Pointer[context.CancelCauseFunc]
}

// Keep runs do, and writes the draft's heartbeat meanwhile. do writes through b, which refuses
// that once the lease has ended. Then do's context ends, too.
func (l *Lease) Keep(ctx context.Context, v *volume.Volume, d volume.Draft, do func(ctx context.Context, b volume.Blocks) error) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	l.cancel.Store(&cancel)
	l.v, l.draft = v, d
	l.at.Store(new(time.Now()))
	if err := l.Renew(ctx); err != nil {
		return err
	}
	// This host may have stood still since it got the draft.
	if has, err := v.HasDraft(ctx, d); err != nil {
		return err
	} else if !has {
		return volume.ErrDraftLost
	}
	return keep(ctx, l, func(ctx context.Context) error { return do(ctx, guard(v.Blocks(), l.allow)) })
}

// Revoke ends the lease, and returns when no write is under way any more.
func (l *Lease) Revoke() {
	if cancel := l.cancel.Load(); cancel != nil {
		(*cancel)(errRevoked)
	}
	l.writing.Lock()
	defer l.writing.Unlock()
	l.revoked = true
}

func (l *Lease) allow(write func() error) error {
	l.writing.RLock()
	defer l.writing.RUnlock()
	if l.revoked {
		return errRevoked
	}
	if err := l.Valid(); err != nil {
		return err
	}
	return write()
}

// Renew writes a heartbeat.
func (l *Lease) Renew(ctx context.Context) error {
	begun := time.Now()
	err := l.allow(func() error { return l.v.Beat(ctx, l.draft, int(l.Percent.Load())) })
	if err == nil {
		err = l.Valid()
	}
	if err == nil {
		l.at.Store(&begun)
	}
	return err
}

// Valid fails when the keeper must not write any more.
func (l *Lease) Valid() error {
	if since := time.Since(l.renewed()); since >= lease {
		return fmt.Errorf("the volume has taken no heartbeat of this job for %v", since.Round(time.Second))
	}
	return nil
}

func (l *Lease) renewed() time.Time { return *l.at.Load() }
