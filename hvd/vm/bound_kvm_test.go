package vm

import (
	"context"
	"errors"
	"runtime"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/board"
	"github.com/duet-ft/duet/hvd/event"
	"github.com/duet-ft/duet/hvd/kvm/kvmtest"
	"github.com/duet-ft/duet/hvd/machine"
	"github.com/duet-ft/duet/hvd/vdisk"
	"github.com/duet-ft/duet/hvd/virtio/blk"
	"github.com/duet-ft/duet/hvd/volume"
	"github.com/duet-ft/duet/hvd/writecache"
)

// stalled is a volume whose writes behind the guest's disk wait until goOn is closed. All later epochs wait for them.
type stalled struct {
	volume.Blocks
	goOn chan struct{}
}

func (s stalled) Write(ctx context.Context, lba uint64, p []byte) error {
	if lba < exerciseSectors {
		return s.Blocks.Write(ctx, lba, p)
	}
	select {
	case <-s.goOn:
		return s.Blocks.Write(ctx, lba, p)
	case <-ctx.Done():
		return ctx.Err()
	}
}

// cachedRim is a rim whose disk the product's own server serves.
type cachedRim struct {
	listener
	vdisk.Server
	engine   *Engine
	requests atomic.Int64 // that the guest has made
	stopped  atomic.Bool  // its disk takes none
}

func (r *cachedRim) Answers(now blk.Answers) blk.Answers {
	r.stopped.Store(now == blk.Nothing)
	return r.Server.Answers(now)
}

func (r *cachedRim) Made(x board.Effect) bool {
	r.requests.Add(1)
	return r.Server.Made(x)
}

func (r *cachedRim) Effect(x board.Effect) {
	switch {
	case x.Kind != board.DiskRequest:
		r.Say(func() { r.listener.Effect(x) })
	case x.Request.Told:
		r.Left()
	default:
		r.Begin(context.Background(), x, func(done event.Entry) { r.engine.Input(done) })
	}
}

// newCachedRim makes a rim on a stalled volume, which has room for MaxBytes behind the guest's disk.
func newCachedRim(t *testing.T, goOn chan struct{}) *cachedRim {
	t.Helper()
	const sectors = exerciseSectors + writecache.MaxBytes/blk.SectorSize
	session := volume.NewMemory(sectors, blk.SectorSize).Session("a")
	disk, err := volume.NewDiskIO(stalled{session, goOn}, volume.Extent{Blocks: sectors})
	if err := errors.Join(err, session.Join(t.Context())); err != nil {
		t.Fatal(err)
	}
	r := &cachedRim{}
	r.Disks, r.Names, r.Online, r.Logins = []*volume.DiskIO{disk}, []string{"root"}, func() bool { return true }, func() uint64 { return 1 }
	r.Tell, r.Note, r.Look = func(_, _ api.Reason, what string) { t.Log(what) }, func(string) {}, func() { r.engine.LookAtDisks() }
	r.Live(t.Context(), false)
	return r
}

// fill has so many bytes wait for the volume, behind the guest's disk. An emulated guest would take minutes to write them itself.
func (r *cachedRim) fill(bytes int) {
	data := make([]byte, writecache.PageSize)
	for at := 0; at < bytes; at += len(data) {
		r.Server.Made(board.Effect{Kind: board.DiskRequest, Request: blk.Request{
			Op: blk.OpWrite, Sector: uint64(exerciseSectors + at/blk.SectorSize), Len: len(data), Data: data, Told: true,
		}})
		r.Left()
	}
}

// TestBoundInLog has a protected guest write while the volume takes nothing. At 32 MiB its disk stops taking requests, and the rest of the guest
// goes on. The stop and its end are inputs of the log: the secondary, which has no volume, is equal afterwards.
func TestBoundInLog(t *testing.T) {
	sys := kvmtest.Open(t)
	runtime.GOMAXPROCS(4)
	spec, goOn := board.Disk{Sectors: exerciseSectors, Serial: "stalled"}, make(chan struct{})
	rim, m := newCachedRim(t, goOn), bootExercise(t, sys, spec)
	defer m.Close()
	e := New(m, rim, tcgConfig())
	rim.engine = e
	ctx, stop := context.WithCancel(t.Context())
	ended := make(chan error, 1)
	go func() { ended <- e.Live(ctx) }()
	defer func() { stop(); <-ended }()
	await(t, "disk work", func() bool { return rim.requests.Load() >= 20 })
	r, _ := protect(ctx, t, e, exerciseMachine(t, sys, nil, spec), nil)
	defer r.m.Close()
	until := func(what string, cond func() bool) {
		t.Helper()
		t.Log("waits for", what)
		if err := r.until(t, awaitLimit, what, cond); err != nil {
			t.Fatal(err)
		}
	}

	const left = 16 << 10 // for the guest to write
	if err := e.Do(ctx, func(*machine.Machine) error { rim.fill(writecache.MaxBytes - left); return nil }); err != nil {
		t.Fatal(err)
	}
	until("stop of the disk", rim.stopped.Load)
	requests, ticks := rim.requests.Load(), e.Stats.Ticks.Load()
	until("more ticks", func() bool { return e.Stats.Ticks.Load() >= ticks+100 })
	if more := rim.requests.Load() - requests; more > 0 || !rim.stopped.Load() {
		t.Errorf("the disk has taken %d more requests while the volume took none", more)
	}

	close(goOn)
	until("more disk work", func() bool { return rim.requests.Load() >= requests+20 })
	if err := same(ctx, t, e, r); err != nil {
		t.Error(err)
	}
	if s := rim.tail(); strings.Contains(s, "exercise:") {
		t.Errorf("the guest complains:\n%s", s)
	}
}
