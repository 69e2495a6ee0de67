package volume

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/duet-ft/duet/hvd/iscsi"
)

// pool is a thin volume that compresses and deduplicates. It counts the blocks behind the metadata.
type pool struct {
	*MemorySession
	unmaps bool
	most   int               // MiB
	stored map[uint64]string // the start of each block that takes space
	writes int
}

func newPool(t *testing.T, unmaps bool, mib int) (*pool, *Volume) {
	p := &pool{MemorySession: newMemory(t, 4096).Session("a"), unmaps: unmaps, most: mib, stored: map[uint64]string{}}
	return p, extended(t, p)
}

func (p *pool) mib() int {
	distinct := map[string]bool{}
	for _, start := range p.stored {
		distinct[start] = true
	}
	return len(distinct) >> 8
}

func (p *pool) Write(ctx context.Context, lba uint64, data []byte) error {
	if lba < 17<<8 || lba >= 255<<8 {
		return p.MemorySession.Write(ctx, lba, data)
	}
	for p.writes++; len(data) > 0; lba, data = lba+1, data[4096:] {
		delete(p.stored, lba)
		if isZero(data[:4096]) {
			continue
		}
		if len(p.stored) >= p.most<<8 {
			return iscsi.ErrFull
		}
		p.stored[lba] = string(data[:16])
	}
	return nil
}

func (p *pool) Thin() bool { return p.unmaps }

func (p *pool) Zero(ctx context.Context, lba, n uint64) error { return p.Unmap(ctx, lba, n) }

func (p *pool) Unmap(_ context.Context, lba, n uint64) error {
	for i := range n {
		delete(p.stored, lba+i)
	}
	return nil
}

// planSpool takes a plan through its steps, as a host does.
func planSpool(t *testing.T, v *Volume, mib uint64) error {
	d, err := v.ReservePlan(t.Context(), NewDraft("a", planJob, ""), mib<<20)
	if err != nil {
		return err
	}
	return errors.Join(v.FillPlan(t.Context(), v.b, d, mib<<20, func(_, _ int64) {}), dropDraft(t.Context(), v, d))
}

func wantSpool(t *testing.T, v *Volume, planned, given uint64) {
	t.Helper()
	s, err := v.Spool(t.Context())
	if err != nil || s.Planned != planned<<20 || s.Given != given<<20 {
		t.Fatalf("the spool is %+v, %v; want %d of %d MiB", s, err, given, planned)
	}
}

// spoolAll lets backups grow in turn until the spool has no more room.
func spoolAll(t *testing.T, v *Volume, vms ...string) (drafts []Draft) {
	t.Helper()
	for _, vm := range vms {
		drafts = append(drafts, NewDraft("host of "+vm, backupJob, vm))
	}
	for i := 0; ; i = (i + 1) % len(vms) {
		d, err := v.ReserveSpool(t.Context(), drafts[i], 1<<20, 1<<30)
		if errors.Is(err, ErrNoSpool) {
			return drafts
		}
		must(t, err)
		drafts[i] = d
	}
}

func TestPoolGivesThePlannedSpoolOnce(t *testing.T) {
	p, v := newPool(t, true, 100)
	room := free(t, v)
	for _, mib := range []uint64{16, 40, 24} {
		must(t, planSpool(t, v, mib))
		wantSpool(t, v, mib, mib)
		if p.mib() != int(mib) || free(t, v) != room {
			t.Fatalf("for %d MiB the pool has given %d, and %d bytes are free", mib, p.mib(), free(t, v))
		}
	}
	drafts := spoolAll(t, v, "db", "web")
	if db, web := v.Bytes(drafts[0])>>20, v.Bytes(drafts[1])>>20; db+web != 24 || web < 8 {
		t.Errorf("two backups have %d and %d MiB", db, web)
	}
	for _, d := range drafts {
		for _, e := range d.Extents[scratchName] {
			if p.stored[e.FirstLBA] == "" || p.stored[e.end()-1] == "" {
				t.Errorf("the pool hasn't given %v", e)
			}
		}
		must(t, dropDraft(t.Context(), v, d)) // The partner of a dead host does the same.
	}
	writes := p.writes
	must(t, planSpool(t, v, 24))
	if p.mib() != 24 || p.writes != writes {
		t.Errorf("after the backups the pool has given %d MiB, and the same plan takes %d writes", p.mib(), p.writes-writes)
	}
	if must(t, planSpool(t, v, 0)); p.mib() != 0 {
		t.Errorf("without a spool the pool has given %d MiB", p.mib())
	}
}

