package storage

import (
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
	"github.com/duet-ft/duet/hvd/durable"
)

const (
	callWriteErrors = "write errors"
	// spreadLimit bounds that call, which the partner answers from memory.
	spreadLimit = 4 * time.Second
)

// errorCounter is the part of an iscsi.Session that counts write errors.
type errorCounter interface{ SharedErrors() uint64 }

// WriteErrors records write errors after which acknowledged data may be lost. It keeps them on this
// host's disk and on the partner until a user acknowledges them.
type WriteErrors struct {
	cfg      ServiceConfig
	path     string
	unlisted atomic.Bool // set by an error since the VMs were last listed

	mu     sync.Mutex
	ledger doubt.Ledger

	saving sync.Mutex
	saved  doubt.Ledger
}

func newWriteErrors(cfg ServiceConfig) *WriteErrors {
	w := &WriteErrors{cfg: cfg, path: filepath.Join(cfg.Dir, "write-errors.json")}
	if b, err := os.ReadFile(w.path); err == nil && json.Unmarshal(b, &w.saved) == nil {
		w.ledger = w.saved // If the file is lost, the partner has a copy.
	}
	link.Serve(cfg.Link, callWriteErrors, func(_ context.Context, theirs doubt.Ledger) (struct{}, error) {
		w.change(theirs.Merge)
		return struct{}{}, nil
	})
	return w
}

// Ledger returns the errors so far.
func (w *WriteErrors) Ledger() doubt.Ledger {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.ledger
}

func (w *WriteErrors) change(f func(doubt.Ledger) doubt.Ledger) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.ledger = f(w.ledger)
}

// observe takes an event of a VM's process. It must not wait for other processes, so run finds out
// later which other VMs are affected.
func (w *WriteErrors) observe(e api.Event) {
	if e.Reason == api.ReasonWritesInDoubt {
		w.raise(e.VM)
		w.unlisted.Store(true)
	}
}

// raise records an error. The target may report one session's error to another, so all VMs that
// write on either host are in doubt.
func (w *WriteErrors) raise(vms ...string) {
	for _, v := range w.cfg.LastVMs() {
		if v.Owner != api.OwnerNobody || v.DiskWork != nil || w.cfg.Link.DiskWork(v.Name) != nil {
			vms = append(vms, v.Name)
		}
	}
	w.change(func(l doubt.Ledger) doubt.Ledger { return l.Raise(w.cfg.Name, time.Now(), vms) })
}

// run watches the daemon's own session, and spreads the ledger, until ctx ends.
func (w *WriteErrors) run(ctx context.Context) {
	var session errorCounter
	var seen uint64
	for last := false; !last; {
		last = !supervise.Sleep(ctx, w.cfg.Poll)
		if session != nil && session.SharedErrors() > seen { // The session may have just ended.
			seen = session.SharedErrors()
			if _, _, open := w.Ledger().Open(); !open {
				w.cfg.Report.Emit(api.EventVolume, api.ReasonWritesInDoubt, "")
			}
			w.unlisted.Store(true)
		}
		if w.unlisted.Swap(false) {
			_, _ = w.cfg.VMs(ctx) // This renews LastVMs.
			w.raise()
		}
		blocks, _ := w.cfg.Session.Blocks() // It is nil without a volume.
		if now, ok := blocks.(errorCounter); ok && now != session {
			session, seen = now, 0
		}
		w.spread(ctx)
	}
}

// spread sends the ledger to the partner, and saves it. What fails is repeated at the next poll.
func (w *WriteErrors) spread(ctx context.Context) {
	w.saving.Lock()
	defer w.saving.Unlock()
	l := w.Ledger()
	if len(l) == 0 {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, spreadLimit)
	defer cancel()
	_, _ = link.Call[struct{}](ctx, w.cfg.Link, callWriteErrors, l)
	if b, err := json.Marshal(l); err == nil && !reflect.DeepEqual(l, w.saved) && durable.WriteFile(w.path, b) == nil {
		w.saved = l
	}
}

// Acknowledge implements ops.AcknowledgeAlerts.
func (w *WriteErrors) Acknowledge(ctx context.Context) (done api.Acknowledged, err error) {
	w.change(func(l doubt.Ledger) doubt.Ledger {
		_, _, done.Any = l.Open()
		return l.Acknowledge()
	})
	w.spread(ctx)
	return done, nil
}
