package backup

import (
	"context"
	"errors"
	"io/fs"
	"math/rand/v2"
	"path"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/duet-ft/duet/hvd/backup/stream"
	"github.com/duet-ft/duet/hvd/internal/backuptest"
	"github.com/duet-ft/duet/image/tier"
)

// breaking is a stream that calls end when so many bytes of data have come.
type breaking struct {
	stream.Source
	left int
	end  func() error
}

func (b *breaking) Next(ctx context.Context) (stream.Run, error) {
	if b.left <= 0 {
		if err := b.end(); err != nil {
			return stream.Run{}, err
		}
	}
	r, err := b.Source.Next(ctx)
	b.left -= len(r.Data)
	return r, err
}

// interrupt makes a backup whose stream calls end after so many clusters.
func (h *history) interrupt(ctx context.Context, dest Destination, clusters int, end func() error) error {
	m, err := Write(ctx, dest, "db", func(ctx context.Context, mark string) (stream.Source, error) {
		return &breaking{must(h.vm.Open(ctx, mark)), clusters * cluster, end}, nil
	}, h.Options)
	if err == nil {
		h.moments[m.Time.Unix()] = h.vm.Last
	}
	return err
}

func moved() error { return stream.ErrInterrupted }

func sent(m *Manifest) int64 { return (m.API().StoredBytes - m.ResumedBytes()) / cluster }

func TestResume(t *testing.T) {
	tier.In(t, "slow")
	const clusters = 400
	for _, encrypted := range []bool{false, true} {
		for _, how := range []string{"the VM moves", "the host dies", "the host restarts"} {
			lowerLayers(t, 48*cluster)
			dest := newMemory()
			h := newHistory(t, dest, backuptest.New(1, clusters*cluster), encrypted)
			for _, kind := range []string{"full", "incremental"} {
				h.vm.Write(0, 0, clusters)
				var dead atomic.Bool
				ctx, cancel := context.WithCancelCause(t.Context())
				err := h.interrupt(ctx, &memory{disk: dest.disk, before: func(string, string) error {
					return map[bool]error{true: errDead}[dead.Load()]
				}}, clusters*3/4, func() error {
					if dead.Store(how == "the host dies"); how == "the host restarts" {
						cancel(stream.ErrInterrupted)
						return nil
					}
					return moved()
				})
				cancel(nil)
				h.vm.Write(0, 7, 2)
				h.vm.Discard(0, 20, 3)
				// The last quarter, with its layers' tables. A death also costs what was under way.
				most := map[bool]int64{false: 130, true: 130 + 48 + packAtOnce}[dead.Load()]
				if m := h.backUp(); err == nil || sent(m) > most || (m.Parent() == "") != (kind == "full") {
					t.Errorf("%s during a %s backup (%v): the next sends %d of %d clusters, on %v", how, kind, err, sent(m), clusters, m.Chain)
				}
			}
			if r, err := Verify(t.Context(), dest, "", "", nil); err != nil || r.Backups != 2 || len(h.restoreAll()) != 2 {
				t.Errorf("%s: %+v, %v", how, r, err)
			}
			h.noLeftovers()
			h.Full = true
			h.backUp()
			must(Prune(t.Context(), dest, "db", "", Retention{Last: 1}))
			if h.noLeftovers(); len(h.restoreAll()) != 1 {
				t.Errorf("%s: old backups are left", how)
			}
		}
	}
}

// TestInterruptedHistories mixes interruptions with all that changes what a backup builds on.
func TestInterruptedHistories(t *testing.T) {
	tier.In(t, "slow")
	lowerLayers(t, 18*cluster)
	resumed := 0
	for seed := range uint64(6) {
		random, dest := rand.New(rand.NewPCG(seed, 3)), newMemory()
		h := newHistory(t, dest, backuptest.New(seed, 60*cluster, 40*cluster), seed%2 == 1)
		for range 10 {
			h.vm.Scribble(random.IntN(80))
			h.vm.Early, h.vm.Forgot, h.Full = random.Float64()/2, random.IntN(3) == 0, random.IntN(8) == 0
			if h.vm.Time = h.vm.Time.AddDate(0, 0, random.IntN(20)); random.IntN(9) == 0 {
				h.vm.Disks[1].Size += cluster
			}
			_ = h.interrupt(t.Context(), dest, 20+random.IntN(60), moved)
			must(Prune(t.Context(), dest, "db", "", Retention{Last: 2}))
			if list := h.list(); len(list) > 0 && list[len(list)-1].ResumedBytes() > 0 {
				resumed++
			}
			h.restoreAll()
		}
		h.backUp()
		h.restoreAll()
		h.noLeftovers()
	}
	if resumed < 5 {
		t.Errorf("only %d backups have used an earlier attempt", resumed)
	}
}

