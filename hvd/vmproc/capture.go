package vmproc

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/http"
	"strconv"
	"time"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/backup/stream"
	"github.com/duet-ft/duet/hvd/internal/cbt"
	"github.com/duet-ft/duet/hvd/internal/cbw"
	"github.com/duet-ft/duet/hvd/vm"
	"github.com/duet-ft/duet/hvd/volume"
)

const (
	// captureLimit bounds the wait for the secondary and the volume, at the start of a stream and
	// at its end.
	captureLimit = 45 * time.Second
	// streamWrite is how long the destination may take nothing.
	streamWrite = 5 * time.Minute
)

var (
	errLeft    = errors.New("the VM has stopped or changed hosts meanwhile")
	errCapture = fmt.Errorf("the volume or the secondary didn't answer for %v", captureLimit)
)

// trackChanges starts changed block tracking at the primary's mark, or anew for the zero value.
func (g *guest) trackChanges(at cbt.Mark) {
	if at.Series == 0 {
		at = cbt.Mark{Series: rand.Uint64() | 1}
	}
	var bytes uint64
	for _, d := range g.p.disks {
		bytes += d.Sectors() * volume.SectorSize
	}
	g.rim.disks.Changes = cbt.New(at, bytes)
}

// serveStream sends the guest's disks as they are now, while it runs on.
func (p *Process) serveStream(w http.ResponseWriter, r *http.Request) {
	g := p.here(w)
	if g == nil {
		return
	}
	if !p.streaming.TryLock() {
		refuse(w, http.StatusConflict, api.ReasonDisksBusy, fmt.Sprintf("a backup, snapshot or clone of VM %s is under way; wait for its end", p.def.Name))
		return
	}
	defer p.streaming.Unlock()
	defer tightenHeap()()
	control := http.NewResponseController(w)
	_ = errors.Join(control.SetReadDeadline(time.Time{}), control.SetWriteDeadline(time.Time{})) // else the stream breaks, and says so
	rate, _ := strconv.ParseInt(r.URL.Query().Get("rate"), 10, 32)                               // MiB/s
	view, err := g.capture(r.Context(), cbt.Parse(r.URL.Query().Get("mark")), rate<<20)
	if err != nil {
		refuse(w, http.StatusServiceUnavailable, api.ReasonUnavailable, fmt.Sprintf("VM %s: %v", p.def.Name, err))
		return
	}
	defer view.Close()
	w.Header().Set("Content-Type", "application/octet-stream")
	_ = stream.Send(r.Context(), api.SlowWriter(w, streamWrite), view) // the receiver reports it
}

// capture starts a view of the VM with every write that the guest has made so far.
func (g *guest) capture(ctx context.Context, since cbt.Mark, rate int64) (*cbw.View, error) {
	def := g.p.def
	cfg := cbw.Config{Rate: rate, Confirm: g.confirmLive}
	cfg.Header = stream.Header{VM: def.Name, UUID: def.UUID, Consistency: stream.Crash}
	for i, k := range def.Disks {
		d := g.p.disks[i]
		cfg.Disks = append(cfg.Disks, d)
		cfg.Header.Disks = append(cfg.Header.Disks, stream.Disk{Name: k.Name, Size: d.Sectors() * volume.SectorSize})
	}
	life, end := context.WithCancelCause(context.WithoutCancel(g.ctx))
	unhook := context.AfterFunc(g.ctx, func() { end(errLeft) })
	context.AfterFunc(ctx, func() { unhook() })
	view, err := cbw.New(life, cfg)
	if err != nil {
		return nil, err
	}
	h := view.Header()
	h.Note, err = g.whileFrozen(ctx, func(ctx context.Context) error {
		return g.behindGate(ctx, func(ctx context.Context) error {
			return g.rim.disks.Capture(ctx, view, since, func() { h.Variables = g.rim.variables.now() })
		})
	})
	if err != nil {
		view.Close()
		return nil, err
	}
	if h.Note == "" {
		h.Consistency = stream.Frozen
	}
	return view, nil
}

// behindGate runs do once the gate has let go all that the guest has done so far.
func (g *guest) behindGate(ctx context.Context, do func(context.Context) error) error {
	ctx, cancel := context.WithTimeoutCause(ctx, captureLimit, errCapture)
	defer cancel()
	defer context.AfterFunc(g.ctx, cancel)()
	err := viewed{g}.Barrier(ctx)
	if err == nil {
		err = do(ctx)
	}
	switch {
	case err == nil:
		return nil
	case g.ctx.Err() != nil || errors.Is(err, vm.ErrEnded):
		return errLeft
	case ctx.Err() != nil:
		return context.Cause(ctx)
	}
	return err
}

// confirmLive fails if the other host may have written to the disks. A fenced primary can still
// read them, and may not have noticed yet. The gate covers a switchover, which fences nobody, and
// the registration covers a takeover.
func (g *guest) confirmLive(ctx context.Context) error {
	return g.behindGate(ctx, func(ctx context.Context) error {
		registered, err := g.p.session.Registered(ctx)
		if err == nil && !registered {
			err = errors.New("this host was fenced from the volume meanwhile")
		}
		return err
	})
}
