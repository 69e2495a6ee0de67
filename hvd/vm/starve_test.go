package vm

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/duet-ft/duet/hvd/board"
	"github.com/duet-ft/duet/hvd/event"
	"github.com/duet-ft/duet/hvd/internal/smp"
	"github.com/duet-ft/duet/hvd/kvm"
	"github.com/duet-ft/duet/hvd/machine"
	"github.com/duet-ft/duet/hvd/mem"
)

// cruncher is one CPU that only writes to memory. As under KVM, its timer makes no exit, and a
// full dirty ring does.
type cruncher struct {
	smp.Cores // the rest isn't called
	memory    *mem.Memory
	page      kvm.RunPage
	fills     time.Duration // a ring
	full      atomic.Bool
	next      int
}

func (c *cruncher) NewCores(m *mem.Memory, _ *smp.Processors) (smp.Cores, error) {
	c.memory, c.page = m, kvm.NewRunPage(make([]byte, mem.PageSize))
	c.page.OverrideExitReason(kvm.ExitDirtyRingFull)
	return c, nil
}

func (c *cruncher) CPU(int) smp.CPU        { return c }
func (c *cruncher) Page() *kvm.RunPage     { return &c.page }
func (*cruncher) Finish() (bool, error)    { return false, nil }
func (*cruncher) Kick()                    {}
func (*cruncher) InjectExtINT(uint8) error { return nil }
func (*cruncher) RingHalfFull() bool       { return false }
func (*cruncher) LogDirty(bool) error      { return nil }
func (*cruncher) Extension() smp.Extension { return nil }
func (*cruncher) ReadState() error         { return nil }
func (*cruncher) Close() error             { return nil }

func (*cruncher) Save(dst []byte) ([]byte, smp.Activity, error) {
	return dst, smp.Activity{Running: true, Interruptible: true}, nil
}

func (c *cruncher) Enter() error {
	time.Sleep(c.fills)
	c.full.Store(true)
	return nil
}

func (c *cruncher) Harvest() error {
	if c.full.Swap(false) {
		for range kvm.RingPages {
			c.memory.Mark(c.next)
			c.next = (c.next + 1) % c.memory.Pages()
		}
	}
	return nil
}

// TestInputsStarve gives single inputs to a guest that waits for its secondary, which takes
// 150 ms for a checkpoint. The guest has to get each when it runs next. Packets, the ends of disk
// requests and keys all come by the same inbox.
func TestInputsStarve(t *testing.T) {
	for _, rate := range []float64{1e9, 5e9} {
		t.Run(fmt.Sprint(rate/1e9, " GB a second"), func(t *testing.T) {
			cpu := &cruncher{fills: time.Duration(kvm.RingPages * mem.PageSize / rate * 1e9)}
			m, err := smp.New(cpu, machine.Config{MemoryBytes: 64 << 20, Board: board.Config{CPUs: 1, CID: 3}}, smp.Processors{Count: 1})
			if err != nil {
				t.Fatal(err)
			}
			defer m.Close()
			e := NewCheckpointing(m, discard{}, Config{})
			if err := e.Record(func(uint64, []byte) {}); err != nil {
				t.Fatal(err)
			}
			ctx, cancel := context.WithCancel(t.Context())
			var live sync.WaitGroup
			defer live.Wait()
			defer cancel()
			live.Go(func() {
				if err := e.Live(ctx); !errors.Is(err, context.Canceled) {
					t.Error(err)
				}
			})
			// stands waits until a checkpoint is packed and the next one is full.
			stands := func() (lsn uint64) {
				for full := false; !full && !t.Failed(); {
					time.Sleep(150 * time.Millisecond)
					m.Lock()
					cp := e.checkpointing()
					full = !cp.log.mayTake() && !cp.stalled.IsZero()
					lsn, _ = cp.log.end()
					m.Unlock()
				}
				return lsn
			}
			var waits []int
			for n := range uint64(2) {
				stands()
				e.Input(event.Entry{Kind: event.Console, Data: []byte("x")})
				runs := 0
				for lsn := stands(); e.Stats.Inputs.Load() <= n && runs < 50; lsn = stands() {
					if runs++; e.Ack(lsn, lsn) != nil {
						t.Fatal("the acknowledgement is refused")
					}
				}
				waits = append(waits, runs)
			}
			if slices.Max(waits) > 2 {
				t.Errorf("inputs have waited for %v runs of the guest; the test gives up at 50", waits)
			}
		})
	}
}
