package mirrorctl

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/daemon/internal/admit"
	"github.com/duet-ft/duet/hvd/daemon/internal/partner/link"
	"github.com/duet-ft/duet/hvd/daemon/internal/storage"
	"github.com/duet-ft/duet/hvd/daemon/internal/supervise"
	"github.com/duet-ft/duet/hvd/daemon/internal/vms/jobs"
	"github.com/duet-ft/duet/hvd/daemon/ops"
	"github.com/duet-ft/duet/hvd/durable"
	"github.com/duet-ft/duet/hvd/hostcfg"
	"github.com/duet-ft/duet/hvd/internal/signature"
	"github.com/duet-ft/duet/hvd/volume"
)

// switchAfter lets a client see a move's job end, before the daemon restarts and forgets the job.
const switchAfter = 2 * time.Second

// mover moves the volume between a LUN and the mirror, by the steps of volume.Move. A job saves the
// destination in a file, copies the data and commits the move. run then finds that file and changes
// the settings, even after a crash.
type mover struct {
	*Service
	path  string
	asked atomic.Bool // set while a user's move is under way
	busy  sync.Mutex  // held by that move, or by run

	joining sync.Mutex
	leave   func() // releases the claim for the partner's move
}

func newMover(s *Service, t ops.Table) *mover {
	// The file may hold a CHAP secret, so it is in a directory that VMs' processes can't read.
	m := &mover{Service: s, path: filepath.Join(filepath.Dir(hostcfg.BackupPath(s.cfg.HostJSON)), "move.json"), leave: func() {}}
	ops.MoveVolume.Register(t, m.MoveVolume)
	link.Serve(s.cfg.Link, callJoinMove, m.join)
	return m
}

// MoveVolume implements ops.MoveVolume.
func (m *mover) MoveVolume(ctx context.Context, r api.VolumeMove) (job api.Job, err error) {
	to, err := m.destination(r)
	if err != nil {
		return job, err
	}
	if m.asked.Swap(true) {
		return job, conflictf(api.ReasonBusy, "the volume is being moved: see duet job list")
	}
	m.busy.Lock() // run may be cleaning up after a move that has just failed.
	work, release, err := m.prepare(ctx, to, r.Erase)
	end := func() { release(); m.busy.Unlock(); m.asked.Store(false) }
	if err == nil {
		err = m.save(to)
	}
	if err == nil {
		job, err = m.cfg.Jobs.Start(api.JobMove, "", shown(to), func(ctx context.Context, progress func(done, total int64)) (string, error) {
			defer end()
			text, err := work(ctx, progress)
			return text, storage.Refusal(err)
		})
	}
	if err != nil {
		end()
	}
	return job, storage.Refusal(err)
}

func (m *mover) destination(r api.VolumeMove) (*hostcfg.Volume, error) {
	cfg := m.cfg.Settings()
	switch {
	case cfg.Mirror == nil:
		return nil, conflictf(api.ReasonNoMirror, "a volume moves to or from a mirror, and this pair has none: duet volume mirror creates one")
	case r.To == nil && cfg.Volume.IsMirror():
		return nil, conflictf(api.ReasonExists, "the volume is on the mirror already")
	case r.To == nil:
		return cfg.MirrorVolume(), nil
	case !cfg.Volume.IsMirror():
		return nil, conflictf(api.ReasonInvalid, "the volume is on a LUN, and can only move to the mirror")
	}
	text, _ := json.Marshal(r.To) // It has only strings and numbers.
	to, err := storage.ParseVolume(nil, text)
	if w := cfg.Mirror.Witness; err == nil && w != nil && w.LUN != nil && storage.UnitName(w.LUN) == storage.UnitName(to) {
		return nil, conflictf(api.ReasonInvalid, "that LUN is the mirror's witness: choose another one")
	}
	return to, err
}

func shown(v *hostcfg.Volume) string {
	if v.IsMirror() {
		return "the mirror"
	}
	return storage.UnitName(v)
}

// prepare does all checks that precede the copy, and claims the volume. release is never nil.
func (m *mover) prepare(ctx context.Context, to *hostcfg.Volume, erase bool) (work jobs.Work, release func(), err error) {
	release, done := func() {}, "the volume is on "+shown(to)+", and both hosts switch to it now"
	from, err := m.cfg.Volume.Volume()
	if err != nil {
		return nil, release, err
	}
	if _, err := from.Definitions(ctx); errors.Is(err, volume.ErrMoved) {
		work = func(context.Context, func(_, _ int64)) (string, error) { return done, nil }
		return work, release, m.finish(ctx, from, to)
	}
	if err := m.cfg.Gate.Check(ctx, admit.PlanMove); err != nil {
		return nil, release, err
	}
	store, err := m.open(ctx, to)
	if err != nil {
		return nil, release, fmt.Errorf("host %s can't log in to %s: %w", m.cfg.Name, shown(to), err)
	}
	move := volume.Move{From: from, To: store.Blocks, Destination: storage.UnitName(to)}
	begun, err := move.Check(ctx)
	if errors.Is(err, volume.ErrBlockSize) {
		err = refusal(api.ReasonInvalid, err)
	} else if err == nil && !begun {
		err = mayOverwrite(ctx, store.Blocks, to, erase)
	}
	unclaim := func() {}
	if err == nil {
		move.Idle, unclaim, err = m.claimBoth(ctx, from, to)
	}
	if err != nil {
		return nil, func() { store.Close() }, err
	}
	return func(ctx context.Context, progress func(done, total int64)) (string, error) {
		move.Progress = func(verifying bool, done, total int64) {
			if verifying {
				jobs.SetPhase(ctx, api.PhaseVerifying)
			}
			progress(done, total)
		}
		if _, err := store.Join(ctx); err != nil {
			return "", err
		}
		if err := move.Run(ctx); err != nil {
			return "", err
		}
		// It is committed, and can't be cancelled any more.
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), storage.ProbeLimit)
		defer cancel()
		return done, volume.FinishMove(ctx, from.Blocks(), store.Blocks, move.Destination)
	}, func() { store.Close(); unclaim() }, nil
}

