package vmproc

import (
	"os"
	"path/filepath"
	"slices"
	"sync/atomic"
	"testing"

	"github.com/duet-ft/duet/ftlink/pair"
	"github.com/duet-ft/duet/hvd/board"
	"github.com/duet-ft/duet/hvd/internal/smp"
	"github.com/duet-ft/duet/hvd/machine"
	"github.com/duet-ft/duet/hvd/mem"
	"github.com/duet-ft/duet/hvd/warden"
)

func TestAwakeWhileProtected(t *testing.T) {
	device := filepath.Join(t.TempDir(), "latency")
	p := guarded(t, warden.Config{LatencyDevice: device})
	open := func() bool {
		files, _ := filepath.Glob("/proc/self/fd/*")
		return slices.ContainsFunc(files, func(f string) bool { to, _ := os.Readlink(f); return to == device })
	}
	for protected, after := range map[pair.Role]pair.Role{pair.Primary: pair.Alone, pair.Secondary: pair.Standby} {
		if err := os.WriteFile(device, nil, 0o600); err != nil {
			t.Fatal(err)
		}
		p.stayAwake(protected)
		p.stayAwake(protected)
		until(t, "the request", func() bool { b, _ := os.ReadFile(device); return string(b) == "\x0a\x00\x00\x00" && open() })
		p.stayAwake(after)
		until(t, "its end", func() bool { return !open() })
	}
}

// places counts the nodes that a VM holds.
type places struct{ atomic.Int32 }

func (p *places) Place(uint64, int) (string, error) { p.Add(1); return "", nil }
func (p *places) Unplace() error                    { p.Add(-1); return nil }

// stillCores never run.
type stillCores struct{ smp.Cores }

func (c stillCores) NewCores(*mem.Memory, *smp.Processors) (smp.Cores, error) { return c, nil }
func (stillCores) Extension() smp.Extension                                   { return nil }
func (stillCores) CPU(int) smp.CPU                                            { return nil }
func (stillCores) Close() error                                               { return nil }

func TestNodeGoesWithMemory(t *testing.T) {
	var held places
	p := guarded(t, warden.Config{Placer: &held})
	p.cpus = stillCores{}
	want := func(n int32, when string, err error) {
		t.Helper()
		if err != nil || held.Load() != n {
			t.Fatalf("%s it holds %d nodes: %v", when, held.Load(), err)
		}
	}
	machineWith := func(memory *mem.Memory, cpus int) (*smp.Machine, error) {
		g := &guest{made: machine.Config{MemoryBytes: 16 << 20, Memory: memory, Board: board.Config{CPUs: 1, NoNet: true, NoVsock: true}}}
		err := p.newPlacedMachine(g, &smp.Processors{Count: cpus})
		return g.smp, err
	}
	if _, err := machineWith(nil, 0); err == nil || held.Load() != 0 {
		t.Fatalf("a machine without CPUs holds %d nodes: %v", held.Load(), err)
	}
	old, err := machineWith(nil, 1)
	want(1, "with a guest", err)
	memory, err := old.CloseButMemory()
	want(1, "with memory that is kept", err)
	old, err = machineWith(memory, 1)
	want(1, "with a guest in that memory", err)
	next, err := machineWith(nil, 1)
	want(1, "with two memories", err)
	want(1, "with the second one", old.Close())
	want(0, "without memory", next.Close())
}
