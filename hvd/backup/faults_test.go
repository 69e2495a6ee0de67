package backup

import (
	"context"
	"errors"
	"math/rand/v2"
	"os"
	"path"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/duet-ft/duet/hvd/backup/stream"
	"github.com/duet-ft/duet/hvd/internal/backuptest"
)

var errDead = errors.New("dead")

// dying returns a user of a destination who dies with the n-th change, which takes effect.
func dying(m *memory, n int32) (_ *memory, dead func() bool) {
	var changes atomic.Int32
	dead = func() bool { return changes.Load() >= n }
	return &memory{
		disk: m.disk, maxFile: m.maxFile,
		before: func(string, string) error {
			if dead() {
				return errDead
			}
			return nil
		},
		after: func(op, _ string) error {
			if op != "list" && op != "read" && changes.Add(1) >= n {
				return errDead
			}
			return nil
		},
	}, dead
}

// TestDeathInBackup dies at each step of a backup that also removes an unfinished one.
func TestDeathInBackup(t *testing.T) {
	lowerMaxEarly(t, 2)
	start := newMemory()
	start.maxFile = 4 * cluster
	h := newHistory(t, start, backuptest.New(1, 4*cluster), false)
	h.vm.Write(0, 0, 1)
	first := h.backUp()
	early, _ := dying(start, 7)
	if _, err := h.try(early); !errors.Is(err, errDead) {
		t.Fatal(err)
	}
	h.vm.Early = 1
	h.vm.Write(0, 2, 2)
	for n := int32(1); ; n++ {
		h.dest = start.clone()
		dest, dead := dying(h.dest.(*memory), n)
		m, err := h.try(dest)
		if ids := h.restoreAll(); ids[0] != first.ID || err == nil && !slices.Contains(ids, m.ID) {
			t.Fatalf("step %d: %v, and %v are listed", n, err, ids)
		}
		if next := h.backUp(); next.Parent() == "" || h.restore(next) != nil {
			t.Fatalf("step %d: the next backup is %+v", n, next)
		}
		must(Prune(t.Context(), h.dest, "db", "", Retention{}))
		if h.noLeftovers(); !dead() {
			if err != nil || n < 20 {
				t.Fatalf("step %d: %v", n, err)
			}
			return
		}
	}
}

func TestDeathInPrune(t *testing.T) {
	h, start, _ := threeBackups(t, false)
	h.Full = true
	kept := []string{h.backUp().ID}
	h.Full = false
	kept = append(kept, h.backUp().ID)
	for n := int32(1); ; n++ {
		h.dest = start.clone()
		dest, dead := dying(h.dest.(*memory), n)
		removed, err := Prune(t.Context(), dest, "db", "", Retention{Last: 1})
		if r, err := Verify(t.Context(), h.dest, "", "", nil); err != nil || r.Backups != len(h.list()) {
			t.Fatalf("step %d: %+v, %v", n, r, err)
		}
		must(Prune(t.Context(), h.dest, "db", "", Retention{Last: 1}))
		if ids := h.restoreAll(); !slices.Equal(ids, kept) {
			t.Fatalf("step %d: %v are left of %v", n, ids, kept)
		}
		if h.noLeftovers(); !dead() {
			if err != nil || len(removed) != 3 {
				t.Fatalf("step %d: %v, %v", n, removed, err)
			}
			return
		}
	}
}

// TestFull fails each write in turn, and all after it. Removing still works.
func TestFull(t *testing.T) {
	h, dest, _ := threeBackups(t, true)
	h.vm.Write(0, 1, 1)
	for n := int32(1); ; n++ {
		var writes atomic.Int32
		_, err := h.try(&memory{disk: dest.disk, before: func(op, name string) error {
			if slices.Contains([]string{"put", "create", "write", "commit"}, op) && writes.Add(1) >= n {
				return classify(&os.PathError{Op: op, Path: name, Err: syscall.ENOSPC})
			}
			return nil
		}})
		if h.noLeftovers(); err == nil && len(h.restoreAll()) == 4 && n > 10 {
			return
		}
		if !errors.Is(err, ErrFull) || len(h.list()) != 3 {
			t.Fatalf("write %d: %v", n, err)
		}
	}
}

func TestCancel(t *testing.T) {
	h, dest, _ := threeBackups(t, false)
	ctx, cancel := context.WithCancelCause(t.Context())
	dest.before = func(op, _ string) error {
		if op == "write" {
			cancel(errDead)
		}
		return nil
	}
	if _, err := Write(ctx, dest, "db", h.vm.Open, Options{}); !errors.Is(err, errDead) || len(h.list()) != 3 {
		t.Error(err)
	}
	h.noLeftovers()
}

