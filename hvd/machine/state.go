package machine

import (
	"encoding/binary"
	"encoding/json"
	"fmt"
	"slices"

	"github.com/zeebo/xxh3"

	"github.com/duet-ft/duet/hvd/board"
	"github.com/duet-ft/duet/hvd/kvm"
	"github.com/duet-ft/duet/hvd/lockstep"
	"github.com/duet-ft/duet/hvd/mem"
	"github.com/duet-ft/duet/hvd/transfer"
)

// Snapshot is everything of a machine but its memory, at a position where no
// interrupt has been injected yet.
type Snapshot struct {
	Position    uint64          `json:"position"`
	Fingerprint uint64          `json:"fingerprint"`
	Halted      bool            `json:"halted"`
	Behind      bool            `json:"behind,omitempty"` // a Behind entry was applied
	Ended       uint8           `json:"ended,omitempty"`  // see Machine.Ended
	Counters    kvm.Counters    `json:"counters"`
	Every       uint64          `json:"every"` // ticks between two harvests
	CPUID       []kvm.CPUID     `json:"cpuid"`
	CPU         []byte          `json:"cpu"` // cpuState.append
	Board       json.RawMessage `json:"board"`
	Window      Sweep           `json:"window"`
	Logged      *Logged         `json:"logged,omitempty"` // of Peek, inside a log
}

// Snapshot captures the machine between two runs.
func (m *Machine) Snapshot() (*Snapshot, error) {
	if m.entered {
		return nil, fmt.Errorf("the machine is inside exit %d", m.pos+1)
	}
	if err := m.finish(); err != nil {
		return nil, err
	}
	var s cpuState
	if err := m.readCPU(&s); err != nil {
		return nil, err
	}
	b, err := m.Board.State()
	if err != nil {
		return nil, err
	}
	// Stop and Fresh are the host's, not the guest's, and another thread may be writing Stop.
	p := m.page.Counters()
	c := kvm.Counters{
		Traps: p.Traps, Stop: lockstep.Free, Base: p.Base, Step: p.Step, Reads: p.Reads, Cap: p.Cap,
		Kinds: p.Kinds, Set: p.Set,
	}
	return &Snapshot{
		Position: m.pos, Fingerprint: m.hash, Halted: m.halted, Behind: m.behind, Ended: uint8(m.off),
		Counters: c, Every: m.every, CPUID: m.cpuid, CPU: s.append(nil), Board: b, Window: m.window,
	}, nil
}

// finish brings the machine to the end of an instruction. One that makes
// several exits makes them here.
func (m *Machine) finish() error {
	for {
		if exited, err := m.Finish(); err != nil || !exited {
			return err
		}
	}
}

// Finish completes the access of the last exit without entering the guest. If the instruction
// makes a further exit, that one is counted and answered, and a replica reaches it by Run.
// Otherwise the machine is between two instructions; in a log a Digest entry must come next,
// at which the replica completes the access, too.
//
// KVM breaks a string instruction off after 1,024 items, which bounds the further exits.
func (m *Machine) Finish() (exited bool, err error) {
	if exited, err = m.core.Finish(); err != nil || !exited {
		return false, err
	}
	// What inject does on the replica's way to this exit.
	m.page.SetCR8(m.Board.CR8())
	if !m.Board.Pending() && !m.Board.NMIPending() {
		m.Board.OfferEOI(false, m.behind)
	}
	m.digest = nil
	_, err = m.exit(m.page.ExitReason())
	return true, err
}

// Restore makes the machine, whose memory is in place, the one that was
// captured.
func (m *Machine) Restore(s *Snapshot) error {
	state, err := m.decodeCPU(s.CPU)
	if err != nil {
		return err
	}
	if err := m.core.SetCPUID(s.CPUID); err != nil {
		return fmt.Errorf("the other host has another CPU: %w", err)
	}
	m.cpuid = s.CPUID
	if err := m.writeCPU(state); err != nil {
		return err
	}
	if err := m.Board.Restore(s.Board); err != nil {
		return err
	}
	*m.page.Counters() = s.Counters
	m.every = max(1, s.Every)
	m.pos, m.hash, m.halted, m.off = s.Position, s.Fingerprint, s.Halted, board.EffectKind(s.Ended)
	m.entered, m.whole, m.behind, m.window = false, true, s.Behind, s.Window
	m.window.xsave = m.processor.XSAVE()
	return m.settle()
}

// A resync's data: the layout of event.Resync's bytes, as one block of
// hvd/transfer's: a head, little endian, and pages.
//
//	traps, base, reads  u64 each
//	kinds               kvm.Kinds x u64
//	CPU state           see cpuState

// Capture stops the clockwork where the guest is now, in the middle of its run
// from one exit to the next: the state there becomes a Resync entry's data,
// and counts as an exit. Only a primary calls it, after Async.
func (m *Machine) Capture() ([]byte, error) { return m.AppendCapture(nil) }