func TestPlanLeavesNoPoolFull(t *testing.T) {
	for _, c := range []struct {
		unmaps bool
		mib    uint64
	}{{true, 60}, {true, 40}, {false, 60}} {
		p, v := newPool(t, c.unmaps, 40)
		must(t, planSpool(t, v, 8))
		if err := planSpool(t, v, c.mib); !Refused(err) || p.mib() != 8 {
			t.Errorf("%+v: %v, and the pool has given %d MiB", c, err, p.mib())
		}
		wantSpool(t, v, 8, 8)
	}
}

func TestPlanIsRefused(t *testing.T) {
	_, v := newPool(t, true, 256)
	for _, mib := range []uint64{239, 1<<44 - 1} {
		if err := planSpool(t, v, mib); !errors.Is(err, ErrFull) || !strings.Contains(err.Error(), "238 MiB at most") {
			t.Errorf("%d MiB: %v", mib, err)
		}
	}
	_, err := v.ReservePlan(t.Context(), NewDraft("b", planJob, ""), 1<<20)
	if must(t, err); !errors.Is(planSpool(t, v, 1), errPlanning) {
		t.Error("two hosts plan at once")
	}
}

func TestRefusedSpoolWaitsForTheOwner(t *testing.T) {
	_, v := newPool(t, true, 100)
	must(t, planSpool(t, v, 16))
	d, err := v.ReserveSpool(t.Context(), NewDraft("a", backupJob, "db"), 4<<20, 4<<20)
	must(t, errors.Join(err, v.RefuseSpool(t.Context(), d, time.Now()), dropDraft(t.Context(), v, d)))
	if wantSpool(t, v, 16, 12); v.Bytes(spoolAll(t, v, "web")[0]) != 0 {
		t.Error("a backup spools after a refused write")
	}
	if must(t, planSpool(t, v, 16)); v.Bytes(spoolAll(t, v, "web")[0]) != 16<<20 {
		t.Error("no backup spools after the new plan")
	}
}

func TestDisksGoBeforeTheSpool(t *testing.T) {
	arbiter := func(Definition) ([]byte, error) { return make([]byte, 4096), nil }
	for name, take := range map[string]func(v *Volume, db Definition, mib uint64) error{
		"growth": func(v *Volume, db Definition, mib uint64) error {
			g := Growth{db, "root", (200 + mib) << 20}
			if err := v.CanReserve(t.Context(), NewDraft("a", "grow", "db"), g); err != nil {
				return err
			}
			return build(t.Context(), v, g, nil)
		},
		"disk": func(v *Volume, db Definition, mib uint64) error {
			return v.AddDisk(t.Context(), db, DiskDef{Name: scratchName, SizeBytes: mib << 20})
		},
		"VM": func(v *Volume, _ Definition, mib uint64) error {
			_, err := v.Create(t.Context(), vm("new", mib), arbiter)
			return err
		},
	} {
		t.Run(name, func(t *testing.T) {
			_, v := newPool(t, true, 100)
			must(t, planSpool(t, v, 32))
			db, err := v.Create(t.Context(), vm("db", 200), arbiter)
			must(t, err)
			wantSpool(t, v, 32, 32)
			spoolAll(t, v, "db", "web")
			v.OnCrowded(func(context.Context, Draft) {})
			if err := take(v, db, 16); !errors.Is(err, ErrFull) || !strings.Contains(err.Error(), "a backup job holds") {
				t.Errorf("while the backup's host doesn't answer: %v", err)
			}
			ended := 0
			v.OnCrowded(func(ctx context.Context, d Draft) { ended++; must(t, dropDraft(ctx, v, d)) })
			if err := take(v, db, 39); !errors.Is(err, ErrFull) || ended != 0 {
				t.Errorf("what can't fit anyway has ended %d backups: %v", ended, err)
			}
			if must(t, take(v, db, 16)); ended != 1 {
				t.Errorf("%d backups were ended", ended)
			}
			wantSpool(t, v, 32, 22)
		})
	}
}

// The definitions are all that release 0.3.0 reads, and it refuses what it doesn't know in them.
func TestSpoolLeavesTheDefinitionsAlone(t *testing.T) {
	_, v := newPool(t, true, 100)
	before, _, err := v.load(t.Context())
	must(t, errors.Join(err, planSpool(t, v, 8)))
	after, _, err := v.load(t.Context())
	if before.generation = after.generation; err != nil || !sameDefinitions(before, after) {
		t.Errorf("%+v, %v", after, err)
	}
}

func TestMovedSpoolIsNotGiven(t *testing.T) {
	from, to := newMemory(t, 4096).Session("a"), NewMemory(256<<8, 4096).Session("a")
	must(t, planSpool(t, extended(t, from), 4))
	must(t, moveAll(t, from, to))
	wantSpool(t, open(t, to), 4, 0)
}
