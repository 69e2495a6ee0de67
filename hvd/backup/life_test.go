package backup

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/backup/stream"
	"github.com/duet-ft/duet/hvd/board"
	"github.com/duet-ft/duet/hvd/internal/cbt"
	"github.com/duet-ft/duet/hvd/internal/cbw"
	"github.com/duet-ft/duet/hvd/internal/spool"
	"github.com/duet-ft/duet/hvd/iscsi"
	"github.com/duet-ft/duet/hvd/vdisk"
	"github.com/duet-ft/duet/hvd/virtio/blk"
	"github.com/duet-ft/duet/hvd/volume"
)

const lifeDisk = 8 << 20 // the most that a disk grows to

var lifeNoise = func() []byte {
	b := make([]byte, 2<<20)
	_, _ = rand.NewChaCha8([32]byte{7}).Read(b)
	return b
}()

// pool is a thin volume that reports its holes. Its commands act at any moment of their time.
type pool struct {
	volume.Blocks
	mu     sync.Mutex
	random *rand.Rand
	data   []byte
}

func (v *pool) do(f func()) error {
	v.mu.Lock()
	before, after := v.random.Int64N(2e6), v.random.Int64N(2e6)
	v.mu.Unlock()
	time.Sleep(time.Duration(before))
	v.mu.Lock()
	f()
	v.mu.Unlock()
	time.Sleep(time.Duration(after))
	return nil
}

func (v *pool) Capacity() (uint64, int)       { return uint64(len(v.data)) / 512, 512 }
func (v *pool) Measure(context.Context) error { return nil }
func (v *pool) Geometry() iscsi.Geometry      { return iscsi.Geometry{} }
func (v *pool) ThinZeroes() bool              { return true }
func (v *pool) Thin() bool                    { return true }
func (v *pool) Sync(context.Context) error    { return v.do(func() {}) }

func (v *pool) Read(_ context.Context, lba uint64, p []byte) error {
	return v.do(func() { copy(p, v.data[lba*512:]) })
}

func (v *pool) Write(_ context.Context, lba uint64, p []byte) error {
	return v.do(func() { copy(v.data[lba*512:], p) })
}

func (v *pool) Unmap(_ context.Context, lba, n uint64) error {
	return v.do(func() { clear(v.data[lba*512:][:n*512]) })
}

func (v *pool) Hole(_ context.Context, lba uint64) (n uint64, hole bool, _ error) {
	zero := func(at uint64) bool { return bytes.Equal(v.data[at*512:][:4096], zeroCluster[:4096]) }
	return n, hole, v.do(func() {
		for hole = zero(lba); (lba+n)*512 < uint64(len(v.data)) && zero(lba+n) == hole; n += 8 {
		}
	})
}

// spoolRoom is a spool.Room.
type spoolRoom struct {
	blocks sync.Map
	n      int
}

func (r *spoolRoom) Grow(context.Context) (int, error) { r.n += 2; return r.n, nil }
func (r *spoolRoom) Close()                            {}

func (r *spoolRoom) Write(_ context.Context, n int, p []byte) error {
	r.blocks.Store(n, bytes.Clone(p))
	return nil
}

func (r *spoolRoom) Read(_ context.Context, n int, p []byte) error {
	b, _ := r.blocks.Load(n)
	copy(p, b.([]byte))
	return nil
}

// content is what the guest knows of a disk. A discarded sector may be zeros instead.
type content struct {
	data      []byte
	discarded []bool
}

func (c content) clone() content { return content{bytes.Clone(c.data), slices.Clone(c.discarded)} }

func (c content) allows(got []byte) bool {
	for at := 0; at < len(c.data) && len(got) == len(c.data); at += 512 {
		if s := got[at : at+512]; !bytes.Equal(s, c.data[at:at+512]) && !(c.discarded[at/512] && bytes.Equal(s, zeroCluster[:512])) {
			return false
		}
	}
	return len(got) == len(c.data)
}

// life is a VM on two hosts, its owner and its destination. It uses the real write cache, tracker,
// view, wire format and spool. The oracle is a plain copy of the disks at each backup's moment.
type life struct {
	*testing.T
	random *rand.Rand
	story  []string
	counts map[string]int

	pool      *pool
	uuid      string
	disks     []content
	io        []*volume.DiskIO
	snapshots [][]content

	primary, secondary *vdisk.Server // nil: it is off; it is unprotected
	alive              context.Context
	kill               context.CancelFunc
	gated              []board.Effect

	nas      *memory
	addsOnly bool
	options  Options
	keys     Keys
	keyFile  string
	name     string
	now      time.Time // the true time
	years    int       // by which the host's clock is wrong
	slipped  bool      // the clock has gone back by a day, which nobody can tell from two backups a day
	running  []*run

	mu      sync.Mutex
	moments map[int64][][]byte // by time
	done    map[string]bool    // reported as done, and not as pruned
	made    map[int64]made     // by date
	checked map[string]bool
}

