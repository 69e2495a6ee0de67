package volume

import (
	"bytes"
	"context"
	"errors"
	"maps"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/duet-ft/duet/image/tier"
)

func moveOf(t *testing.T, from, to Blocks) Move {
	return Move{
		From: extended(t, from), To: to, Destination: "there",
		Idle: func(context.Context, *Volume) error { return nil }, Progress: func(bool, int64, int64) {},
	}
}

// moveAll is what duet volume move does, at any state.
func moveAll(t *testing.T, from, to Blocks) error {
	v, err := Open(t.Context(), from)
	if err == nil {
		m := moveOf(t, from, to)
		err = m.Run(t.Context())
	}
	if err != nil && (v == nil || !errors.Is(err, ErrMoved)) {
		return err
	}
	return FinishMove(t.Context(), from, to, "there")
}

// scattered has a VM behind 150 MiB of free space. With snapshot it needs version 6.
func scattered(t *testing.T, blockSize int, snapshot bool) *Memory {
	ctx, m := t.Context(), newMemory(t, blockSize)
	v := extended(t, m.Session("a"))
	_, err := v.create(ctx, vm("gap", 150))
	must(t, err)
	d := vm("db", 1)
	d.Boot, d.Disks = BootFirmware, append(d.Disks, DiskDef{Name: "data", SizeBytes: 68<<10 + 1<<20})
	c := &Copy{Definition: d}
	must(t, build(ctx, v, c, version(d, "1")))
	if snapshot {
		must(t, build(ctx, v, &Copy{Definition: c.Definition, Snapshot: &Snapshot{Name: "s"}}, version(d, "2")))
	}
	must(t, v.Delete(ctx, "gap", ""))
	return m
}

// unitOf is a unit with old data in each MiB.
func unitOf(t *testing.T, mib uint64, blockSize int) *Memory {
	m := NewMemory(mib<<20/uint64(blockSize), blockSize)
	s := m.Session("old")
	for i := range mib {
		must(t, s.Write(t.Context(), (i<<20+8192)/uint64(blockSize), bytes.Repeat([]byte{'x'}, blockSize)))
	}
	must(t, s.Sync(t.Context()))
	return m
}

func sameContent(t *testing.T, b Blocks, want map[string]string) {
	t.Helper()
	v := extended(t, b)
	if got := describe(t, v); !maps.Equal(got, want) {
		t.Fatalf("it has %q, want %q", got, want)
	}
}

// TestMove goes to a smaller unit, to a larger one, and back to the first.
func TestMove(t *testing.T) {
	tier.In(t, "slow")
	ctx := t.Context()
	for _, blockSize := range []int{512, 4096} {
		first := scattered(t, blockSize, blockSize == 4096).Session("a")
		v := extended(t, first)
		want, used := describe(t, v), 256<<20-free(t, v)
		from := first
		for _, to := range []*MemorySession{unitOf(t, 64, blockSize).Session("a"), unitOf(t, 1024, blockSize).Session("a"), first} {
			written := 0
			to.Fault = func(op Op, _ uint64, blocks int) Fault {
				if op == OpWrite {
					written += blocks * blockSize
				}
				return Fault{}
			}
			must(t, moveAll(t, from, to))
			sameContent(t, to, want)
			w := extended(t, to)
			if blocks, _ := to.Capacity(); w.ID() != v.ID() || blocks*uint64(blockSize)-free(t, w) != used || uint64(written) > used {
				t.Errorf("volume %v has %d bytes free, after writes of %d", w.ID(), free(t, w), written)
			}
			unusable(t, from)
			from = to
		}
		_, err := v.create(ctx, vm("new", 200))
		must(t, err)
	}
}

// unusable checks a source, also with its first mark overwritten.
func unusable(t *testing.T, s *MemorySession) {
	t.Helper()
	ctx, damaged := t.Context(), s.m.clone().Session("a")
	must(t, damaged.Write(ctx, incomingLBA(s), make([]byte, s.m.blockSize)))
	for _, b := range []Blocks{s, damaged} {
		v, err := Open(ctx, b)
		for _, err := range []error{err, Format(ctx, b), v.Repair(ctx), v.Rollback(ctx)} {
			if !errors.Is(err, ErrMoved) || !strings.Contains(err.Error(), `"there"`) {
				t.Errorf("the source: %v", err)
			}
		}
	}
}

// TestMoveCrash cuts the power of the host and of both units at each write and flush. In half of
// the runs the units survive, and lose their caches only near the end of the recovery.
func TestMoveCrash(t *testing.T) {
	tier.In(t, "native", tier.Cost{Cores: 1, Minutes: 1})
	r := rand.New(rand.NewPCG(1, 2))
	source, old := scattered(t, 4096, true), unitOf(t, 64, 4096)
	want := describe(t, extended(t, source.Session("a")))
	for n, done := 1, false; !done; n++ {
		for _, unitsSurvive := range []bool{false, true} {
			units := []*Memory{source.clone(), old.clone()}
			cut := func() {
				for _, m := range units {
					m.Crash(func(uint64) bool { return !unitsSurvive && r.IntN(2) == 0 })
				}
			}
			from, to, steps := units[0].Session("a"), units[1].Session("a"), 0
			from.Fault = func(op Op, _ uint64, blocks int) Fault {
				if op == OpWrite || op == OpCompareAndWrite || op == OpSync {
					if steps++; steps == n && op == OpWrite {
						return Fault{Err: errPowerCut, Blocks: blocks / 2}
					}
				}
				if steps >= n {
					return Fault{Err: errPowerCut}
				}
				return Fault{}
			}
			to.Fault = from.Fault
			if done = moveAll(t, from, to) == nil; !unitsSurvive {
				cut()
			}
			from, to = units[0].Session("b"), units[1].Session("b")
			if unitsSurvive {
				interrupted := units[0].Session("b")
				interrupted.Fault = func(op Op, _ uint64, _ int) Fault { return Fault{Err: map[Op]error{OpWrite: errPowerCut}[op]} }
				if errors.Is(FinishMove(t.Context(), interrupted, to, "there"), errPowerCut) {
					cut()
				}
			}
			oneUsable(t, n, from, to, want, cut)
			must(t, moveAll(t, from, to))
			cut()
			sameContent(t, to, want)
			if _, err := Open(t.Context(), from); !errors.Is(err, ErrMoved) {
				t.Fatalf("step %d: the source: %v", n, err)
			}
		}
		if done && n < 30 {
			t.Errorf("a move has only %d steps", n)
		}
	}
}

