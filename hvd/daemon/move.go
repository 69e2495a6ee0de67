package daemon

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"time"

	"github.com/duet-ft/duet/hvd/api"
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

// switchAfter lets a client see a move's job end, before the instance restarts and forgets it.
const switchAfter = 2 * time.Second

// mover moves the volume between a LUN and the mirror; hvd/volume has the steps. A job copies and
// commits. It saves the destination in a file first, by which run then changes the settings, also
// after a crash.
type mover struct {
	*configurer
	path string
	busy sync.Mutex // held by a job, or by run
}

func newMover(d *configurer) *mover {
	// With the secrets, as it may have a CHAP secret that VMs' processes must not read.
	m := &mover{configurer: d, path: filepath.Join(filepath.Dir(hostcfg.BackupPath(d.opt.Config)), "move.json")}
	ops.MoveVolume.Register(d.ops, m.MoveVolume)
	link.Serve(d.link, callBar, m.barForPartner)
	return m
}

// MoveVolume implements ops.MoveVolume.
func (m *mover) MoveVolume(ctx context.Context, r api.VolumeMove) (job api.Job, err error) {
	to, err := m.destination(r)
	if err != nil {
		return job, err
	}
	if !m.busy.TryLock() {
		return job, errMoving
	}
	work, release, err := m.prepare(ctx, to, r.Erase)
	end := func() { release(); m.busy.Unlock() }
	if err == nil {
		err = m.save(to)
	}
	if err == nil {
		job, err = m.jobs.Start(api.JobMove, "", shown(to), func(ctx context.Context, progress func(done, total int64)) (string, error) {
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
	cfg := m.config()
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
	text, _ := json.Marshal(r.To) // it has only strings and numbers
	to, err := parseVolume(nil, text)
	if w := cfg.Mirror.Witness; err == nil && w != nil && w.LUN != nil && unitName(w.LUN) == unitName(to) {
		return nil, conflictf(api.ReasonInvalid, "that LUN is the mirror's witness: choose another one")
	}
	return to, err
}

// unitName is the destination in the source's mark. It has no address, as that may change.
func unitName(v *hostcfg.Volume) string {
	return fmt.Sprintf("%s LUN %d", strings.ToLower(v.Target), v.LUN)
}

func shown(v *hostcfg.Volume) string {
	if v.IsMirror() {
		return "the mirror"
	}
	return unitName(v)
}

// prepare checks all that can be checked before the copy. release is never nil.
func (m *mover) prepare(ctx context.Context, to *hostcfg.Volume, erase bool) (work jobs.Work, release func(), err error) {
	release, done := func() {}, "the volume is on "+shown(to)+", and both hosts switch to it now"
	from, err := m.volume.Volume()
	if err != nil {
		return nil, release, err
	}
	if _, err := from.Definitions(ctx); errors.Is(err, volume.ErrMoved) {
		work = func(context.Context, func(_, _ int64)) (string, error) { return done, nil }
		return work, release, m.finish(ctx, from, to)
	}
	if s := m.mirrorStatus(ctx); s != nil && (s.State == api.MirrorConflict || s.State == api.MirrorDegraded && to.IsMirror()) {
		return nil, release, conflictf(api.ReasonBusy, "the mirror's state is %q: see duet volume", s.State)
	}
	store, err := m.open(ctx, to)
	if err != nil {
		return nil, release, fmt.Errorf("host %s can't log in to %s: %w", m.name, shown(to), err)
	}
	move := volume.Move{From: from, To: store.Blocks, Destination: unitName(to), Idle: m.stillBarred}
	begun, err := move.Check(ctx)
	if errors.Is(err, volume.ErrBlockSize) {
		err = refusal(api.ReasonInvalid, err)
	} else if err == nil && !begun {
		err = mayOverwrite(ctx, store.Blocks, to, erase)
	}
	if err == nil {
		err = m.barBoth(ctx, from, to)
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
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), probeLimit)
		defer cancel()
		return done, volume.FinishMove(ctx, from.Blocks(), store.Blocks, move.Destination)
	}, func() { store.Close(); m.unbarBoth() }, nil
}

// open logs in to a destination with the daemon's own port: another one would stay registered.
// That doesn't end the daemon's session, as only one of both units is the mirror.
func (m *mover) open(ctx context.Context, to *hostcfg.Volume) (storage.Store, error) {
	ctx, cancel := context.WithTimeout(ctx, probeLimit)
	defer cancel()
	return m.opt.Open(ctx, storage.Login{Volume: *to, Host: m.name})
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
	case to.IsMirror() && holds != signature.Volume: // its disks were given up when it was created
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
	ctx, cancel := context.WithTimeout(ctx, probeLimit)
	defer cancel()
	// Joining reserves a unit, so it must be Duet's.
	if v, err := volume.Open(ctx, store.Blocks); v == nil || v.ID() != from.ID() {
		return conflictf(api.ReasonInvalid, "the volume was moved, but not to %s: %v", shown(to), cmp.Or(err, errors.New("that is another volume")))
	}
	if _, err := store.Join(ctx); err != nil {
		return err
	}
	return volume.FinishMove(ctx, from.Blocks(), store.Blocks, unitName(to))
}

func (m *mover) save(to *hostcfg.Volume) error {
	text, _ := json.Marshal(to) // it has only strings and numbers
	dir := filepath.Dir(m.path)
	return cmp.Or(os.MkdirAll(dir, 0o700), durable.SyncDir(dir), durable.WriteFile(m.path, text))
}

// run completes each move that was committed, and forgets the others, until ctx ends.
func (m *mover) run(ctx context.Context) {
	for supervise.Sleep(ctx, min(m.opt.Poll, time.Second)) {
		if _, err := os.Stat(m.path); errors.Is(err, fs.ErrNotExist) || !m.busy.TryLock() {
			continue
		}
		err := m.complete(ctx)
		if err == nil {
			err = os.Remove(m.path)
		}
		if m.busy.Unlock(); err != nil && ctx.Err() == nil {
			m.report.LogChange("move", "the volume's move isn't finished yet: "+api.OneLine(err.Error()))
			supervise.Sleep(ctx, m.opt.Retry)
		}
	}
}

func (m *mover) complete(ctx context.Context) error {
	var to hostcfg.Volume
	text, err := os.ReadFile(m.path)
	if err = cmp.Or(err, json.Unmarshal(text, &to)); err != nil {
		return err
	}
	if now := m.config().Volume; now != nil && unitName(now) == unitName(&to) {
		return m.useVolume(ctx, &to) // "mirror" may be left
	}
	from, err := m.volume.Volume()
	if err != nil {
		return err
	}
	if _, err := from.Definitions(ctx); !errors.Is(err, volume.ErrMoved) {
		return err
	}
	if err := m.finish(ctx, from, &to); err != nil {
		return err
	}
	if !supervise.Sleep(ctx, min(switchAfter, m.opt.Retry)) {
		return ctx.Err()
	}
	return m.useVolume(ctx, &to)
}