// made is the truth about a backup's moment.
type made struct {
	order int
	at    time.Time
}

// date is what the host's clock shows.
func (l *life) date() time.Time {
	return l.now.AddDate(l.years, 0, 0).Add(time.Duration(l.years) * 11 * time.Minute)
}

// run is a backup under way.
type run struct {
	cancel    context.CancelCauseFunc
	ended     chan error
	disturbed bool
}

func (l *life) note(format string, args ...any) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.story = append(l.story, fmt.Sprintf(format, args...))
	l.counts[strings.SplitN(l.story[len(l.story)-1], ":", 2)[0]]++
}

func (l *life) broken(format string, args ...any) {
	l.Helper()
	l.Errorf(format+"\n%s", append(args, strings.Join(l.story, "\n"))...)
}

func (l *life) raw(disk int) []byte { return l.pool.data[disk*lifeDisk:][:len(l.disks[disk].data)] }

func (l *life) extent(disk int) []volume.Extent {
	return []volume.Extent{{FirstLBA: uint64(disk) * lifeDisk / 512, Blocks: uint64(len(l.disks[disk].data)) / 512}}
}

// put replaces the disks of a VM that is off.
func (l *life) put(disks []content) {
	l.disks, l.io = nil, nil
	clear(l.pool.data)
	for i, d := range disks {
		l.disks = append(l.disks, d.clone())
		copy(l.raw(i), d.data)
		l.io = append(l.io, must(volume.OpenExtents(l.pool, l.extent(i))))
	}
}

func (l *life) create() {
	var disks []content
	for range 1 + l.random.IntN(2) {
		size := 4096 * (30 + l.random.IntN(1200))
		d := content{make([]byte, size), make([]bool, size/512)}
		for at := 0; at < size; at += 1 << 20 {
			if l.random.IntN(4) > 0 {
				copy(d.data[at:min(size, at+1<<20)], lifeNoise[l.random.IntN(1<<20):])
			}
		}
		disks = append(disks, d)
	}
	l.uuid, l.snapshots = fmt.Sprintf("%036x", l.random.Uint64()), nil
	l.put(disks)
}

func (l *life) server(t *cbt.Tracker) *vdisk.Server {
	return &vdisk.Server{
		Disks: l.io, Names: []string{"root", "data"}, Changes: t,
		Online: func() bool { return true }, Note: func(string) {}, Event: func(api.Event) {}, Look: func() {},
	}
}

func (l *life) lead(s *vdisk.Server, settled bool) {
	l.primary, l.secondary, l.gated = s, nil, nil
	l.alive, l.kill = context.WithCancel(l.Context())
	s.Live(l.alive, settled)
}

func (l *life) boot() {
	l.lead(l.server(cbt.New(cbt.Mark{Series: l.random.Uint64() | 1}, 0)), false)
	l.reseed()
}

func (l *life) reseed() {
	l.release(0)
	l.primary.Began()
	l.primary.Drain(l.Context())
	l.secondary = l.server(cbt.New(l.primary.BeganAt(), 0))
}

// leave ends the primary, and the streams that it sends.
func (l *life) leave(drain bool) {
	if drain {
		l.release(0)
		l.primary.Drain(l.Context())
	}
	l.kill()
	l.primary.Wait()
	l.disturb()
}

func (l *life) disturb() {
	for _, r := range l.running {
		r.disturbed = true
	}
}

func (l *life) stop() {
	if l.primary != nil {
		l.leave(true)
	}
	l.primary, l.secondary = nil, nil
}

// apply is what the guest of the secondary does.
func (l *life) apply(x board.Effect) {
	if l.secondary != nil {
		l.secondary.Made(x)
	}
	r, d := x.Request, l.disks[x.Disk]
	copy(d.data[r.Sector*512:], r.Data)
	for n := range uint64(r.Len / 512) {
		d.discarded[r.Sector+n] = r.Op == blk.OpDiscard
	}
}

func (l *life) release(keep int) {
	for ; len(l.gated) > keep; l.gated = l.gated[1:] {
		l.apply(l.gated[0])
		l.primary.Left()
	}
	if l.secondary != nil && l.random.IntN(2) == 0 {
		l.secondary.Trim(l.primary.Written())
	}
}

