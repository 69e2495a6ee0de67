package daemon

import (
	"cmp"
	"context"
	"net/http"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/daemon/internal/fleet"
	"github.com/duet-ft/duet/hvd/daemon/internal/monitor/status"
	"github.com/duet-ft/duet/hvd/daemon/internal/partner/link"
	"github.com/duet-ft/duet/hvd/daemon/internal/storage"
	"github.com/duet-ft/duet/hvd/daemon/internal/storage/continuity"
	"github.com/duet-ft/duet/hvd/daemon/ops"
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
		Stalled: func(ctx context.Context) []continuity.Replica {
			if d.volume.State().Line == "ok" {
				return nil
			}
			return d.replicas(ctx)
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
	ops.AcceptVolume.Register(d.ops, d.AcceptVolume)
	return l
}

// unitAddress changes when the settings lead to another copy of the volume.
func unitAddress(v *hostcfg.Volume) string {
	if v == nil {
		return "none"
	}
	return v.Portal + " " + unitName(v)
}

// readVolume is storage.Config.Read. It decides which replicas keep running on an outdated volume.
// If that has gone back under them, none does: what even an idle VM wrote from then on would be lost
// when the owner brings the newer data back. After a forced start the owner has decided already.
func (d *core) readVolume(ctx context.Context, v *volume.Volume) (volume.Contents, error) {
	was := d.ledger.Verdict()
	c, err := d.ledger.Check(ctx, v)
	now := d.ledger.Verdict()
	var spared sync.Map
	if now.Outdated != nil {
		endsAll := now.Sudden && !d.forced()
		d.fleet.Each(func(vm *fleet.VM) {
			state := vm.State(ctx)
			runs := state.Here() != api.HereNothing
			switch {
			case runs && !endsAll && !state.Booting && state.Role != "starting":
				spared.Store(vm.Name, true)
			case was.Outdated == nil && endsAll && (runs || slices.Contains(now.Interrupted, vm.Name)):
				d.report.Emit(api.EventVolume, api.ReasonVMEnded, vm.Name)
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

// AcceptVolume implements ops.AcceptVolume.
func (d *core) AcceptVolume(ctx context.Context) (api.Accepted, error) {
	spared := cmp.Or(d.spared.Load(), new(sync.Map))
	verdict, err := d.accept(ctx, false)
	if err != nil {
		return api.Accepted{}, err
	}
	runs := func(vm string) bool {
		_, here := spared.Load(vm)
		return here
	}
	d.startAll(ctx, "start", verdict.Stopped)
	return verdict.Accepted(verdict.Stopped, slices.DeleteFunc(slices.Clone(verdict.Resumes), runs)), nil
}

// accept is continuity.Ledger.Accept.
func (d *core) accept(ctx context.Context, always bool) (continuity.Verdict, error) {
	v, err := d.volume.Volume()
	if err != nil {
		return continuity.Verdict{}, err
	}
	verdict, err := d.ledger.Accept(ctx, v, always)
	if err == nil {
		_ = d.volume.Changed(ctx) // the next poll does the same
	}
	return verdict, storage.Refusal(err)
}

// startAll starts VMs in the background.
func (d *core) startAll(ctx context.Context, action string, vms []string) {
	for _, vm := range vms {
		go func() {
			if _, err := d.Act(context.WithoutCancel(ctx), vm, action); err != nil {
				d.report.Log(err.Error())
			}
		}()
	}
}
