package daemon

import (
	"cmp"
	"context"
	"net/http"
	"path/filepath"
	"sync"
	"time"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/daemon/fleet"
	"github.com/duet-ft/duet/hvd/daemon/internal/continuity"
	"github.com/duet-ft/duet/hvd/daemon/link"
	"github.com/duet-ft/duet/hvd/daemon/ops"
	"github.com/duet-ft/duet/hvd/daemon/status"
	"github.com/duet-ft/duet/hvd/daemon/storage"
	"github.com/duet-ft/duet/hvd/hostcfg"
	"github.com/duet-ft/duet/hvd/volume"
)

// This file joins the continuity.Ledger, which decides whether the volume is outdated, to the daemon.

const (
	callContinuity = "volume continuity"
	// refreshLimit bounds a look at the volume for which a user or a shutdown waits.
	refreshLimit = 2 * time.Second
)

func (d *instance) newLedger() *continuity.Ledger {
	// Hosts that use two copies of the volume each have their own history.
	ours := func(m continuity.Message) continuity.Message {
		if d.sharing.apart() != nil {
			return continuity.Message{}
		}
		return m
	}
	l := continuity.New(continuity.Config{
		Path: filepath.Join(filepath.Dir(d.opt.Config), "continuity.json"), Poll: d.opt.Poll, Now: time.Now,
		Unit: func() string { return unitAddress(d.config().Volume) },
		Halted: func(ctx context.Context, vm string) bool {
			v := d.fleet.Find(vm)
			return (v == nil || v.State(ctx).Here() == api.HereNothing) && (d.link.Halted(vm) || !d.link.State().Up())
		},
		Exchange: func(ctx context.Context, own continuity.Message) (continuity.Message, error) {
			theirs, err := link.Call[continuity.Message](ctx, d.link, callContinuity, own)
			return ours(theirs), err
		},
		Wake: func() { d.volume.Wake() },
		Emit: func(reason api.Reason, values ...any) { d.report.Emit(api.EventVolume, reason, "", values...) },
		Log:  func(line string) { d.report.LogChange("continuity", line) },
	})
	link.Serve(d.link, callContinuity, func(_ context.Context, theirs continuity.Message) (continuity.Message, error) {
		return l.Exchange(ours(theirs)), nil
	})
	ops.AcceptVolume.Register(d.ops, func(ctx context.Context) (api.Accepted, error) { return d.accept(ctx, false) })
	return l
}

// unitAddress changes when the settings lead to another copy of the volume.
func unitAddress(v *hostcfg.Volume) string {
	if v == nil {
		return "none"
	}
	return v.Portal + " " + unitName(v)
}

// readVolume is storage.Config.Read.
func (d *core) readVolume(ctx context.Context, v *volume.Volume) (volume.Contents, error) {
	c, err := d.ledger.Check(ctx, v)
	var spared sync.Map
	if d.ledger.Refusal() != nil {
		// A replica that runs checks the volume for itself, and may have lost nothing.
		d.fleet.Each(func(vm *fleet.VM) {
			if now := vm.State(ctx); now.Here() != api.HereNothing && !now.Booting && now.Role != "starting" {
				spared.Store(vm.Name, true)
			}
		})
	}
	d.spared.Store(&spared)
	return c, err
}

// outdatedFor is why a VM must have no process on this volume, or nil.
func (d *core) outdatedFor(vm string) *api.Error {
	_, spared := cmp.Or(d.spared.Load(), new(sync.Map)).Load(vm)
	switch why := d.ledger.Refusal(); {
	case why != nil && !spared:
		return why
	case d.ledger.Reported(vm):
		return api.Refusef(http.StatusConflict, api.ReasonVolumeOutdated, "the volume has gone back in time")
	}
	return nil
}

// preview returns the verdict that a volume would get, and what a user should know of that.
func (d *core) preview(ctx context.Context, v *volume.Volume, at *hostcfg.Volume) (verdict continuity.Verdict, note string, err error) {
	d.refresh(ctx)
	switch verdict, err = d.ledger.Compare(ctx, v, unitAddress(at), nil); {
	case err != nil:
	case verdict.Outdated != nil:
		note = status.Lower(verdict.Outdated.Text) + "; no VM starts on it without duet volume accept"
	case !verdict.Known:
		note = "neither host remembers this volume, so Duet can't check that it has the VMs' last writes"
	}
	return verdict, note, err
}

// refresh compares the volume now, and not only at the next poll. Without it, the last look counts.
func (d *core) refresh(ctx context.Context) {
	if d.volume.State().Line == "ok" {
		ctx, cancel := context.WithTimeout(ctx, refreshLimit)
		defer cancel()
		_ = d.volume.Changed(ctx)
	}
}

// accept gives up what the volume lacks, and restarts the VMs that this has ended. After a forced
// start it also gives up what only the other host may know of.
func (d *core) accept(ctx context.Context, forced bool, ended ...string) (api.Accepted, error) {
	v, err := d.volume.Volume()
	if err != nil {
		return api.Accepted{}, err
	}
	verdict, err := d.ledger.Accept(ctx, v, forced)
	if err != nil {
		return api.Accepted{}, storage.Refusal(err)
	}
	_ = d.volume.Changed(ctx) // the next poll does the same
	action := "start"
	if forced && !d.link.State().Up() {
		action = "force-start"
	}
	done := verdict.Accepted(ended...)
	for _, vm := range done.Restarts {
		go func() {
			// A VM that ran in the older state, too, restarts by itself even if this is refused.
			if _, err := d.Act(context.WithoutCancel(ctx), vm, action); err != nil {
				d.report.Log(err.Error())
			}
		}()
	}
	return done, nil
}
