package vdisk

import (
	"bytes"
	"context"
	"io"
	"math/rand/v2"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/backup/stream"
	"github.com/duet-ft/duet/hvd/board"
	"github.com/duet-ft/duet/hvd/internal/cbt"
	"github.com/duet-ft/duet/hvd/internal/cbw"
	"github.com/duet-ft/duet/hvd/iscsi"
	"github.com/duet-ft/duet/hvd/virtio/blk"
	"github.com/duet-ft/duet/hvd/volume"
)

// capturedSize ends in a partial cluster.
const capturedSize = 2<<20 + 4096

// laggy is a thin volume whose commands take random times, and act at any moment of these.
type laggy struct {
	volume.Blocks
	mu     sync.Mutex
	random *rand.Rand
	data   []byte
}

func (v *laggy) do(f func()) error {
	v.mu.Lock()
	before, after := v.random.Int64N(3e6), v.random.Int64N(3e6)
	v.mu.Unlock()
	time.Sleep(time.Duration(before))
	v.mu.Lock()
	f()
	v.mu.Unlock()
	time.Sleep(time.Duration(after))
	return nil
}

func (v *laggy) Capacity() (uint64, int)    { return capturedSize / 512, 512 }
func (v *laggy) Geometry() iscsi.Geometry   { return iscsi.Geometry{} }
func (v *laggy) ThinZeroes() bool           { return true }
func (v *laggy) Sync(context.Context) error { return v.do(func() {}) }

func (v *laggy) Read(_ context.Context, lba uint64, p []byte) error {
	return v.do(func() { copy(p, v.data[lba*512:]) })
}

func (v *laggy) Write(_ context.Context, lba uint64, p []byte) error {
	return v.do(func() { copy(v.data[lba*512:], p) })
}

func (v *laggy) Unmap(_ context.Context, lba, n uint64) error {
	return v.do(func() { clear(v.data[lba*512:][:n*512]) })
}

// scribbler is a guest with both its replicas, and a gate that holds some of its requests.
type scribbler struct {
	*testing.T
	random             *rand.Rand
	volume             *laggy
	primary, secondary *Server
	gated              []blk.Request
	disk               []byte // with all writes that the gate has let go
}

func (g *scribbler) replica(at cbt.Mark) *Server {
	disk, err := volume.NewDiskIO(g.volume, volume.Extent{Blocks: capturedSize / 512})
	if err != nil {
		g.Fatal(err)
	}
	return &Server{
		Disks: []*volume.DiskIO{disk}, Names: []string{"root"}, Changes: cbt.New(at, capturedSize),
		Online: func() bool { return true }, Note: func(string) {}, Event: func(api.Event) {}, Look: func() {},
	}
}

func newScribbler(t *testing.T, seed uint64) *scribbler {
	g := &scribbler{T: t, random: rand.New(rand.NewPCG(seed, 1)), disk: bytes.Repeat([]byte{1}, capturedSize)}
	clear(g.disk[1<<19 : 1<<20])
	g.volume = &laggy{random: rand.New(rand.NewPCG(seed, 2)), data: bytes.Clone(g.disk)}
	g.primary = g.replica(cbt.Mark{Series: 1})
	g.primary.Live(t.Context(), false)
	g.reseed()
	return g
}

// reseed gives the guest a new secondary.
func (g *scribbler) reseed() {
	g.release(0)
	g.primary.Began()
	g.primary.Drain(g.Context())
	g.secondary = g.replica(g.primary.BeganAt())
}

func (g *scribbler) request(r blk.Request) {
	r.Told = true
	g.primary.Made(board.Effect{Kind: board.DiskRequest, Request: r})
	g.gated = append(g.gated, r)
}

// release lets all but the last few requests go, which the secondary has then.
func (g *scribbler) release(keep int) {
	for ; len(g.gated) > keep; g.gated = g.gated[1:] {
		r := g.gated[0]
		g.secondary.Made(board.Effect{Kind: board.DiskRequest, Request: r})
		g.primary.Left()
		copy(g.disk[r.Sector*512:], r.Data)
	}
}

func (g *scribbler) scribble() {
	data := bytes.Repeat([]byte{byte(g.random.IntN(8))}, 512*(1+g.random.IntN(150)))
	g.request(blk.Request{Op: blk.OpWrite, Sector: g.random.Uint64N(uint64(capturedSize-len(data))/512 + 1), Len: len(data), Data: data})
	if g.random.IntN(3) == 0 {
		g.request(blk.Request{Op: blk.OpFlush})
	}
	g.release(g.random.IntN(4))
}

