package disks

import (
	"bytes"
	"compress/flate"
	"errors"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/daemon/define"
	"github.com/duet-ft/duet/hvd/daemon/internal/daemontest"
	"github.com/duet-ft/duet/hvd/daemon/internal/daemontest/storagetest"
	"github.com/duet-ft/duet/hvd/daemon/internal/vms/jobs"
	"github.com/duet-ft/duet/hvd/internal/spool"
	"github.com/duet-ft/duet/hvd/iscsi"
	"github.com/duet-ft/duet/hvd/volume"
)

// spoolers runs a test with the jobs of two hosts, in virtual time.
func spoolers(t *testing.T, mirror bool, test func(t *testing.T, stores *storagetest.Pair, a, b *Jobs)) {
	synctest.Test(t, func(t *testing.T) {
		p := daemontest.NewPair(t)
		stores := storagetest.New(t, p)
		host := func(h *storagetest.Host) *Jobs {
			s := New(Config{
				Volume: h.Session, Report: h.Report, Keeper: define.Keeper(h.Name), StaleAfter: define.StaleAfter,
				Jobs: jobs.New(h.Name, h.Gate, func(api.Job) {}), OnMirror: func() bool { return mirror },
			})
			var tender Tender
			h.Defined = func(v *volume.Volume, c volume.Contents) { tender.Tend(t.Context(), s, v, c) }
			t.Cleanup(func() { s.Cancel(true) })
			return s
		}
		a, b := host(stores.A), host(stores.B)
		p.Start()
		polls(1)
		test(t, stores, a, b)
	})
}

func polls(n time.Duration) {
	time.Sleep(n * daemontest.Poll)
	synctest.Wait()
}

func plan(t *testing.T, s *Jobs, mib uint64) {
	t.Helper()
	if _, err := s.PlanSpool(t.Context(), api.SpoolPlan{Bytes: mib << 20, PoolHasRoom: true}); err != nil {
		t.Fatal(err)
	}
	polls(1)
}

// room returns a backup's room, and the error of its first growth.
func room(t *testing.T, s *Jobs, vm string) (spool.Room, error) {
	r := s.Scratch(vm, 1<<30)
	t.Cleanup(r.Close)
	_, err := r.Grow(t.Context())
	return r, err
}

func TestOnlyTheMirrorSpoolsWithoutAPlan(t *testing.T) {
	for _, mirror := range []bool{false, true} {
		spoolers(t, mirror, func(t *testing.T, _ *storagetest.Pair, a, _ *Jobs) {
			_, err := room(t, a, "db")
			if (err == nil) != mirror || err != nil && !(errors.Is(err, spool.ErrNoRoom) && strings.Contains(err.Error(), "duet volume spool")) {
				t.Errorf("mirror %t: %v", mirror, err)
			}
			if _, err = a.PlanSpool(t.Context(), api.SpoolPlan{Bytes: 1 << 20}); hasReason(err, api.ReasonPoolUnchecked) == mirror {
				t.Errorf("mirror %t: a plan without a word about the pool: %v", mirror, err)
			}
		})
	}
}

func TestSpooledBlocksDoNotCompress(t *testing.T) {
	spoolers(t, true, func(t *testing.T, _ *storagetest.Pair, a, _ *Jobs) {
		r, err := room(t, a, "db")
		stored, back := make([]byte, 64<<10), make([]byte, spool.BlockSize)
		err = errors.Join(err, r.Write(t.Context(), 0, make([]byte, spool.BlockSize)), r.Read(t.Context(), 0, back),
			r.(*scratch).io.Load().Read(t.Context(), 0, stored))
		var packed bytes.Buffer
		w, _ := flate.NewWriter(&packed, flate.BestSpeed)
		_, _ = w.Write(stored)
		if err = errors.Join(err, w.Close()); err != nil || packed.Len() < len(stored) || len(bytes.Trim(back, "\x00")) > 0 {
			t.Errorf("%v; zeros compress to %d bytes, or don't come back", err, packed.Len())
		}
	})
}

// The pool refuses all writes for a while, so the volume can't record the refusal at once.
func TestNoSpoolingAfterARefusedWrite(t *testing.T) {
	spoolers(t, false, func(t *testing.T, stores *storagetest.Pair, a, b *Jobs) {
		plan(t, a, 12)
		db, errDB := room(t, a, "db")
		web, errWeb := room(t, b, "web")
		if err := errors.Join(errDB, errWeb); err != nil {
			t.Fatal(err)
		}
		var full atomic.Bool
		stores.A.SetFault(func(_ string, op volume.Op) error {
			if full.Load() && (op == volume.OpWrite || op == volume.OpCompareAndWrite) {
				return iscsi.ErrFull
			}
			return nil
		})
		full.Store(true)
		block := make([]byte, spool.BlockSize)
		if err := db.Write(t.Context(), 0, block); !errors.Is(err, iscsi.ErrFull) || !strings.Contains(err.Error(), "duet volume spool") {
			t.Errorf("the refused write: %v", err)
		}
		polls(2)
		if a.Spool().RefusedVM != "db" {
			t.Errorf("while the pool is full, host a has %+v", a.Spool())
		}
		full.Store(false)
		polls(20)
		if b.Spool().RefusedVM != "db" || web.Write(t.Context(), 0, block) == nil {
			t.Errorf("host b has %+v, or its backup still spools", b.Spool())
		}
		if _, err := room(t, a, "db"); !errors.Is(err, spool.ErrNoRoom) {
			t.Errorf("the next backup: %v", err)
		}
		plan(t, b, 12)
		if _, err := room(t, a, "db"); err != nil || a.Spool().RefusedVM != "" {
			t.Errorf("after the owner has acted: %v, %+v", err, a.Spool())
		}
	})
}

func TestRoomThatGaveWayIsNotWritten(t *testing.T) {
	spoolers(t, true, func(t *testing.T, stores *storagetest.Pair, a, _ *Jobs) {
		r, err := room(t, a, "db")
		if err != nil {
			t.Fatal(err)
		}
		a.MakeRoom(t.Context(), r.(*scratch).draft)
		stores.A.SetFault(func(_ string, op volume.Op) error {
			if op == volume.OpWrite {
				t.Error("the backup writes to space that a disk may have")
			}
			return nil
		})
		block := make([]byte, spool.BlockSize)
		_, err = r.Grow(t.Context())
		for _, err := range []error{err, r.Write(t.Context(), 0, block), r.Read(t.Context(), 0, block)} {
			if err != error(errCrowded) {
				t.Error(err)
			}
		}
		stores.A.SetFault(nil)
	})
}
