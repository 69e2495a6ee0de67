// Package machine is the whole virtual machine as lockstep sees it: memory,
// the virtual CPU and the board, executing deterministically between inputs.
//
// # Place
//
// The real implementation of lockstep.Machine. hvd/vm drives it; hvd/transfer
// ships its state. It imports hvd/{board,event,kvm,lockstep,mem,vcpu}.
//
// # One exit
//
//	Run: inject a pending interrupt, or ask for a window
//	     offer an EOI without an exit, if that is possible
//	     enter the guest
//	     a counted exit: position+1, see whether the guest took the EOI, the
//	     board answers the exit and looks at queues that aren't notified, fold it
//	     into the fingerprint with what it made leave
//
// Injecting happens once a position: when the host interrupts the guest, Run
// enters it again exactly as it was.
//
// # Time
//
// The guest's time-stamp counter runs at 1 GHz: a tick is a nanosecond of
// guest time. A read gives the last anchor plus a small step per read, at most
// maxAhead. Time entries set a new anchor, never back. Deadline entries do so
// too and make the board's next timer fire, one timer an entry, so that a guest
// that is slow loses no tick; Jump passes over timers, for a guest that stood
// still for long. On a primary, a read that comes later than the window after
// the last anchor makes an exit, so that a fresh anchor can be given first.
//
// # Fingerprint
//
// xxh3 over the last fingerprint and, for each counted exit: reason, address,
// size, data, the general registers with RIP and RFLAGS, the counted traps,
// the time-stamp reads, and the content of every effect.
//
// Exits say nothing about memory that the guest doesn't use, so a window moves
// over all of it once in 50 s of guest time, or in longer for a large guest (sweepRate). Each
// second its hash is compared, with those of the CPU's and the devices' state, by a Digest entry.
package machine

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"runtime"
	"time"

	"github.com/zeebo/xxh3"

	"github.com/duet-ft/duet/hvd/board"
	"github.com/duet-ft/duet/hvd/boot"
	"github.com/duet-ft/duet/hvd/event"
	"github.com/duet-ft/duet/hvd/internal/dirtylog"
	"github.com/duet-ft/duet/hvd/kvm"
	"github.com/duet-ft/duet/hvd/lockstep"
	"github.com/duet-ft/duet/hvd/mem"
	"github.com/duet-ft/duet/hvd/transfer"
	"github.com/duet-ft/duet/hvd/vcpu"
)

const (
	stepPerRead = 500             // ns that a time-stamp read adds
	maxAhead    = 4 * 1000 * 1000 // ns that reads may add to an anchor
)

// ErrStopped says that the guest has come to an end: a triple fault, or HLT
// with interrupts off.
var ErrStopped = lockstep.ErrStopped

// Config describes a machine. Both copies of a VM are made from equal ones.
type Config struct {
	MemoryBytes uint64
	FlashBytes  uint64 `json:",omitempty"` // of the firmware's chip; 0: none
	Board       board.Config
	Traps       uint64 // kvm.Counted flags to begin with; those that the host lacks are left out

	// Processor is nil in machines before version 4.
	Processor *vcpu.Processor `json:",omitempty"`

	// Memory to use instead of new one, which the machine then owns.
	Memory *mem.Memory

	// How often all of memory is compared, and the CPU and devices are, in
	// guest time; 0: see the package comment. Both copies need the same.
	SweepCycle, DigestEvery time.Duration
}

