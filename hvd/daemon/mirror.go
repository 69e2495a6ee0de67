package daemon

import (
	"context"
	"reflect"
	"slices"
	"sync"
	"time"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/daemon/internal/monitor/status"
	"github.com/duet-ft/duet/hvd/daemon/internal/supervise"
	"github.com/duet-ft/duet/hvd/internal/mirror"
	"github.com/duet-ft/duet/hvd/nexus"
	"github.com/duet-ft/duet/hvd/volume"
)

const (
	// mirrorLimit bounds a question that the mirror's process answers from memory.
	mirrorLimit = 2 * time.Second
	// usualWait is how long a start of that process or a change of leader may take without an event.
	usualWait = 5 * time.Second
)

// mirrorView is what the daemon remembers in order to describe the mirror.
type mirrorView struct {
	mu        sync.Mutex
	sole      bool            // this host's disk, when the process last answered
	contents  volume.Contents // as last read
	blockSize int64
}

func (d *core) mirror() mirror.Client { return mirror.Client{Dir: nexus.MirrorDir(d.opt.RunDir)} }

// mirrorStatus returns nil if the pair has no mirror.
func (d *core) mirrorStatus(ctx context.Context) *api.Mirror {
	if d.config().Mirror == nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, mirrorLimit)
	defer cancel()
	m, err := d.mirror().Status(ctx)
	view := &d.mirrorView
	view.mu.Lock()
	defer view.mu.Unlock()
	if err != nil || len(m.Disks) != 2 {
		m = api.Mirror{State: api.MirrorWaiting, Disks: []api.MirrorDisk{
			{Host: d.name, State: api.DiskUnknown, Fault: "the mirror's process doesn't answer"},
			{Host: d.link.Partner(), State: api.DiskUnknown},
		}}
		if view.sole { // it stays so while the process restarts
			m.Disks[0].State = api.DiskSole
		}
	}
	view.sole = m.Disks[0].State == api.DiskSole
	if d.link.Partner() == "" {
		m.Disks[1].Host = "(unpaired)"
	}
	if d.config().Volume.IsMirror() {
		view.locate(m.Unreadable)
		view.locate(m.Disputed)
		if s := m.LastScrub; s != nil {
			view.locate(s.Mismatches)
			view.locate(s.Unreadable)
		}
	}
	return &m
}

func (v *mirrorView) setContents(c volume.Contents, b volume.Blocks) {
	_, size := b.Capacity()
	v.mu.Lock()
	defer v.mu.Unlock()
	v.contents, v.blockSize = c, int64(size)
}

// locate names a VM's disk that each range overlaps. With the lock held.
func (v *mirrorView) locate(ranges []api.MirrorRange) {
	for _, def := range v.contents.VMs {
		places := v.contents.Places[def.Name]
		for k, extents := range places[:min(len(places), len(def.Disks))] {
			var before int64
			for _, e := range extents {
				start, size := int64(e.FirstLBA)*v.blockSize, int64(e.Blocks)*v.blockSize
				for i := range ranges {
					if r := &ranges[i]; r.VM == "" && r.Offset < start+size && start < r.Offset+r.Bytes {
						r.VM, r.Disk, r.DiskOffset = def.Name, def.Disks[k].Name, before+max(0, r.Offset-start)
					}
				}
				before += size
			}
		}
	}
}

// watchMirror keeps the mirror's process as the settings say, and makes events of its changes.
func (d *configurer) watchMirror(ctx context.Context) {
	var last *api.Mirror
	for served := time.Now(); supervise.Sleep(ctx, min(time.Second, max(d.opt.Poll, leastPause))); {
		if !d.restarting() { // else this instance may still be logged in to it
			d.mirrorProcess.follow(d.core)
		}
		now := d.mirrorStatus(ctx)
		if ctx.Err() != nil {
			return
		}
		if now == nil || now.State != api.MirrorWaiting {
			served = time.Now()
		} else if time.Since(served) < usualWait {
			continue
		}
		for _, c := range status.MirrorChanges(last, now) {
			d.report.Emit(api.EventVolume, c.Reason, "", "detail", c.Text)
		}
		last = now
	}
}

// onlyCopy says why running VMs need this host's disk, or returns "".
func (d *core) onlyCopy(ctx context.Context) string {
	if !d.config().Volume.IsMirror() {
		return ""
	}
	f := status.Facts{Host: api.Host{Name: d.name, OnMirror: true}, Mirror: d.mirrorStatus(ctx)}
	f.VMs, _ = d.VMs(ctx) // if they aren't known, none runs here
	if session := d.link.State(); session.Up() {
		f.Partner, f.Host.Session = session.Partner, "ok"
	}
	return f.OnlyCopy()
}

// LeaveMirror implements ops.LeaveMirror.
func (d *core) LeaveMirror(ctx context.Context) error {
	if why := d.onlyCopy(ctx); why != "" {
		return conflictf(api.ReasonOnlyCopy, "%s", why)
	}
	if m := d.mirrorStatus(ctx); m == nil || !status.TwoCopies(*m) {
		return nil
	}
	if err := d.mirror().Leave(ctx); err != nil {
		return conflictf(api.ReasonBusy, "host %s can't hand the volume over now: %v", d.name, err)
	}
	return nil
}

// qualifyProtection has all operations that return VMs apply status.Qualify. Within the daemon
// api.VM.Protected goes on meaning that there is a secondary.
func (d *core) qualifyProtection() {
	types := []reflect.Type{reflect.TypeFor[api.VM](), reflect.TypeFor[[]api.VM](), reflect.TypeFor[api.Outcome]()}
	for op, f := range d.ops {
		if op.Type.Kind() != reflect.Func || op.Type.NumOut() == 0 || !slices.Contains(types, op.Type.Out(0)) {
			continue
		}
		d.ops[op] = reflect.MakeFunc(op.Type, func(args []reflect.Value) []reflect.Value {
			results := reflect.ValueOf(f).Call(args)
			if !d.config().Volume.IsMirror() || status.Tolerant(d.mirrorStatus(args[0].Interface().(context.Context))) {
				return results
			}
			switch out := results[0].Interface().(type) {
			case api.VM:
				results[0] = reflect.ValueOf(status.Qualify(out))
			case api.Outcome:
				out.VM = status.Qualify(out.VM)
				results[0] = reflect.ValueOf(out)
			case []api.VM:
				for i, v := range out {
					out[i] = status.Qualify(v)
				}
			}
			return results
		}).Interface()
	}
}
