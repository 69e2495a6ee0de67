package daemon

import (
	"cmp"
	"context"
	"encoding/json"
	"os"
	"path/filepath"
	"reflect"
	"sync"
	"sync/atomic"
	"time"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/daemon/internal/partner/link"
	"github.com/duet-ft/duet/hvd/daemon/internal/storage/doubt"
	"github.com/duet-ft/duet/hvd/daemon/internal/supervise"
	"github.com/duet-ft/duet/hvd/daemon/ops"
	"github.com/duet-ft/duet/hvd/durable"
)

const callWriteErrors = "write errors"

// errorCounter is the part of an iscsi.Session that counts write errors.
type errorCounter interface{ SharedErrors() uint64 }

// writeErrors joins a doubt.Ledger to this host's sessions, to /perm and to the partner.
type writeErrors struct {
	d        *core
	path     string
	unlisted atomic.Bool // there was an error since the VMs were listed

	mu     sync.Mutex
	ledger doubt.Ledger

	saving sync.Mutex
	saved  doubt.Ledger
}

func newWriteErrors(d *core) *writeErrors {
	w := &writeErrors{d: d, path: filepath.Join(filepath.Dir(d.opt.Config), "write-errors.json")}
	if b, err := os.ReadFile(w.path); err == nil && json.Unmarshal(b, &w.saved) == nil {
		w.ledger = w.saved // else the partner has a copy
	}
	link.Serve(d.link, callWriteErrors, func(_ context.Context, theirs doubt.Ledger) (struct{}, error) {
		w.change(theirs.Merge)
		return struct{}{}, nil
	})
	ops.AcknowledgeAlerts.Register(d.ops, w.Acknowledge)
	return w
}

func (w *writeErrors) get() doubt.Ledger {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.ledger
}

func (w *writeErrors) change(f func(doubt.Ledger) doubt.Ledger) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.ledger = f(w.ledger)
}

// hear takes an event. It must not wait for the VMs' processes, so run asks which others write.
func (w *writeErrors) hear(e api.Event) {
	if e.Reason == api.ReasonWritesInDoubt {
		w.raise(w.d.listed.Load(), e.VM)
		w.unlisted.Store(true)
	}
}

// raise notes an error. Any session may get another one's, so all VMs that write on either host
// are in doubt.
func (w *writeErrors) raise(l *listing, vms ...string) {
	for _, v := range cmp.Or(l, &listing{}).vms {
		if v.Owner != api.OwnerNobody || v.DiskWork != nil || w.d.link.DiskWork(v.Name) != nil {
			vms = append(vms, v.Name)
		}
	}
	w.change(func(l doubt.Ledger) doubt.Ledger { return l.Raise(w.d.name, time.Now(), vms) })
}

// run watches the daemon's own session, and spreads the ledger, until ctx ends.
func (w *writeErrors) run(ctx context.Context) {
	var session errorCounter
	var seen uint64
	for last := false; !last; {
		last = !supervise.Sleep(ctx, w.d.opt.Poll)
		if session != nil && session.SharedErrors() > seen { // also of one that has just ended
			seen = session.SharedErrors()
			if _, _, open := w.get().Open(); !open {
				w.d.report.Emit(api.EventVolume, api.ReasonWritesInDoubt, "")
			}
			w.unlisted.Store(true)
		}
		if w.unlisted.Swap(false) {
			_, _ = w.d.VMs(ctx) // it renews the listing
			w.raise(w.d.listed.Load())
		}
		blocks, _ := w.d.volume.Blocks() // nil without a volume
		if now, ok := blocks.(errorCounter); ok && now != session {
			session, seen = now, 0
		}
		w.spread(ctx)
	}
}

// spread gives the ledger to the partner, and saves it. What fails is repeated at the next poll.
func (w *writeErrors) spread(ctx context.Context) {
	w.saving.Lock()
	defer w.saving.Unlock()
	l := w.get()
	if len(l) == 0 {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, alertCallLimit)
	defer cancel()
	_, _ = link.Call[struct{}](ctx, w.d.link, callWriteErrors, l)
	if b, err := json.Marshal(l); err == nil && !reflect.DeepEqual(l, w.saved) && durable.WriteFile(w.path, b) == nil {
		w.saved = l
	}
}

// Acknowledge implements ops.AcknowledgeAlerts.
func (w *writeErrors) Acknowledge(ctx context.Context) (done api.Acknowledged, err error) {
	w.change(func(l doubt.Ledger) doubt.Ledger {
		_, _, done.Any = l.Open()
		return l.Acknowledge()
	})
	w.spread(ctx)
	return done, nil
}