// Machine is a virtual machine. All methods but Kick and RequestStop belong to
// one goroutine, locked to its thread.
type Machine struct {
	Memory *mem.Memory
	Board  *board.Board

	core  Core
	page  *kvm.RunPage // the core's
	cpu   *vcpu.CPU    // the core if it is KVM's, else nil: for points and for debuggers
	cpuid []kvm.CPUID

	processor *vcpu.Processor // as in Config
	keepsCR8  bool            // from version 5 on; see takeCR8
	specCtrl  bool            // its state has that MSR

	pos      uint64
	hash     uint64
	entered  bool // the interrupt of this position is injected
	whole    bool // this position isn't an exit of the guest's, so it lies between two instructions
	behind   bool // more timers are due than can fire at this position
	leaves   bool // the guest is entered with an interrupt window asked for
	promised bool // the run from this position makes no exit that the log would have to name
	halted   bool
	off      board.EffectKind // PowerOff or Reset, once the guest did that
	fresh    uint64           // host time-stamp ticks that an anchor stays fresh; 0: for ever
	effects  []board.Effect
	scratch  []byte
	hasher   xxh3.Hasher
	step     Step          // the last exit
	memo     transfer.Memo // what the log's last resyncs brought
	dirty    []uint64      // pages written since the last harvest
	can      uint64        // kvm.Counted flags that this host can count
	every    uint64        // deadlines from one harvest of the dirty log to the next
	cleanAt  uint64        // the position of the last one
	harvest  uint64        // deadlines since the last harvest
	reaped   uint64        // harvests so far
	logging  bool          // KVM logs dirty pages
	log      dirtylog.Switch
	logged   bool // the execution is recorded or replayed: harvests count
	window   Sweep
	written  written
	digest   []byte // of this very state; nil: not known
	trail    trail
	cycle    time.Duration        // sweepCycle
	compare  time.Duration        // digestEvery
	idt      *handlers            // for Step
	table    [256 * idtEntry]byte // of the IDT, for the same
	points   points
	// Of the run from the last exit to here: the conditional branches, if all of it
	// was made by Step (stepped).
	branches uint64
	stepped  bool
	watched  []uint64 // pages written since the last TakeWatched; nil: nobody asks

	// Trace, if set, is told of each counted exit, after it was answered.
	Trace func(Step)

	// Exits counts exits by KVM's reason.
	Exits [kvm.ExitTrap + 1]uint64
}

// New makes a machine on KVM with empty memory; Boot or Restore fills it.
func New(sys *kvm.System, cfg Config) (*Machine, error) { return NewOn(KVM{sys}, cfg) }

// NewOn is New for any host.
func NewOn(sys Host, cfg Config) (_ *Machine, err error) {
	have := sys.Supported()
	if have&kvm.FlagTSC == 0 {
		return nil, errors.New("this host's kernel can't derive time-stamps: it isn't Duet's image")
	}
	m := &Machine{scratch: make([]byte, 0, 2048), cycle: cmp.Or(cfg.SweepCycle, cfg.sweepCycle()), compare: cmp.Or(cfg.DigestEvery, digestEvery)}
	defer func() {
		if err != nil {
			m.Close()
		}
	}()
	if m.Memory, err = cfg.NewMemory(); err != nil {
		return nil, err
	}
	if m.Board, err = board.New(cfg.Board, m.Memory); err != nil {
		return nil, err
	}
	host, err := sys.SupportedCPUID()
	if err != nil {
		return nil, err
	}
	if err := cfg.Processor.Fits(host); err != nil {
		return nil, err
	}
	m.processor, m.specCtrl, m.window.xsave = cfg.Processor, cfg.Processor.SpecCtrl(), cfg.Processor.XSAVE()
	m.can = have & kvm.Counted
	if have&kvm.FlagSet == 0 { // what is on, is on for good
		m.can, have = 0, have&^(kvm.Counted&^cfg.Traps)
	}
	// What a TLB still holds is no function of the guest's state: a fault that its tables permit is none.
	flags := have & (kvm.FlagTSC | kvm.FlagSet | kvm.FlagPFWalk | kvm.Counted)
	m.cpuid, m.keepsCR8 = cfg.leaves(host), cfg.Version() >= WireSpeed
	if m.core, err = sys.NewCore(m.Memory, flags, cfg.Processor.MSRs(), m.cpuid); err != nil {
		return nil, err
	}
	words := (m.Memory.Pages() + 63) / 64
	m.log.Set = m.core.LogDirty
	m.log.Drain = func() error { return m.core.TakeDirty(make([]uint64, words)) }
	m.page = m.core.Page()
	if c, ok := m.core.(*kvmCore); ok {
		m.cpu = c.CPU
	}
	c := m.page.Counters()
	c.Step, c.Cap = stepPerRead, maxAhead
	c.Set, m.every = cfg.Traps&have, TicksPerHarvest
	m.dirty = make([]uint64, (m.Memory.Pages()+63)/64)
	return m, nil
}

