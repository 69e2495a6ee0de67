package vmproc

import (
	"cmp"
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
	// streamWrite is how long the daemon may take nothing.
	streamWrite = 5 * time.Minute
	// thawWait is how long a stream's header waits for the guest to confirm its thaw.
	thawWait = 10 * time.Second
	// slotWait is how long a stream waits for the end of another one.
	slotWait = 2 * time.Second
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

// streamSlot admits one stream at a time. It has a capacity of one.
type streamSlot chan struct{}

// take reports whether it got the slot. It waits a moment, because a client's next request can
// arrive before the stream that it has closed has ended here.
func (s streamSlot) take() bool {
	select {
	case s <- struct{}{}:
		return true
	case <-time.After(slotWait):
		return false
	}
}

func (s streamSlot) free() { <-s }

// serveStream sends the guest's disks as they are now, while it runs on.
func (p *Process) serveStream(w http.ResponseWriter, r *http.Request) {
	g := p.here(w)
	if g == nil {
		return
	}
	if !p.streaming.take() {
		refuse(w, http.StatusConflict, api.ReasonDisksBusy, fmt.Sprintf("a backup, snapshot or clone of VM %s is under way; wait for its end", p.def.Name))
		return
	}
	defer p.streaming.free()
	defer p.streamedCD.Store(0)
	defer tightenHeap()()
	control := http.NewResponseController(w)
	_ = errors.Join(control.SetReadDeadline(time.Time{}), control.SetWriteDeadline(time.Time{})) // else the stream breaks, and says so
	query := r.URL.Query()
	rate, _ := strconv.ParseInt(query.Get("rate"), 10, 32) // MiB/s
	cfg := cbw.Config{Header: stream.Header{LeftOut: query["leave_out"]}, Rate: rate << 20, SkipUnreadable: query.Has("skip_unreadable")}
	view, err := g.capture(r.Context(), cbt.Parse(query.Get("mark")), cfg, !query.Has("no_freeze"))
	if err != nil {
		refuse(w, http.StatusServiceUnavailable, api.ReasonUnavailable, fmt.Sprintf("VM %s: %v", p.def.Name, err))
		return
	}
	defer view.Close()
	p.streamed.Store(&streamed{query.Get("id"), view})
	defer p.streamed.Store(nil)
	w.Header().Set("Content-Type", "application/octet-stream")
	_ = stream.Send(r.Context(), api.SlowWriter(w, streamWrite), view) // the receiver reports it
}

// streamed is the view that is being sent, under the name that the daemon has given it.
type streamed struct {
	id   string
	view *cbw.View
}

// servePause has a stream carry only what the guest is about to overwrite, or go on.
func (p *Process) servePause(w http.ResponseWriter, r *http.Request) {
	if s := p.streamed.Load(); s != nil && s.id == r.URL.Query().Get("id") {
		s.view.Pause(r.URL.Query().Get("on") == "true")
	}
	w.WriteHeader(http.StatusNoContent)
}

// capture starts a view of the VM with every write that the guest has made so far. cfg has
// only what the daemon has asked for.
func (g *guest) capture(ctx context.Context, since cbt.Mark, cfg cbw.Config, freeze bool) (*cbw.View, error) {
	def, disks, changes, err := g.streamedDisks(ctx)
	if err != nil {
		return nil, err
	}
	since = withCD(since, changes)
	var awaitThaw func(context.Context) error
	cfg.Confirm = func(ctx context.Context) error { return cmp.Or(g.confirmLive(ctx), awaitThaw(ctx)) }
	cfg.Header.VM, cfg.Header.UUID, cfg.Header.Consistency = def.Name, def.UUID, stream.Crash
	for i, k := range def.Disks {
		d := disks[i]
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
	// The guest runs on during a slow thaw hook, so the stream can't wait for its end.
	begun, thawed, unfrozen := make(chan error, 1), make(chan struct{}), "the VM has no_freeze set"
	begin := func(ctx context.Context) error {
		err := g.behindGate(ctx, func(ctx context.Context) error {
			return g.rim.disks.Capture(ctx, view, since, func() { h.Variables = g.rim.variables.now() })
		})
		if err == nil {
			h.Mark, h.Since = textWithCD(h.Mark, changes), textWithCD(h.Since, changes)
		}
		begun <- err
		return err
	}
	go func() {
		defer close(thawed)
		if freeze {
			unfrozen, _ = g.whileFrozen(ctx, begin)
		} else {
			_ = begin(ctx)
		}
	}()
	if err := <-begun; err != nil {
		view.Close()
		return nil, err
	}
	awaitThaw = func(ctx context.Context) error {
		select {
		case <-thawed:
		case <-ctx.Done():
			return context.Cause(ctx)
		}
		if h.Note = unfrozen; unfrozen == "" {
			h.Consistency = stream.Frozen
		}
		return nil
	}
	select {
	case <-thawed:
		_ = awaitThaw(context.Background())
		return view, nil
	case <-view.Filling():
	case <-time.After(thawWait):
	}
	h.Note = "the guest hadn't confirmed its thaw yet"
	return view, nil
}

// withCD folds the number of a guest's CDs into a mark, or takes it out again. A mark from before
// a change of the CD is then unknown, so the next backup reads all disks again.
func withCD(m cbt.Mark, changes uint32) cbt.Mark {
	if m.Series != 0 && changes > 1 {
		m.Series ^= uint64(changes) << 1
	}
	return m
}

func textWithCD(mark string, changes uint32) string {
	if mark == "" {
		return ""
	}
	return withCD(cbt.Parse(mark), changes).String()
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