// backUp applies a view to an earlier backup, and calls meanwhile again and again until it has.
func (g *scribbler) backUp(backup []byte, since string, meanwhile func()) stream.Header {
	view, err := cbw.New(g.Context(), cbw.Config{Disks: []cbw.Disk{g.primary.Disks[0]}, Rate: 50 << 20, Header: stream.Header{
		VM: "db", UUID: "0c5b0b9e-8f1d-4c44-a0b3-0c1d2e3f4a5b", Consistency: stream.Crash, Disks: []stream.Disk{{Name: "root", Size: capturedSize}},
	}})
	if err != nil {
		g.Fatal(err)
	}
	defer view.Close()
	want, done := bytes.Clone(g.disk), make(chan error, 1)
	go func() {
		err := g.primary.Capture(g.Context(), view, cbt.Parse(since), func() {})
		if err == nil {
			err = apply(g.Context(), backup, view)
		}
		done <- err
	}()
	synctest.Wait()
	for len(done) == 0 {
		meanwhile()
		time.Sleep(2 * time.Millisecond)
	}
	if err := <-done; err != io.EOF || !bytes.Equal(backup, want) {
		g.Fatalf("the backup since %q isn't the disk at its moment; it ends with %v", view.Header().Since, err)
	}
	return *view.Header()
}

// apply goes by the wire format, whose receiver checks the order of the runs and their sum.
func apply(ctx context.Context, backup []byte, view *cbw.View) error {
	r, w := io.Pipe()
	go func() { w.CloseWithError(stream.Send(ctx, w, view)) }()
	from, err := stream.Receive(ctx, r)
	for err == nil {
		var run stream.Run
		run, err = from.Next(ctx)
		clear(backup[run.Offset:][:run.Length])
		copy(backup[run.Offset:], run.Data)
	}
	return err
}

// failOver has the secondary go on with what the gate had let go, while the volume lacks some of it.
func (g *scribbler) failOver(kill context.CancelFunc) {
	kill()
	g.primary.Wait()
	g.primary, g.gated = g.secondary, nil
}

// Each backup of a chain is the disk at its moment, also across failovers and state transfers.
func TestBackupsUnderWrites(t *testing.T) {
	incremental, afterFailover, whole := 0, 0, 0
	for seed := range uint64(12) {
		synctest.Test(t, func(t *testing.T) {
			g, backup, mark := newScribbler(t, seed), make([]byte, capturedSize), ""
			life, kill := context.WithCancel(t.Context())
			g.primary.Live(life, false)
			for range 8 {
				failovers := []int{0, 0, 1, 2}[g.random.IntN(4)]
				for range failovers {
					g.scribble()
					g.release(0)
					g.failOver(kill)
					life, kill = context.WithCancel(t.Context())
					g.primary.Live(life, false)
					g.reseed()
				}
				for range g.random.IntN(6) {
					g.scribble()
				}
				h := g.backUp(backup, mark, g.scribble)
				if known := mark != "" && failovers < 2; known != (h.Since != "") {
					t.Fatalf("seed %d: after %d failovers, a backup since %q is one since %q", seed, failovers, mark, h.Since)
				}
				switch mark = h.Mark; {
				case h.Since == "":
					whole++
				case h.Bytes < capturedSize && failovers > 0:
					afterFailover++
				case h.Bytes < capturedSize:
					incremental++
				}
			}
			kill()
			g.primary.Wait()
		})
	}
	if min(incremental, afterFailover, whole) < 10 {
		t.Errorf("%d incremental backups, %d of them after a failover, and %d whole ones", incremental, afterFailover, whole)
	}
}

func TestDiscardSparesWhatABackupNeeds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g, backup := newScribbler(t, 1), make([]byte, capturedSize)
		discard := func() {
			g.request(blk.Request{Op: blk.OpDiscard, Len: capturedSize})
			g.release(0)
		}
		h := g.backUp(backup, "", discard)
		discard()
		clear(g.disk)
		if h = g.backUp(backup, h.Mark, func() {}); h.Since == "" {
			t.Error("the backup after a discard is a whole one")
		}
		g.secondary.Live(t.Context(), false) // it repeats the discards, which may zero more than before
		if g.secondary.Changes.Knows(cbt.Parse(h.Mark)) {
			t.Error("the mark holds although discards are repeated")
		}
		g.secondary.Drain(t.Context())
		g.primary.Drain(t.Context())
	})
}

// With a partner of the first release, writes bypass the cache, and no mark is certain.
func TestWritesPastTheCacheEndTracking(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g, backup := newScribbler(t, 1), make([]byte, capturedSize)
		mark := g.backUp(backup, "", func() {}).Mark
		g.primary.Made(board.Effect{Kind: board.DiskRequest, Request: blk.Request{Op: blk.OpWrite, Len: 512, Data: make([]byte, 512)}})
		if h := g.backUp(backup, mark, func() {}); h.Since != "" || h.Mark != "" {
			t.Errorf("a backup since %q with mark %q", h.Since, h.Mark)
		}
	})
}