// leaves are what the guest sees of a host that supports these.
func (c Config) leaves(host []kvm.CPUID) []kvm.CPUID {
	leaves := c.Processor.Leaves(host)
	if c.FlashBytes > 0 {
		leaves = vcpu.WithClock(vcpu.WithTSCAdjust(leaves))
	}
	if c.Version() >= WireSpeed {
		const tscKHz = 1_000_000
		leaves = vcpu.WithRates(vcpu.WithMTRRs(leaves), tscKHz)
	}
	if c.Version() >= CompletePC {
		leaves = vcpu.WithTopology(leaves, 0, 1, true)
	}
	return leaves
}

// NewMemory returns c.Memory, or else new memory of the configured size.
func (c Config) NewMemory() (*mem.Memory, error) {
	m := c.Memory
	if m == nil {
		return mem.NewWithFlash(c.MemoryBytes, c.FlashBytes)
	}
	if m.RAM() != c.MemoryBytes || m.Flash() != c.FlashBytes {
		return m, fmt.Errorf("memory of %d bytes and a flash chip of %d for a machine of %d and %d", m.RAM(), m.Flash(), c.MemoryBytes, c.FlashBytes)
	}
	return m, nil
}

// Close frees everything; the machine must not run.
func (m *Machine) Close() error {
	var errs []error
	if m.points.events != nil {
		errs = append(errs, m.points.events.Close())
	}
	if m.log.Close(); m.core != nil {
		errs = append(errs, m.core.Close())
	}
	if m.Memory != nil {
		errs = append(errs, m.Memory.Close())
	}
	return errors.Join(errs...)
}

// CloseButMemory frees everything else and gives the memory to the caller.
func (m *Machine) CloseButMemory() (*mem.Memory, error) {
	memory := m.Memory
	m.Memory = nil
	return memory, m.Close()
}

// Boot puts the CPU at a loaded kernel's entry.
func (m *Machine) Boot(e *boot.Entry) error {
	var s kvm.State
	if err := m.core.State(&s); err != nil {
		return err
	}
	SetEntry(&s, e)
	if err := m.core.SetState(&s); err != nil {
		return err
	}
	return m.settle()
}

// SetEntry changes the state of a CPU after reset into that at a loaded kernel's entry.
func SetEntry(s *kvm.State, e *boot.Entry) {
	code := kvm.Segment{Limit: 0xffffffff, Selector: 0x10, Type: 11, Present: 1, S: 1, L: 1, G: 1}
	data := kvm.Segment{Limit: 0xffffffff, Selector: 0x18, Type: 3, Present: 1, S: 1, DB: 1, G: 1}
	s.Sregs.CS = code
	s.Sregs.DS, s.Sregs.ES, s.Sregs.FS, s.Sregs.GS, s.Sregs.SS = data, data, data, data, data
	s.Sregs.GDT = kvm.Table{Base: e.GDTBase, Limit: e.GDTLimit}
	s.Sregs.IDT = kvm.Table{}
	s.Sregs.CR0 = 0x80050033 // PE MP ET NE WP AM PG
	s.Sregs.CR3 = e.CR3
	s.Sregs.CR4 = 0x20            // PAE
	s.Sregs.EFER = 0x500          // LME LMA
	s.Sregs.APICBase = 0xfee00900 // enabled, bootstrap processor
	s.Regs = kvm.Regs{RIP: e.RIP, RSI: e.RSI, RSP: e.RSP, RFLAGS: 2}
	binary.LittleEndian.PutUint16(s.XSAVE[0:], 0x37f)   // FCW
	binary.LittleEndian.PutUint32(s.XSAVE[24:], 0x1f80) // MXCSR
	s.XSAVE[512] = 3                                    // XSTATE_BV: x87 and SSE
}

// BootFirmware puts the CPU at the reset vector, as a processor is after power-on.
func (m *Machine) BootFirmware() error { return m.settle() }

// LogDirty switches the tracking of written pages on or off. It must be on
// before a log or a live state transfer begins.
func (m *Machine) LogDirty(on bool) error {
	if err := m.log.Now(on); err != nil {
		return err
	}
	m.logging = on
	clear(m.dirty)
	return m.collect()
}

