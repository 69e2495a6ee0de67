package vm

import (
	"encoding/binary"
	"sync/atomic"
	"testing"

	"github.com/duet-ft/duet/hvd/board"
	"github.com/duet-ft/duet/hvd/kvm"
	"github.com/duet-ft/duet/hvd/machine"
	"github.com/duet-ft/duet/hvd/mem"
)

// pacedCore is a processor whose speed the test decides. Its guest writes to runPages pages, one at
// each step, and halts. With traps, each step is a counted one. It is its own machine.Host.
type pacedCore struct {
	m       *mem.Memory
	raw     []byte
	page    kvm.RunPage
	state   kvm.State // RAX counts the steps
	traps   bool
	steps   chan struct{}
	kicked  chan struct{}
	stopped chan struct{} // rings when it has answered a kick
}

const (
	runPages = 8
	// Offsets in struct kvm_run.
	exitReasonAt, interruptFlagAt = 8, 13
)

// pacedMachine makes a machine of 4 MiB on such a core.
func pacedMachine(t testing.TB, cfg board.Config) (*machine.Machine, *pacedCore) {
	t.Helper()
	c := &pacedCore{
		raw: make([]byte, mem.PageSize), steps: make(chan struct{}), kicked: make(chan struct{}, 1), stopped: make(chan struct{}, 1),
	}
	c.page, c.raw[interruptFlagAt], cfg.NoVsock = kvm.NewRunPage(c.raw), 1, true
	m, err := machine.NewOn(c, machine.Config{MemoryBytes: 4 << 20, Board: cfg})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { m.Close() })
	return m, c
}

// step returns when the core has begun n more steps.
func (c *pacedCore) step(n int) {
	for range n {
		c.steps <- struct{}{}
	}
}

func (c *pacedCore) Enter() error {
	for n := &c.state.Regs.RAX; *n < runPages; {
		select {
		case <-c.kicked:
			ring(c.stopped)
			return kvm.ErrInterrupted
		case <-c.steps:
		}
		*n++
		if err := c.m.PutUint64(*n*mem.PageSize, *n); err != nil {
			return err
		}
		if counters := c.page.Counters(); c.traps {
			if counters.Traps++; counters.Traps >= atomic.LoadUint64(&counters.Stop) {
				return c.exit(kvm.ExitTrap)
			}
		}
	}
	return c.exit(kvm.ExitHLT)
}

func (c *pacedCore) exit(reason uint32) error {
	*c.page.Regs() = c.state.Regs
	binary.LittleEndian.PutUint32(c.raw[exitReasonAt:], reason)
	return nil
}

func (c *pacedCore) TakeKick() bool {
	select {
	case <-c.kicked:
		return true
	default:
		return false
	}
}

func ring(bell chan struct{}) {
	select {
	case bell <- struct{}{}:
	default:
	}
}

func (c *pacedCore) NewCore(m *mem.Memory, _ uint64, _ []uint32, _ []kvm.CPUID) (machine.Core, error) {
	c.m = m
	return c, nil
}

func (c *pacedCore) Kick()                                { ring(c.kicked) }
func (c *pacedCore) State(s *kvm.State) error             { *s = c.state; return nil }
func (c *pacedCore) SetState(s *kvm.State) error          { c.state = *s; return nil }
func (c *pacedCore) Page() *kvm.RunPage                   { return &c.page }
func (c *pacedCore) Supported() uint64                    { return kvm.FlagTSC }
func (c *pacedCore) SupportedCPUID() ([]kvm.CPUID, error) { return nil, nil }
func (c *pacedCore) Finish() (bool, error)                { return false, nil }
func (c *pacedCore) Ready() bool                          { return true }
func (c *pacedCore) Interrupt(uint8) error                { return nil }
func (c *pacedCore) SetCPUID([]kvm.CPUID) error           { return nil }
func (c *pacedCore) LogDirty(bool) error                  { return nil }
func (c *pacedCore) TakeDirty([]uint64) error             { return nil }
func (c *pacedCore) Close() error                         { return nil }
