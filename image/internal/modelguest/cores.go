package modelguest

import (
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/duet-ft/duet/hvd/boot"
	"github.com/duet-ft/duet/hvd/chipset"
	"github.com/duet-ft/duet/hvd/kvm"
	"github.com/duet-ft/duet/hvd/machine"
	"github.com/duet-ft/duet/hvd/mem"
	"github.com/duet-ft/duet/hvd/vmproc"
)

// cores are the CPUs of a machine that takes checkpoints. They stand in for KVM's split irqchip:
// local APICs, halts, the clock and the dirty rings are handled here, without exits.
type cores struct {
	memory  *mem.Memory
	cpus    []*threadedCore
	zero    time.Time // the host's time at guest time 0
	logging atomic.Bool
	// As under KVM, only the first write to a page is logged, until the page is protected again.
	writable []atomic.Bool
	wantIdle atomic.Bool
}

// threadedCore is one of them. It runs without the machine's lock, while the devices work.
type threadedCore struct {
	*core
	all    *cores
	wake   chan struct{}
	halted bool
	busy   atomic.Bool

	mu   sync.Mutex
	apic chipset.APIC
	ring map[int]struct{} // the pages written since the last Harvest
}

// NewCores implements vmproc.Options.CPUs.
func (Host) NewCores(m *mem.Memory, p *vmproc.Processors) (vmproc.Cores, error) {
	all := &cores{memory: m, zero: time.Now(), writable: make([]atomic.Bool, m.Pages())}
	for id := range uint64(p.Count) {
		c := &threadedCore{core: newCore(m), all: all, wake: make(chan struct{}, 1), apic: *chipset.NewAPIC(), ring: map[int]struct{}{}}
		c.guest.id, c.guest.cpus, c.guest.concurrent, c.guest.mark = id, uint64(p.Count), true, c.mark
		c.apic.ID = uint32(id) << 24
		all.cpus = append(all.cpus, c)
	}
	return all, nil
}

func (all *cores) now() uint64 { return uint64(time.Since(all.zero)) }

func (all *cores) CPU(i int) vmproc.CPU { return all.cpus[i] }

func (all *cores) SignalMSI(addr uint64, data uint32) error {
	for _, c := range all.cpus {
		c.with(func() {
			if c.apic.MSI(addr, data); c.apic.Pending() {
				c.busy.Store(true)
				signal(c.wake)
			}
		})
	}
	return nil
}

func (all *cores) SetRoutes([]kvm.Route) error { return nil } // the guest uses only MSI-X

func (all *cores) Harvest() error {
	all.collect(true)
	return nil
}

func (all *cores) Extension() vmproc.Extension { return all }

func (all *cores) Collect() { all.collect(false) }

func (all *cores) collect(protect bool) {
	for _, c := range all.cpus {
		c.with(func() {
			for page := range c.ring {
				if all.memory.Mark(page); protect {
					all.writable[page].Store(false)
				}
			}
			clear(c.ring)
		})
	}
}

func (all *cores) Protect(pages []int) error {
	for _, page := range pages {
		all.writable[page].Store(false)
	}
	return nil
}

func (all *cores) AwaitIdle(wanted bool) bool {
	all.wantIdle.Store(wanted)
	return all.idle()
}

func (all *cores) idle() bool {
	return !slices.ContainsFunc(all.cpus, func(c *threadedCore) bool { return c.busy.Load() })
}

func (all *cores) Boot(e *boot.Entry) error {
	machine.SetEntry(&all.cpus[0].state, e)
	return nil
}

func (all *cores) LogDirty(on bool) error {
	all.cpus[0].switchLog(on)
	all.logging.Store(on)
	return nil
}

// saved is their state. A CPU that had halted finds no work after a Load, and halts again.
type saved struct {
	Clock      time.Duration
	BootParams uint64
	APICs      []chipset.APIC
}

func (all *cores) Save(dst []byte) ([]byte, vmproc.Activity, error) {
	s := saved{Clock: time.Since(all.zero), BootParams: all.cpus[0].state.Regs.RSI}
	activity := vmproc.Activity{Interruptible: true}
	for _, c := range all.cpus {
		s.APICs = append(s.APICs, c.apic)
		activity.Running = activity.Running || !c.halted
	}
	state, err := json.Marshal(s)
	return append(dst, state...), activity, err
}

func (all *cores) Load(state []byte, later time.Duration) error {
	var s saved
	if err := json.Unmarshal(state, &s); err != nil {
		return err
	}
	if len(s.APICs) != len(all.cpus) {
		return fmt.Errorf("a state of %d processors for %d", len(s.APICs), len(all.cpus))
	}
	all.zero, all.cpus[0].state.Regs.RSI = time.Now().Add(-s.Clock-later), s.BootParams
	for i, c := range all.cpus {
		c.apic, c.halted = s.APICs[i], false
	}
	return nil
}

func (all *cores) Close() error { return nil }

func (c *threadedCore) with(f func()) {
	c.mu.Lock()
	defer c.mu.Unlock()
	f()
}

func (c *threadedCore) mark(page int) {
	if writable := &c.all.writable[page]; c.all.logging.Load() && !writable.Load() {
		writable.Store(true)
		c.with(func() { c.ring[page] = struct{}{} })
	}
}

func (c *threadedCore) logged() (pages int) {
	c.with(func() { pages = len(c.ring) })
	return pages
}

func (c *threadedCore) RingHalfFull() bool { return c.logged() >= kvm.RingPages/2 }

func (c *threadedCore) ReadState() error { return nil } // Save needs no system call

func (c *threadedCore) Kick() {
	c.core.Kick()
	signal(c.wake)
}

func (c *threadedCore) InjectExtINT(uint8) error {
	return errors.New("the model guest takes no interrupts from the PIC")
}

func (c *threadedCore) Enter() error {
	c.finishRead()
	for !c.TakeKick() {
		if c.logged() >= kvm.RingPages {
			c.report(exit{reason: kvm.ExitDirtyRingFull})
			return nil
		}
		now := c.all.now()
		wait := c.takeInterrupt(now)
		if c.busy.Store(!c.halted); c.halted {
			if c.all.wantIdle.Load() && c.all.idle() && c.all.wantIdle.Swap(false) {
				c.report(exit{reason: kvm.ExitIdle})
				return nil
			}
			select {
			case <-c.wake:
			case <-time.After(wait):
			}
			continue
		}
		c.page.Counters().Base = now
		switch x := c.guest.step(); {
		case x == exit{}, x == syscall:
		case x == halt:
			c.halted = true
		case x.reason == kvm.ExitMMIO && x.addr/mem.PageSize == chipset.APICBase/mem.PageSize:
			c.with(func() { c.apic.Write(uint32(x.addr%mem.PageSize), x.value, now) })
		default:
			c.report(x)
			return nil
		}
	}
	return kvm.ErrInterrupted
}

// takeInterrupt delivers one if it is pending, and returns the time until the APIC's timer fires.
func (c *threadedCore) takeInterrupt(now uint64) (wait time.Duration) {
	var vector uint8
	c.with(func() {
		if c.apic.Advance(now); c.apic.Pending() {
			vector = c.apic.Ack()
		}
		deadline, _ := c.apic.Deadline() // the guest starts its timer before it first halts
		wait = time.Duration(deadline - now)
	})
	if vector != 0 {
		c.halted = false
		c.guest.interrupt(vector)
	}
	return wait
}
