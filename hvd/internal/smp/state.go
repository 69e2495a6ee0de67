package smp

import (
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/duet-ft/duet/hvd/event"
	"github.com/duet-ft/duet/hvd/internal/checkpoint"
	"github.com/duet-ft/duet/hvd/lockstep"
	"github.com/duet-ft/duet/hvd/machine"
	"github.com/duet-ft/duet/hvd/mem"
)

// A machine's state is all but its memory. What has a fixed size comes first, so that two states
// differ in few bytes.
//
//	u8   how the guest has ended, or 0
//	u64  the guest's time in ns
//	u32  length of the next, little endian
//	     the CPUs and their clocks (Cores.Save)
//	     the board, JSON
const stateHeader, clockAt, lengthAt = 13, 1, 9

var errEnded = [endings]error{
	poweredOff: lockstep.ErrPowerOff, reset: lockstep.ErrReset,
	tripleFault: fmt.Errorf("%w: triple fault", lockstep.ErrStopped),
}

// save appends the state of a stopped machine whose effects are taken.
func (m *Machine) save(dst []byte) ([]byte, Activity, error) {
	dst = binary.LittleEndian.AppendUint64(append(dst[:0], byte(m.ended)), uint64(time.Since(m.zero)))
	dst, activity, err := m.cores.Save(append(dst, 0, 0, 0, 0))
	if err != nil {
		return nil, activity, err
	}
	binary.LittleEndian.PutUint32(dst[lengthAt:], uint32(len(dst)-stateHeader))
	devices, err := m.Board.State()
	return append(dst, devices...), activity, err
}

func splitState(state []byte) (ended ending, cores, devices []byte, err error) {
	if len(state) < stateHeader || ending(state[0]) >= endings || int(binary.LittleEndian.Uint32(state[lengthAt:])) > len(state)-stateHeader {
		return 0, nil, nil, errors.New("the machine's state is malformed")
	}
	rest, n := state[stateHeader:], binary.LittleEndian.Uint32(state[lengthAt:])
	return ending(state[0]), rest[:n], rest[n:], nil
}

// Look says what the CPUs of a stopped machine were doing.
func (m *Machine) Look() (Activity, error) {
	_, activity, err := m.cores.Save(nil)
	return activity, err
}

// LogDirty switches the tracking of written pages on or off, in a stopped machine. Either way no
// page is dirty afterwards.
func (m *Machine) LogDirty(on bool) error {
	err := errors.Join(m.cores.Harvest(), m.log.Now(on))
	m.Memory.ForgetDirty()
	return err
}

// RequestLog is as in machine.Machine.
func (m *Machine) RequestLog(on bool) { m.log.Request(on) }

// AwaitLog is as in machine.Machine. It needs no lock.
func (m *Machine) AwaitLog() { m.log.Wait() }

// TakeDirty merges the pages written since the last call into set: the rounds of a state transfer.
func (m *Machine) TakeDirty(set []uint64) error {
	err := m.cores.Harvest()
	m.Memory.TakeDirty(set)
	return err
}

// Dirty is the number of pages written since the last checkpoint, but for those still in the rings.
func (m *Machine) Dirty() int { return int(m.Memory.Marked()) }

// Capture fills in the state and the pages of a checkpoint, and reuses its buffers. The machine is
// stopped, and its effects are taken.
func (m *Machine) Capture(c *checkpoint.Checkpoint) (activity Activity, err error) {
	if c.State, activity, err = m.save(c.State); err != nil {
		return activity, err
	}
	if err := m.cores.Harvest(); err != nil { // last: KVM may write to memory when it is asked for a state
		return activity, err
	}
	if m.Dirty() > checkpoint.MaxPages || len(c.State) > checkpoint.MaxState {
		return activity, fmt.Errorf("%w: %d pages, and %d bytes of state", ErrTooLarge, m.Dirty(), len(c.State))
	}
	c.Pages = m.Memory.TakePages(c.Pages[:0])
	c.Content = slices.Grow(c.Content[:0], len(c.Pages)*mem.PageSize)
	for _, page := range c.Pages {
		c.Content = append(c.Content, m.Memory.Page(page)...)
	}
	return activity, nil
}

// ErrTooLarge says that no secondary would take the checkpoint. The machine is as it was.
var ErrTooLarge = errors.New("the checkpoint is too large")

// Snapshot captures all but the memory of a stopped machine whose effects are taken. The field CPU
// has the whole state; the others are lockstep's.
func (m *Machine) Snapshot() (*machine.Snapshot, error) {
	state, _, err := m.save(nil)
	return &machine.Snapshot{CPU: state}, err
}

// Base is where a log begins. One of checkpoints has no positions.
func (m *Machine) Base() event.Base { return event.Base{} }

// Restore makes the machine, whose memory is in place, the one that was captured. It has KVM take
// the state once, so that a refusal shows now and not in a failover.
func (m *Machine) Restore(s *machine.Snapshot) error {
	m.Keep(s.CPU)
	if err := m.Settle(); err != nil {
		return err
	}
	_, cores, _, _ := splitState(m.kept)
	return m.cores.Load(cores, 0)
}

// Keep notes the state of a checkpoint that has just arrived. It stays bytes until Settle and
// Start: to load it takes time, and starts the APICs' timers.
func (m *Machine) Keep(state []byte) { m.kept, m.arrived = append(m.kept[:0], state...), time.Now() }

// Clock is the guest's time in the state that was kept last, in ns.
func (m *Machine) Clock() uint64 {
	if len(m.kept) < stateHeader {
		return 0
	}
	return binary.LittleEndian.Uint64(m.kept[clockAt:])
}

// Settle gives the board the state that was kept last.
func (m *Machine) Settle() error {
	if m.kept == nil {
		return nil
	}
	ended, _, devices, err := splitState(m.kept)
	if err != nil {
		return err
	}
	m.ended = ended
	return m.Board.Restore(devices)
}

// resume loads the CPUs of a settled machine. The guest's time is that of the checkpoint plus this
// host's monotonic time since it arrived. Nothing later than the checkpoint has left the primary, so
// nobody sees time go back, whatever the hosts' dates are.
func (m *Machine) resume() error {
	if m.kept == nil {
		if m.zero.IsZero() {
			m.zero = time.Now()
		}
		return nil
	}
	_, cores, _, err := splitState(m.kept)
	if err != nil {
		return err
	}
	m.zero = m.arrived.Add(-time.Duration(m.Clock()))
	m.kept = nil
	// KVM may have taken an EOI that it had yet to report, and no ioctl tells. Without it the pin would
	// never interrupt again; with one too many it only interrupts twice.
	for _, message := range m.Board.LevelMessages(nil) {
		m.Board.EOI(uint8(message.Data))
	}
	return m.cores.Load(cores, time.Since(m.arrived))
}