// RequestLog begins to switch the tracking while the guest runs, and returns at once. Off is then
// complete. On takes AwaitLog and LogDirty as well; no log or recording may be under way.
func (m *Machine) RequestLog(on bool) {
	m.logging = m.logging && on
	m.log.Request(on)
}

// AwaitLog waits for RequestLog's work. Any goroutine may call it.
func (m *Machine) AwaitLog() { m.log.Wait() }

// Track prepares an empty machine for following a log: pages written are
// logged, and no other ones are.
func (m *Machine) Track() error {
	if err := m.Memory.Populate(); err != nil {
		return err
	}
	if err := m.LogDirty(true); err != nil || m.cpu == nil {
		return err
	}
	for _, r := range m.Memory.Regions() {
		for at := uint64(0); at < r.Size; at += trackPiece {
			if err := m.cpu.PreFault(r.Guest+at, min(trackPiece, r.Size-at)); err != nil {
				return err
			}
			runtime.Gosched()
		}
	}
	return nil
}

// trackPiece is how much memory Track maps at once, in bytes: a small host has
// other work meanwhile.
const trackPiece = 4 << 20

// collect merges all pages written so far into m.dirty.
func (m *Machine) collect() error {
	set := m.dirty
	if m.watched != nil {
		set = make([]uint64, len(m.dirty))
		defer m.watch(set)
	}
	m.Memory.TakeDirty(set)
	if !m.logging {
		return nil
	}
	return m.core.TakeDirty(set)
}

// SetLogged says whether this execution is recorded or replayed. From where it
// is switched on, pages written count as written since then; both copies do it
// at the position where their log begins, with LogDirty on.
func (m *Machine) SetLogged(on bool) error {
	m.logged = on
	m.memo.Forget()
	m.harvest, m.promised = 0, false
	m.window.restart(m.Clock())
	m.window.At = m.Clock()
	if on {
		if m.trail.ring == nil {
			m.trail.ring = make([]Crumb, trailLength)
		}
		m.trail.n = 0
	}
	err := m.clean()
	m.harvest = m.every // the first tick harvests: what came before it may be much
	return err
}

// TakeDirty merges the pages written since the last call into set and forgets
// them: the rounds of a live transfer. It isn't for a logged execution, whose
// resyncs need what it takes.
func (m *Machine) TakeDirty(set []uint64) error {
	if err := m.collect(); err != nil {
		return err
	}
	for i, w := range m.dirty {
		set[i] |= w
	}
	clear(m.dirty)
	return nil
}

// TakeDirtyEarly does most of TakeDirty's work on another goroutine, while the guest runs. KVM
// write-protects each page again, and a long round leaves millions.
func (m *Machine) TakeDirtyEarly(ctx context.Context, set []uint64) error {
	return m.log.Read(ctx, func() error { return m.core.TakeDirty(set) })
}

// SetFresh makes time-stamp reads ask for a new anchor when the last one is
// older than d; 0 for never, as on a secondary.
func (m *Machine) SetFresh(d time.Duration) error {
	m.fresh = 0
	m.page.Counters().Fresh = 0
	if d == 0 || m.cpu == nil { // the host's time-stamp counter is KVM's matter
		return nil
	}
	khz, err := m.cpu.TSCKHz()
	if err != nil {
		return err
	}
	m.fresh = max(1, uint64(d.Microseconds())*khz/1000)
	m.page.Counters().Fresh = kvm.HostTSC() + m.fresh
	return nil
}

// Position is the number of counted exits.
func (m *Machine) Position() uint64 { return m.pos }

// Fingerprint is the rolling hash up to Position.
func (m *Machine) Fingerprint() uint64 { return m.hash }

// Base is where a log that starts now starts from.
func (m *Machine) Base() event.Base {
	return event.Base{Pos: m.pos, Now: m.page.Counters().Base, Traps: m.page.Counters().Traps}
}

// Clock is the guest's clock: the last value that it can have read, ns.
func (m *Machine) Clock() uint64 { return m.page.Counters().Derived() }

