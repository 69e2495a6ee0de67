package smp

import (
	"encoding/binary"
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/duet-ft/duet/hvd/board"
	"github.com/duet-ft/duet/hvd/chipset"
	"github.com/duet-ft/duet/hvd/event"
	"github.com/duet-ft/duet/hvd/kvm"
	"github.com/duet-ft/duet/hvd/machine"
	"github.com/duet-ft/duet/hvd/mem"
)

// stopped is a CPU that never runs.
type stopped struct{ CPU }

func (stopped) ReadState() error { return nil }

// apics is a Host whose CPUs never run. It notes what its APICs and clocks are told.
type apics struct {
	Cores
	told  []string
	later time.Duration
}

func (a *apics) NewCores(*mem.Memory, *Processors) (Cores, error) { return a, nil }
func (a *apics) CPU(int) CPU                                      { return stopped{} }
func (a *apics) Extension() Extension                             { return nil }
func (a *apics) Close() error                                     { return nil }
func (a *apics) Save(dst []byte) ([]byte, Activity, error)        { return dst, Activity{}, nil }
func (a *apics) Load(_ []byte, later time.Duration) error         { a.later = later; return nil }
func (a *apics) SetRoutes([]kvm.Route) error                      { a.told = append(a.told, "routes"); return nil }

func (a *apics) SignalMSI(uint64, uint32) error { a.told = append(a.told, "interrupt"); return nil }

func standing(t *testing.T) (*Machine, *apics) {
	t.Helper()
	host := &apics{}
	m, err := New(host, machine.Config{MemoryBytes: 1 << 20, Board: board.Config{CPUs: 2, CID: 3}}, Processors{Count: 2})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { m.Close() })
	return m, host
}

// takeOver makes another machine go on from this one's state, which arrived some time ago.
func takeOver(t *testing.T, from *Machine, ago time.Duration) (*Machine, *apics) {
	t.Helper()
	m, host := standing(t)
	snapshot, err := from.Snapshot()
	if err == nil {
		err = m.Restore(snapshot)
	}
	m.arrived = m.arrived.Add(-ago)
	if err := errors.Join(err, m.resume()); err != nil {
		t.Fatal(err)
	}
	return m, host
}

// TestLevelInterruptSurvivesTakeover has a checkpoint fall between the guest's EOI and KVM's exit for
// it. The pin is still asserted, so it has to interrupt again, once KVM knows its route.
func TestLevelInterruptSurvivesTakeover(t *testing.T) {
	const sci, level, vector, powerButton = 9, 1 << 15, 0x30, 1 << 8
	m, host := standing(t)
	m.Board.MMIOWrite(chipset.IOAPICBase, 4, 0x10+2*sci)
	m.Board.MMIOWrite(chipset.IOAPICBase+0x10, 4, level|vector)
	m.Board.PortOut(0x602, 2, powerButton)
	if err := errors.Join(m.resume(), m.Apply(event.Entry{Kind: event.Power})); err != nil {
		t.Fatal(err)
	}
	m.TakeEffects()
	next, other := takeOver(t, m, 0)
	next.TakeEffects()
	if want := []string{"routes", "interrupt"}; !slices.Equal(host.told, want) || !slices.Equal(other.told, want) {
		t.Errorf("the APICs were told %v, and after the takeover %v; want %v", host.told, other.told, want)
	}
}

func TestTimeGoesOnThroughTakeover(t *testing.T) {
	m, _ := standing(t)
	m.zero = time.Now().Add(-time.Hour)
	next, host := takeOver(t, m, time.Minute)
	if now := time.Duration(next.Advance(time.Now())); now < time.Hour+time.Minute || host.later < time.Minute {
		t.Errorf("a minute after a checkpoint at one hour the board is at %v, and the CPUs %v ahead", now, host.later)
	}
}

func TestPanicIsNoSignOfLife(t *testing.T) {
	const flagIF, on, masked, extINT = 1 << 9, 0x1ff, 1 << 16, 0x700
	for name, c := range map[string]struct {
		flags           uint64
		spurious, lint0 uint32
		want            bool
	}{
		"with its APIC":  {flagIF, on, masked, true},
		"with the PIC":   {flagIF, 0xff, extINT, true},
		"interrupts off": {0, on, extINT, false},
		"after a panic":  {flagIF, 0xff, masked, false},
	} {
		var apic kvm.APIC
		binary.LittleEndian.PutUint32(apic[0xf0:], c.spurious)
		binary.LittleEndian.PutUint32(apic[0x350:], c.lint0)
		if got := interruptible(&kvm.State{Regs: kvm.Regs{RFLAGS: c.flags}}, &apic); got != c.want {
			t.Errorf("%s: %v", name, got)
		}
	}
}

// msrCPU stands at the exit of an MSR's access.
type msrCPU struct {
	CPU
	page kvm.RunPage
}

func (c *msrCPU) Page() *kvm.RunPage { return &c.page }
func (c *msrCPU) RingHalfFull() bool { return false }

func TestMSRsOfEachCPUSurviveTakeover(t *testing.T) {
	const defaultType = 0x2ff
	access := func(m *Machine, n int, reason uint32, v uint64) uint64 {
		raw := make([]byte, mem.PageSize)
		binary.LittleEndian.PutUint32(raw[44:], defaultType)
		c := &msrCPU{CPU: stopped{}, page: kvm.NewRunPage(raw)}
		c.page.OverrideExitReason(reason)
		c.page.AnswerMSR(v, false)
		m.threads[n].CPU = c
		if err := m.answer(m.threads[n]); err != nil {
			t.Fatal(err)
		}
		return c.page.MSR().Data
	}
	first, _ := standing(t)
	access(first, 1, kvm.ExitWriteMSR, 0xc04)
	next, _ := takeOver(t, first, 0)
	if a, b := access(next, 0, kvm.ExitReadMSR, 0), access(next, 1, kvm.ExitReadMSR, 0); a != 0x806 || b != 0xc04 {
		t.Errorf("the default memory types are %#x and %#x", a, b)
	}
}

func TestLeavesNameMTRRsAndRates(t *testing.T) {
	p := Processors{Count: 2, TSCKHz: 2_400_000, Leaves: Leaves(nil, []kvm.CPUID{{Function: 1}})}
	leaves := p.leavesOf(1)
	if rates := find(leaves, 0x40000010); rates.EAX != 2_400_000 || rates.EBX != 1_000_000 ||
		find(leaves, 0x40000000).EAX != 0x40000010 || find(leaves, 1).EDX&0x5080 != 0x5080 {
		t.Errorf("leaves %x", leaves)
	}
}