func TestDamagedAttemptIsNotUsed(t *testing.T) {
	dest := newMemory()
	h := newHistory(t, dest, backuptest.New(1, 64*cluster), false)
	h.vm.Write(0, 0, 64)
	_ = h.interrupt(t.Context(), dest, 32, moved)
	for name := range dest.files {
		if strings.HasSuffix(name, indexSuffix) {
			dest.flip(name, 8*10)
		}
	}
	if _, err := h.try(dest); !errors.Is(err, ErrDamaged) {
		t.Fatal(err)
	}
	if m := h.backUp(); m.ResumedBytes() > 0 || h.restore(m) != nil {
		t.Errorf("the next backup is %+v", m)
	}
	h.noLeftovers()
}

// TestInterruptionEndsSoon has the destination hang while the VM moves.
func TestInterruptionEndsSoon(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dest := newMemory()
		h := newHistory(t, dest, backuptest.New(1, 200*cluster), false)
		h.vm.Write(0, 0, 200)
		dest.hangs = "write"
		ctx, cancel := context.WithCancelCause(t.Context())
		time.AfterFunc(time.Hour, func() { cancel(stream.ErrInterrupted) })
		begun := time.Now()
		if _, err := Write(ctx, dest, "db", h.vm.Open, Options{}); !errors.Is(err, stream.ErrInterrupted) || time.Since(begun) > time.Hour+cleanupLimit {
			t.Errorf("%v after %v", err, time.Since(begun))
		}
	})
}

// TestLoginThatOnlyAdds has another login prune.
func TestLoginThatOnlyAdds(t *testing.T) {
	dest := newMemory()
	adding := &memory{disk: dest.disk, before: func(op, name string) error {
		dest.mu.Lock()
		defer dest.mu.Unlock()
		if _, exists := dest.files[name]; op == "remove" || op == "rmdir" || exists && (op == "create" || op == "rename") {
			return fs.ErrPermission
		}
		return nil
	}}
	h := newHistory(t, adding, backuptest.New(1, 64*cluster), true)
	h.Origin = "pair"
	for i := range 4 {
		h.vm.Write(0, 0, 64)
		h.Full = i == 2
		_ = h.interrupt(t.Context(), adding, 32, moved)
		if m := h.backUp(); (m.Parent() == "") != (i%2 == 0) || m.ResumedBytes() == 0 {
			t.Fatalf("backup %d builds on %v, and uses %d bytes", i, m.Chain, m.ResumedBytes())
		}
	}
	if _, err := Verify(t.Context(), adding, "", "", nil); err != nil || h.list()[3].Checked.IsZero() {
		t.Error("it isn't verified: ", err)
	}
	h.dest = dest
	// The last one has overwritten all of its parent.
	if removed := must(Prune(t.Context(), dest, "db", "pair", Retention{Last: 1})); len(removed) != 3 || len(h.restoreAll()) != 1 {
		t.Errorf("%v are pruned", removed)
	}
	h.noLeftovers()
	for name := range dest.files {
		if path.Base(name) == progressName {
			t.Errorf("%s is left", name)
		}
	}
}

// TestResumedLayersStay has all kinds of trouble with a backup whose data is in an attempt's folder.
func TestResumedLayersStay(t *testing.T) {
	for name, trouble := range map[string]func(dest *memory, m *Manifest, attempt string){
		"junk in the attempt":   func(dest *memory, _ *Manifest, attempt string) { dest.files[attempt+manifestName] = []byte("junk") },
		"a bit of the manifest": func(dest *memory, m *Manifest, _ string) { dest.flip(m.dir()+"/"+manifestName, 99) },
		"no manifest":           func(dest *memory, m *Manifest, _ string) { delete(dest.files, m.dir()+"/"+manifestName) },
		"unreadable": func(dest *memory, m *Manifest, _ string) {
			dest.before = func(_, name string) error { return map[bool]error{true: ErrUnreadable}[name == m.dir()] }
		},
	} {
		dest := newMemory()
		h := newHistory(t, dest, backuptest.New(1, 40*cluster), false)
		h.vm.Write(0, 0, 40)
		_ = h.interrupt(t.Context(), dest, 20, moved)
		resumed, child := h.backUp(), h.backUp()
		manifest := dest.files[resumed.dir()+"/"+manifestName]
		trouble(dest, resumed, "db/"+resumed.Files[0].From+"/")
		h.backUp()
		must(Prune(t.Context(), dest, "db", "", Retention{Last: 2}))
		if dest.files[resumed.dir()+"/"+manifestName], dest.before = manifest, nil; h.restore(child) != nil {
			t.Errorf("%s, then a repair: %v", name, h.restore(child))
		}
	}
}

func TestFullDestinationDropsAllAttempts(t *testing.T) {
	dest := newMemory()
	h := newHistory(t, dest, backuptest.New(1, 40*cluster), false)
	h.vm.Write(0, 0, 40)
	_ = h.interrupt(t.Context(), dest, 20, moved)
	dest.before = func(op, _ string) error { return map[bool]error{true: ErrFull}[op == "write"] }
	if _, err := h.try(dest); !errors.Is(err, ErrFull) {
		t.Error(err)
	}
	h.noLeftovers()
}