// Deadline is when the next timer is due, ns of guest time.
func (m *Machine) Deadline() (uint64, bool) { return m.Board.Deadline() }

// Waiting says that the guest has halted and no interrupt is there to wake it:
// it must not be run before an input made one.
func (m *Machine) Waiting() bool { return m.halted && !m.Board.Pending() }

// Ended is PowerOff or Reset when the guest has switched the machine off or
// reset it, and 0 before.
func (m *Machine) Ended() board.EffectKind { return m.off }

// Kick stops a running guest wherever it is; Run returns Async. Any thread may
// call it.
func (m *Machine) Kick() { m.core.Kick() }

// DropKick forgets a Kick that no run has answered.
func (m *Machine) DropKick() {
	if c, ok := m.core.(interface{ TakeKick() bool }); ok {
		c.TakeKick()
	}
}

// KickWhen kicks the guest when ctx ends. Behind stop no kick comes any more, so that
// the machine can be closed.
func (m *Machine) KickWhen(ctx context.Context) (stop func()) { return when(ctx, m.Kick) }

func when(ctx context.Context, kick func()) (stop func()) {
	kicked := make(chan struct{})
	prevent := context.AfterFunc(ctx, func() {
		kick()
		close(kicked)
	})
	return func() {
		if !prevent() {
			<-kicked
		}
	}
}

// RequestStop stops a running guest at its next counted trap. Any thread may
// call it.
func (m *Machine) RequestStop() { m.page.RequestStop() }

// TakeEffects returns what the guest did to the world since the last call.
func (m *Machine) TakeEffects() []board.Effect {
	e := m.effects
	m.effects = nil
	return e
}

// steppedFlags are RFLAGS' RF and TF.
const steppedFlags = 0x10100

// fold mixes an exit into the fingerprint.
func (m *Machine) fold(reason uint32, addr uint64, data []byte) {
	c := m.page.Counters()
	b := binary.LittleEndian.AppendUint64(m.scratch[:0], m.hash)
	b = binary.LittleEndian.AppendUint32(b, reason)
	b = binary.LittleEndian.AppendUint64(b, addr)
	b = binary.LittleEndian.AppendUint64(b, c.Traps)
	b = binary.LittleEndian.AppendUint64(b, c.Reads)
	b = append(b, data...)
	b = append(b, m.page.RegsBytes()...)
	// RFLAGS is the last register. Its RF and TF bits depend on whether the
	// host stepped over an instruction.
	flags := b[len(b)-8:]
	binary.LittleEndian.PutUint64(flags, binary.LittleEndian.Uint64(flags)&^steppedFlags)
	m.hash = xxh3.Hash(b)
	m.scratch = b
	m.step = Step{Reason: reason, Addr: addr, Data: value(data), Traps: c.Traps, Reads: c.Reads, Regs: *m.page.Regs()}
}

// foldEffects mixes what an exit or an input made leave into the fingerprint.
func (m *Machine) foldEffects(effects []board.Effect) {
	for i := range effects {
		e := &effects[i]
		b := binary.LittleEndian.AppendUint64(m.scratch[:0], m.hash)
		b = append(b, byte(e.Kind), byte(e.Disk), byte(e.Request.Op))
		b = binary.LittleEndian.AppendUint64(b, e.Request.ID)
		b = binary.LittleEndian.AppendUint64(b, e.Request.Sector)
		b = binary.LittleEndian.AppendUint64(b, uint64(e.Request.Len))
		if w := e.Offload.Word(); w != 0 {
			b = binary.LittleEndian.AppendUint64(b, w)
		}
		m.hash = m.hashOf(b, e.Request.Data, e.Data)
		m.scratch = b
	}
}

// hashOf hashes the concatenation of its arguments. Long payloads aren't copied for that.
func (m *Machine) hashOf(head, request, data []byte) uint64 {
	const short = 1024
	if len(request)+len(data) <= short {
		return xxh3.Hash(append(append(head, request...), data...))
	}
	m.hasher.Reset()
	for _, b := range [...][]byte{head, request, data} {
		_, _ = m.hasher.Write(b) // it never fails
	}
	return m.hasher.Sum64()
}