// TestTwoAtOnce has two writers back up and prune, each stalling at random steps.
func TestTwoAtOnce(t *testing.T) {
	var failures, successes atomic.Int32
	for seed := range uint64(100) {
		synctest.Test(t, func(t *testing.T) {
			shared := newMemory()
			h := newHistory(t, shared, backuptest.New(seed, cluster), false)
			h.backUp()
			var mu sync.Mutex // of h and random
			random := rand.New(rand.NewPCG(seed, 2))
			delay := func(string, string) error {
				mu.Lock()
				d := time.Duration(1 + random.IntN(10))
				if random.IntN(25) == 0 {
					d *= 150
				}
				mu.Unlock()
				time.Sleep(d)
				return nil
			}
			open := func(ctx context.Context, mark string) (stream.Source, error) {
				mu.Lock()
				defer mu.Unlock()
				defer func() { h.moments[h.vm.Time.Unix()] = h.vm.Last }()
				return h.vm.Open(ctx, mark)
			}
			var both sync.WaitGroup
			var newest [2]uint32
			for i := range uint64(2) {
				both.Go(func() {
					dest := &memory{disk: shared.disk, before: delay}
					time.Sleep(time.Duration(i * seed * 10))
					if m, err := Write(t.Context(), dest, "db", open, Options{Full: seed>>i&1 == 0}); err != nil {
						failures.Add(1)
					} else {
						successes.Add(1)
						newest[i] = m.Sequence
					}
					_, _ = Prune(t.Context(), dest, "db", "", Retention{Last: 1})
				})
			}
			both.Wait()
			h.restoreAll()
			_, err := Verify(t.Context(), shared, "", "", nil)
			if list := h.list(); err != nil || list[len(list)-1].Sequence < max(newest[0], newest[1]) {
				t.Fatalf("seed %d: %v, with %v written", seed, err, newest)
			}
		})
	}
	if failures.Load() < 5 || successes.Load() < 80 {
		t.Errorf("%d failures and %d successes", failures.Load(), successes.Load())
	}
}

// TestOvertakenByAnEarlierBackup: a full backup is finished after a later one has chosen its parent,
// and its prune has listed the backups before that one has a manifest.
func TestOvertakenByAnEarlierBackup(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		shared := newMemory()
		h := newHistory(t, shared, backuptest.New(1, cluster), false)
		h.backUp()
		stalling := func(op, name string, d time.Duration) *memory {
			return &memory{disk: shared.disk, before: func(o, n string) error {
				if o == op && path.Base(n) == name {
					time.Sleep(d)
				}
				return nil
			}}
		}
		var full sync.WaitGroup
		full.Go(func() {
			_, _ = Write(t.Context(), stalling("put", finishedName+TempSuffix, time.Second), "db", h.vm.Open, Options{Full: true})
			_, _ = Prune(t.Context(), stalling("remove", manifestName, time.Minute), "db", "", Retention{Last: 1})
		})
		synctest.Wait()
		_, err := Write(t.Context(), stalling("put", manifestName+TempSuffix, 2*time.Second), "db", h.vm.Open, Options{})
		full.Wait()
		if _, damage := Verify(t.Context(), shared, "", "", nil); !errors.Is(err, errOvertaken) || damage != nil {
			t.Errorf("the later backup ends with %v, and the verification with %v", err, damage)
		}
	})
}

// TestOvertaken starts a full backup and a prune at each step of another backup. They run to
// their end, or stall before they remove the first file, until that one has returned.
func TestOvertaken(t *testing.T) {
	start := newMemory()
	h := newHistory(t, start, backuptest.New(1, cluster), false)
	h.backUp()
	other := newHistory(t, nil, backuptest.New(1, cluster), false)
	other.vm.Time, other.moments, other.Full = h.vm.Time.AddDate(-1, 0, 0), h.moments, true
	for _, c := range []struct{ stall, full bool }{{false, false}, {true, false}, {true, true}} {
		h.Full = c.full
		for n, last := int32(1), false; !last && !t.Failed(); n++ {
			synctest.Test(t, func(t *testing.T) {
				shared, resume := start.clone(), make(chan struct{})
				h.t = t
				h.dest, other.dest = shared, &memory{disk: shared.disk, before: func(op, name string) error {
					if c.stall && op == "remove" && path.Base(name) != progressName {
						<-resume
					}
					return nil
				}}
				var steps atomic.Int32
				m, err := h.try(&memory{disk: shared.disk, before: func(string, string) error {
					if steps.Add(1) == n {
						go func() {
							_, _ = other.try(other.dest)
							_, _ = Prune(t.Context(), other.dest, "db", "", Retention{Last: 1})
						}()
						time.Sleep(time.Second) // until it has ended or stalls
					}
					return nil
				}})
				close(resume)
				synctest.Wait()
				// A backup that has succeeded may have been pruned, for a newer one.
				ids := h.restoreAll()
				if len(ids) == 0 || err == nil && !slices.Contains(ids, m.ID) && h.list()[0].Sequence <= m.Sequence {
					t.Errorf("step %d: %v, and %v are listed", n, err, ids)
				}
				last = steps.Load() < n
				h.noLeftovers()
			})
		}
	}
}