// oneUsable recovers as a host does, and wants one usable volume, also after a power cut.
func oneUsable(t *testing.T, step int, from, to Blocks, want map[string]string, cut func()) {
	ctx := t.Context()
	_, err := Open(ctx, from)
	_, other := Open(ctx, to)
	if err == nil && other == nil {
		t.Fatalf("step %d: both are usable", step)
	}
	if errors.Is(err, ErrMoved) {
		must(t, FinishMove(ctx, from, to, "there"))
		cut()
		from, to = to, from
	}
	sameContent(t, from, want)
	if _, err := Open(ctx, to); err == nil {
		t.Fatalf("step %d: both are usable in the end", step)
	}
}

// TestMoveFails has something happen during the copy. The source stays in use.
func TestMoveFails(t *testing.T) {
	tier.In(t, "slow")
	ctx, source := t.Context(), scattered(t, 4096, false)
	block := bytes.Repeat([]byte{7}, 4096)
	for want, during := range map[string]func(m *Move) error{
		"a VM was changed":       func(m *Move) error { return m.From.b.Write(ctx, m.From.ArbiterLBA(63), block) },
		"the volume was changed": func(m *Move) error { return m.From.Modify(ctx, "db", func(*Definition) {}) },
		"returns other data":     func(m *Move) error { return m.To.Write(ctx, 17<<20/4096, block) },
	} {
		from, to := source.clone().Session("a"), unitOf(t, 64, 4096).Session("a")
		m, once := moveOf(t, from, to), true
		before := describe(t, m.From)
		m.Progress = func(_ bool, done, total int64) {
			if done == total && once {
				once = false
				must(t, during(&m))
			}
		}
		err := m.Run(ctx)
		if err == nil {
			err = FinishMove(ctx, from, to, "there")
		}
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%v, want %q", err, want)
		}
		sameContent(t, from, before)
		if _, err := Open(ctx, to); !errors.Is(err, ErrIncoming) {
			t.Errorf("%s: the destination: %v", want, err)
		}
		if begun, err := m.Check(ctx); !begun || err != nil {
			t.Errorf("%s: the unfinished copy isn't recognised: %v", want, err)
		}
		must(t, moveAll(t, from, to))
	}
}

func TestMoveRefuses(t *testing.T) {
	ctx, from := t.Context(), newMemory(t, 4096).Session("a")
	_, err := open(t, from).create(ctx, vm("db", 47))
	must(t, err)
	for want, to := range map[string]*Memory{
		"need 65 MiB, and the destination has 64 MiB": NewMemory(64<<8, 4096),
		"blocks of 4096 bytes, and the destination":   NewMemory(1<<20, 512),
	} {
		if _, err := moveOf(t, from, to.Session("a")).Check(ctx); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%v, want %q", err, want)
		}
	}
	to := NewMemory(65<<8, 4096).Session("a")
	must(t, moveOf(t, from, to).Run(ctx))
	if err := FinishMove(ctx, from, to, "elsewhere"); !errors.Is(err, ErrMoved) {
		t.Errorf("another destination: %v", err)
	}
	if err := FinishMove(ctx, from, newMemory(t, 4096).Session("a"), "there"); !errors.Is(err, ErrNotFound) {
		t.Errorf("another volume at the destination: %v", err)
	}
	must(t, FinishMove(ctx, from, to, "there"))
}

// holey says that all of a unit from a block on is a hole.
type holey struct {
	*MemorySession
	from uint64
}

func (h holey) Hole(_ context.Context, lba uint64) (uint64, bool, error) {
	if lba < h.from {
		return h.from - lba, false, nil
	}
	return h.m.blocks - lba, true, nil
}

func TestMoveSkipsHoles(t *testing.T) {
	ctx, from := t.Context(), holey{newMemory(t, 4096).Session("a"), 20 << 8}
	_, err := open(t, from).create(ctx, vm("db", 200))
	must(t, err)
	from.Fault = func(op Op, lba uint64, _ int) Fault {
		if op == OpRead && lba > 100<<8 && lba < 200<<8 {
			t.Errorf("it reads block %d", lba)
		}
		return Fault{}
	}
	to, disk := unitOf(t, 256, 4096).Session("a"), make([]byte, 200<<20)
	must(t, moveAll(t, from, to))
	if must(t, to.Read(ctx, 17<<8, disk)); !isZero(disk) {
		t.Error("the destination's old data shows in the disk")
	}
}
