package disks

import (
	"cmp"
	"context"
	"crypto/aes"
	"crypto/cipher"
	"crypto/rand"
	"encoding/binary"
	"errors"
	"fmt"
	"net/http"
	"sync"
	"sync/atomic"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/internal/spool"
	"github.com/duet-ft/duet/hvd/volume"
)

// A scratch area doubles when it is full, within these steps. Each takes an update of the volume,
// for which the guest may have to wait.
const firstScratch, mostScratchStep = 1 << 30, 64 << 30

var errCrowded = api.Refusef(http.StatusConflict, api.ReasonGaveWay,
	"a new or growing disk has taken the spool's space: see duet volume, and try again")

// scratch is a spool.Room in a draft, so the partner frees it if this host dies. The draft is
// reserved by the first Grow.
type scratch struct {
	jobs  *Jobs
	limit uint64 // what the stream can need at most
	key   cipher.Block
	io    atomic.Pointer[volume.DiskIO]
	lost  atomic.Pointer[error] // why it was closed under its user

	mu    sync.Mutex // is held while the draft is reserved or dropped
	draft volume.Draft
	// These are set once there is a draft.
	vol    *volume.Volume
	work   *drafting
	blocks volume.Blocks // refuses writes when the lease has ended
	end    context.CancelFunc
	ended  chan error
}

// Scratch returns spool space for a running VM's stream of the given size.
func (s *Jobs) Scratch(vm string, bytes uint64) spool.Room {
	key, _ := aes.NewCipher([]byte(rand.Text()[:aes.BlockSize])) // That size is valid.
	// A block wastes up to a quarter of its size.
	return &scratch{jobs: s, limit: bytes + bytes/2, key: key, draft: s.newDraft(api.JobBackup, vm)}
}

func (r *scratch) Grow(ctx context.Context) (int, error) {
	var grown volume.Draft
	v, b, err := r.reserve(ctx, func(v *volume.Volume, d volume.Draft) (_ volume.Draft, err error) {
		plan, err := v.Spool(ctx)
		if err != nil {
			return d, err
		}
		take := v.ReserveSpool
		// A target can be thin without saying so. Only the mirror is known to have its free space.
		if plan.Planned == 0 && r.jobs.cfg.OnMirror() {
			take = v.ReserveScratch
		} else if err := cmp.Or(plan.Usable(), r.jobs.spoolRefusal()); err != nil {
			return d, err
		}
		has := v.Bytes(d)
		grown, err = take(ctx, d, spool.BlockSize, min(max(has, firstScratch), mostScratchStep, r.limit-min(has, r.limit)))
		return grown, err
	})
	if errors.Is(err, volume.ErrFull) || errors.Is(err, volume.ErrNoSpool) {
		return 0, noRoom{err}
	} else if err != nil {
		return 0, err
	}
	io, err := grown.Scratch(b)
	if err != nil {
		return 0, err
	}
	r.io.Store(io)
	return int(v.Bytes(grown) / spool.BlockSize), nil
}

// reserve has take allocate or enlarge the draft. It returns the volume, and the way to write to
// the draft.
func (r *scratch) reserve(ctx context.Context, take func(*volume.Volume, volume.Draft) (volume.Draft, error)) (_ *volume.Volume, _ volume.Blocks, err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if err := r.whyLost(); err != nil {
		return nil, nil, err
	}
	if r.work == nil {
		if r.vol, err = r.jobs.cfg.Volume.Volume(); err != nil {
			return nil, nil, err
		}
		if r.work = r.jobs.enterDraft(r.draft.ID); r.work == nil {
			return nil, nil, errEnding
		}
		r.work.scratch.Store(r)
	}
	d, err := take(r.vol, r.draft)
	if err != nil {
		return nil, nil, err
	}
	r.draft = d
	if r.blocks == nil {
		err = r.lease(ctx)
	}
	return r.vol, r.blocks, err
}

type noRoom struct{ error }

func (noRoom) Is(target error) bool { return target == spool.ErrNoRoom }

// lease keeps the draft's heartbeat until Close.
func (r *scratch) lease(ctx context.Context) error {
	ctx, r.end = context.WithCancel(ctx)
	granted, d := make(chan volume.Blocks, 1), r.draft
	r.ended = make(chan error, 1)
	go func() {
		defer close(r.ended)
		r.ended <- r.work.lease.Load().Keep(ctx, r.vol, d, func(ctx context.Context, b volume.Blocks) error {
			granted <- b
			<-ctx.Done()
			return nil
		})
	}()
	select {
	case r.blocks = <-granted:
		return nil
	case err := <-r.ended:
		return fmt.Errorf("reserve room: %w", cmp.Or(err, context.Canceled))
	}
}

// scramble encrypts or decrypts a block. A pool that compresses would otherwise take back part of
// the space that it has given, and might not have it for the next backup.
func (r *scratch) scramble(block int, p []byte) {
	var iv [aes.BlockSize]byte
	binary.BigEndian.PutUint64(iv[:], uint64(block))
	cipher.NewCTR(r.key, iv[:]).XORKeyStream(p, p)
}

func (r *scratch) Write(ctx context.Context, block int, p []byte) error {
	if err := r.jobs.spoolRefusal(); err != nil {
		return err
	}
	r.scramble(block, p)
	err := r.io.Load().Write(ctx, uint64(block)*spool.BlockSize/volume.SectorSize, p)
	if volume.Refused(err) && !r.jobs.cfg.OnMirror() {
		r.mu.Lock()
		defer r.mu.Unlock()
		r.jobs.noteRefusal(r.draft)
		err = fmt.Errorf("%w; free space in the storage's pool, then run duet volume spool SIZE", err)
		go r.lose(err) // The guest waits for this call, and the consumer may not close for an hour.
	}
	return cmp.Or(r.whyLost(), err)
}

func (r *scratch) Read(ctx context.Context, block int, p []byte) error {
	err := r.io.Load().Read(ctx, uint64(block)*spool.BlockSize/volume.SectorSize, p)
	r.scramble(block, p)
	return cmp.Or(r.whyLost(), err)
}

// lose frees the space under its user, whose calls fail from now on.
func (r *scratch) lose(why error) {
	r.lost.CompareAndSwap(nil, &why)
	r.Close()
}

func (r *scratch) whyLost() error {
	if why := r.lost.Load(); why != nil {
		return *why
	}
	return nil
}

func (r *scratch) Close() {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.work == nil {
		return
	}
	if _, refused := r.jobs.refusedAt(r.draft); refused {
		ctx, cancel := context.WithTimeout(context.Background(), dropLimit)
		r.vol.GiveBack(ctx, r.blocks, r.draft)
		cancel()
	}
	if r.end != nil {
		r.end()
		<-r.ended
	}
	r.work.lease.Load().Revoke() // After lose, the user may still try to write.
	r.jobs.dropOwn(context.Background(), r.vol, r.work, r.draft)
	r.jobs.leaveDraft(r.draft.ID)
	r.work = nil
}