// AppendCapture is Capture into a buffer of the caller's, such as the log's.
func (m *Machine) AppendCapture(dst []byte) ([]byte, error) {
	if err := m.settle(); err != nil {
		return nil, err
	}
	var s cpuState
	if err := m.readCPU(&s); err != nil {
		return nil, err
	}
	if err := m.collect(); err != nil {
		return nil, err
	}
	c := m.page.Counters()
	head := binary.LittleEndian.AppendUint64(make([]byte, 0, resyncCounters+m.cpuSize()), c.Traps)
	head = binary.LittleEndian.AppendUint64(head, c.Base)
	head = binary.LittleEndian.AppendUint64(head, c.Reads)
	for _, n := range c.Kinds {
		head = binary.LittleEndian.AppendUint64(head, n)
	}
	data := transfer.AppendDelta(dst, s.append(head), mem.PageSet(m.dirty), m.Memory.Page, &m.memo)
	m.forgetWritten()
	m.resynced(&s)
	return data, nil
}

// Break counts where the guest was interrupted as an exit, without a log: what
// Capture does for a machine that runs alone.
func (m *Machine) Break() error {
	if err := m.settle(); err != nil {
		return err
	}
	m.between()
	return nil
}

// Inside reports whether the guest was interrupted on its way to an exit.
func (m *Machine) Inside() bool { return m.entered }

// between makes a position of where the guest stands, between two instructions.
func (m *Machine) between() {
	m.pos++
	m.entered, m.halted, m.whole, m.behind, m.digest = false, false, true, false, nil
	m.promised = false
	m.takeCR8()
	m.Board.TakeEOI()
}

// resynced counts a resync as the exit that it is.
func (m *Machine) resynced(s *cpuState) {
	m.between()
	b := binary.LittleEndian.AppendUint64(nil, m.hash)
	b = binary.LittleEndian.AppendUint64(b, s.Regs.RIP)
	m.hash = xxh3.Hash(s.append(b))
	if m.logged {
		m.trail.drop(Crumb{Position: m.pos, Fingerprint: m.hash, RIP: s.Regs.RIP})
	}
}

// resyncCounters is where the CPU's state begins in the head of a resync.
const resyncCounters = (3 + kvm.Kinds) * 8

// resync is Capture's other side. What this copy has written since the last
// harvest must be among what arrives; else the memories differ somewhere, and
// applying the delta would bury that. Page tables are let through, for a
// processor writes accessed bits to them when it likes; the memory window hashes
// what else is in them.
func (m *Machine) resync(data []byte) error {
	// The primary had injected this position's interrupt before it stopped, and
	// an access that is still to be finished would write to the new state.
	exited, err := m.inject()
	if err == nil && !exited {
		exited, err = m.core.Finish()
	}
	if err != nil {
		return err
	}
	if exited {
		return m.early("exit", "resync")
	}
	if err := m.collect(); err != nil {
		return err
	}
	// Before anything is changed: a copy that has diverged may have to go on by itself.
	left, err := notAmong(m.dirty, data, m.Memory)
	if err != nil {
		return err
	}
	if len(left) > 0 {
		return m.diverged("pages", fmt.Sprintf("%d pages were written here but not there, the first are pages %#x",
			len(left), left[:min(8, len(left))]))
	}
	head, err := transfer.ApplyDelta(data, resyncCounters+m.cpuSize(), m.Memory.Pages(), &m.memo, func(page int, b []byte) {
		copy(m.Memory.Page(page), b)
		m.wrote(page)
	})
	if err != nil {
		return err
	}
	s, err := m.decodeCPU(head[resyncCounters:])
	if err != nil {
		return err
	}
	if err := m.writeCPU(s); err != nil {
		return err
	}
	c := m.page.Counters()
	c.Traps, c.Base, c.Reads = word(head, 0), word(head, 1), word(head, 2)
	for i := range c.Kinds {
		c.Kinds[i] = word(head, 3+i)
	}
	if err := m.settle(); err != nil {
		return err
	}
	// The pages just written are in KVM's log only if the guest wrote them;
	// ours are marked nowhere. Forget what was collected: both copies begin
	// anew here.
	m.forgetWritten()
	m.resynced(s)
	return nil
}

// notAmong are the pages of a set that a delta doesn't bring, but for page tables.
func notAmong(set []uint64, delta []byte, memory *mem.Memory) ([]int, error) {
	arrive, err := transfer.Pages(delta, memory.Pages())
	if err != nil {
		return nil, err
	}
	left := slices.Clone(set)
	for _, p := range arrive {
		left[p/64] &^= 1 << (p % 64)
	}
	return slices.DeleteFunc(mem.PageSet(left), memory.MayBeTable), nil
}

// early answers an exit that this copy makes where its primary's guest ran on, and says
// that it has diverged. It stands behind that exit then, should it have to go on by
// itself.
func (m *Machine) early(kind, before string) error {
	if _, err := m.exit(m.page.ExitReason()); err != nil {
		return err
	}
	return m.diverged(kind, "an exit comes before the primary's "+before)
}

func word(b []byte, i int) uint64 { return binary.LittleEndian.Uint64(b[8*i:]) }