func (l *life) scribble() {
	if l.primary == nil {
		return
	}
	x := board.Effect{Kind: board.DiskRequest, Disk: l.random.IntN(len(l.disks))}
	sectors := len(l.disks[x.Disk].data) / 512
	n := min(sectors, 1+l.random.IntN([]int{16, 16, 300, 2000}[l.random.IntN(4)]))
	r := blk.Request{Op: blk.OpWrite, Sector: uint64(l.random.IntN(sectors - n + 1)), Len: n * 512, Told: true}
	switch k := l.random.IntN(12); {
	case k == 0:
		r.Op = blk.OpDiscard
	case k == 1:
		r.Data = make([]byte, r.Len)
	case k == 2:
		r = blk.Request{Op: blk.OpFlush, Told: true}
	case k == 3 && len(l.snapshots) > 0 && len(l.snapshots[0]) > x.Disk && len(l.snapshots[0][x.Disk].data) >= (int(r.Sector)+n)*512:
		r.Data = l.snapshots[0][x.Disk].data[r.Sector*512:][:r.Len] // old content comes back
	default:
		r.Data = lifeNoise[l.random.IntN(1<<20):][:r.Len]
	}
	x.Request = r
	l.write(x)
}

func (l *life) write(x board.Effect) {
	l.primary.Made(x)
	l.gated = append(l.gated, x)
	l.release(l.random.IntN(4))
}

// overwrite replaces all of one half of each disk, which leaves older backups with nothing there.
func (l *life) overwrite() {
	half := l.random.IntN(2)
	for disk := 0; disk < len(l.disks) && l.primary != nil; disk++ {
		size := len(l.disks[disk].data)
		for at := half * (size / 2 &^ 511); at < size/(2-half); at += 1 << 20 {
			n := min(1<<20, size-at)
			r := blk.Request{Op: blk.OpWrite, Sector: uint64(at / 512), Len: n, Told: true, Data: lifeNoise[l.random.IntN(1<<20):][:n]}
			l.write(board.Effect{Kind: board.DiskRequest, Disk: disk, Request: r})
		}
	}
}

// view opens the VM as the daemon does. It runs in the test's goroutine, between two of its steps.
func (l *life) view(ctx context.Context, mark string) func() (stream.Source, error) {
	l.now = l.now.Add(time.Nanosecond)
	now, h := l.date(), stream.Header{VM: l.name, UUID: l.uuid, Consistency: stream.Crash, Definition: []byte("{}")}
	cfg, known := cbw.Config{Rate: int64(l.random.IntN(3)) * 100 << 20}, []content{}
	var raws [][]byte
	l.made[now.UnixNano()] = made{len(l.made), l.now}
	for i, d := range l.disks {
		h.Disks = append(h.Disks, stream.Disk{Name: []string{"root", "data"}[i], Size: uint64(len(d.data))})
		cfg.Disks, known, raws = append(cfg.Disks, l.io[i]), append(known, d.clone()), append(raws, l.raw(i))
	}
	record := func() {
		l.pool.mu.Lock()
		defer l.pool.mu.Unlock()
		for i := range raws {
			raws[i] = bytes.Clone(raws[i])
			if !known[i].allows(raws[i]) {
				l.Errorf("at a backup's moment, the volume hasn't what the guest wrote to disk %d", i)
			}
		}
		l.mu.Lock()
		defer l.mu.Unlock()
		l.moments[now.UnixNano()] = raws
	}
	cfg.Header = h
	if l.primary == nil {
		l.alive, l.kill = context.WithCancel(l.Context())
	}
	alive, captured := l.alive, make(chan error, 1)
	cfg.Confirm = func(context.Context) error { return alive.Err() }
	view := must(cbw.New(alive, cfg))
	if s := l.primary; s == nil {
		view.IncludeAll()
		record()
		captured <- nil
	} else {
		go func() { captured <- s.Capture(alive, view, cbt.Parse(mark), record) }()
		synctest.Wait()
	}
	return func() (stream.Source, error) {
		if err := <-captured; err != nil {
			return nil, err
		}
		view.Header().Time = now
		r, w := io.Pipe()
		go func() { defer view.Close(); w.CloseWithError(stream.Send(ctx, w, view)) }()
		from, err := stream.Receive(ctx, r)
		if err != nil {
			return nil, errors.Join(err, r.Close())
		}
		return spool.New(ctx, from, 0, &spoolRoom{}, func(_ context.Context, on bool) { view.Pause(on) }), nil
	}
}