// open logs in to a destination with the daemon's own initiator port, since another one would stay
// registered. That doesn't end the daemon's session, as only one of the two units is the mirror.
func (m *mover) open(ctx context.Context, to *hostcfg.Volume) (storage.Store, error) {
	ctx, cancel := context.WithTimeout(ctx, storage.ProbeLimit)
	defer cancel()
	return m.cfg.Open(ctx, storage.Login{Volume: *to, Host: m.cfg.Name})
}

// mayOverwrite refuses a destination that holds data, unless erase, and one that VMs run on.
func mayOverwrite(ctx context.Context, b volume.Blocks, to *hostcfg.Volume, erase bool) error {
	holds, err := signature.UnitHolds(ctx, b)
	switch v, unopened := volume.Open(ctx, b); {
	case err != nil:
		return err
	case unopened == nil:
		if err := allStopped(ctx, v); err != nil {
			return conflictf(api.ReasonInvalid, "%s holds another Duet volume that is in use: %v", shown(to), err)
		}
	case errors.Is(unopened, volume.ErrMoved):
		holds = "an old copy of a Duet volume that was moved"
	case to.IsMirror() && holds != signature.Volume: // The user gave up the disks for it.
		return nil
	}
	if holds != "" && !erase {
		return conflictf(api.ReasonHoldsData, "%s holds %s, which would be erased", shown(to), holds)
	}
	return nil
}

// finish activates the destination of a volume that is marked as moved.
func (m *mover) finish(ctx context.Context, from *volume.Volume, to *hostcfg.Volume) error {
	store, err := m.open(ctx, to)
	if err != nil {
		return err
	}
	defer store.Close()
	ctx, cancel := context.WithTimeout(ctx, storage.ProbeLimit)
	defer cancel()
	// Joining reserves a unit, so it must be Duet's.
	if v, err := volume.Open(ctx, store.Blocks); v == nil || v.ID() != from.ID() {
		return conflictf(api.ReasonInvalid, "the volume was moved, but not to %s: %v", shown(to), cmp.Or(err, errors.New("that is another volume")))
	}
	if _, err := store.Join(ctx); err != nil {
		return err
	}
	return volume.FinishMove(ctx, from.Blocks(), store.Blocks, storage.UnitName(to))
}

func (m *mover) save(to *hostcfg.Volume) error {
	text, _ := json.Marshal(to) // It has only strings and numbers.
	dir := filepath.Dir(m.path)
	return cmp.Or(os.MkdirAll(dir, 0o700), durable.SyncDir(dir), durable.WriteFile(m.path, text))
}

// run completes each move that was committed, and forgets the others, until ctx ends.
func (m *mover) run(ctx context.Context) {
	for supervise.Sleep(ctx, min(m.cfg.Poll, time.Second)) {
		if _, err := os.Stat(m.path); errors.Is(err, fs.ErrNotExist) || !m.busy.TryLock() {
			continue
		}
		err := m.complete(ctx)
		if err == nil {
			err = os.Remove(m.path)
		}
		m.busy.Unlock()
		if err != nil && ctx.Err() == nil {
			m.cfg.Report.LogChange("move", "the volume's move isn't finished yet: "+api.OneLine(err.Error()))
			supervise.Sleep(ctx, m.cfg.Retry)
		}
	}
}

func (m *mover) complete(ctx context.Context) error {
	var to hostcfg.Volume
	text, err := os.ReadFile(m.path)
	if err = cmp.Or(err, json.Unmarshal(text, &to)); err != nil {
		return err
	}
	if now := m.cfg.Settings().Volume; now != nil && storage.UnitName(now) == storage.UnitName(&to) {
		return m.cfg.Change.UseVolume(ctx, &to) // The field "mirror" may still be set.
	}
	from, err := m.cfg.Volume.Volume()
	if err != nil {
		return err
	}
	if _, err := from.Definitions(ctx); !errors.Is(err, volume.ErrMoved) {
		return err
	}
	if err := m.finish(ctx, from, &to); err != nil {
		return err
	}
	if !supervise.Sleep(ctx, min(switchAfter, m.cfg.Retry)) {
		return ctx.Err()
	}
	return m.cfg.Change.UseVolume(ctx, &to)
}
