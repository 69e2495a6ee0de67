package smp

import (
	"errors"
	"fmt"
	"slices"

	"github.com/duet-ft/duet/hvd/internal/checkpoint"
)

// The pause of a checkpoint is the work of the CPUs' own threads. They have nothing else to do, their
// caches have the guest's pages, and KVM makes any other thread wait to load a CPU's state.
//
//	each thread  stops its CPU; once all stand, reads its state
//	the last     saves the board, takes the written pages from the rings, divides them
//	each thread  compares its part; a few pages are left to the one that has divided them
//	the last     write-protects the pages that don't stay hot, and wakes the caller

// step is work for the threads of stopped CPUs.
type step struct {
	each func(cpu int) // on each thread, without the lock
	then func() *step  // on the last one, with the lock; it returns the next step or nil
	left int           // threads that haven't finished each
}

// together stops the CPUs, and has their threads do the steps. It releases the lock meanwhile, as
// Stop does. A machine that isn't started has no threads, and the caller does all.
func (m *Machine) together(s *step) {
	if !m.started {
		for ; s != nil; s = s.then() {
			for i := range m.threads {
				s.each(i)
			}
		}
		return
	}
	m.Hold()
	for m.begin(s); m.step != nil; {
		m.halted.Wait()
	}
}

func (m *Machine) begin(s *step) {
	if m.step = s; s != nil {
		s.left = len(m.threads)
	}
	m.tellStopped()
}

// tellStopped wakes those who wait for all CPUs to stand, if they do.
func (m *Machine) tellStopped() {
	switch {
	case !m.stands():
	case m.step != nil:
		m.changed.Broadcast()
	default:
		m.halted.Broadcast()
	}
}

// stands reports whether all CPUs have stopped. Until then one of them may still interrupt another.
func (m *Machine) stands() bool {
	return !slices.ContainsFunc(m.threads, func(t *thread) bool { return !t.stopped })
}

// work does a stopped thread's part of the present step, and reports whether there was one.
func (m *Machine) work(cpu int) bool {
	t, s := m.threads[cpu], m.step
	if s == nil || s == t.did || !m.stands() {
		return false
	}
	t.did = s
	m.Unlock()
	s.each(cpu)
	m.Lock()
	if s.left--; s.left == 0 {
		m.begin(s.then())
	}
	return true
}

// readCPUs stops the CPUs, has each read its state, and goes on with then, unless one has failed.
func (m *Machine) readCPUs(then func() *step) error {
	m.together(&step{
		each: func(i int) { m.threads[i].readErr = m.threads[i].ReadState() },
		then: func() *step {
			for _, t := range m.threads {
				m.fail(t.readErr)
			}
			if m.failed != nil {
				return nil
			}
			return then()
		},
	})
	return m.failed
}

// Reader is what a secondary can read.
type Reader struct {
	Format int    // see checkpoint.Format
	Layout string // of its board
}

// Reads is what this machine reads as a secondary.
func (m *Machine) Reads() Reader { return Reader{checkpoint.Format, m.Board.Layout()} }

// BeginCheckpoints begins a log in a stopped machine whose secondary has the same memory. The caller
// encodes each checkpoint that it captures.
func (m *Machine) BeginCheckpoints(to Reader) (*checkpoint.Encoder, error) {
	if err := m.LogDirty(true); err != nil {
		return nil, err
	}
	m.encoder = checkpoint.NewEncoder(m.Memory.Bytes(), m.Hashes(), to.Format, m.extension != nil)
	m.binary = to.Layout == m.Board.Layout()
	return m.encoder, nil
}

// EndCheckpoints write-protects the pages that the log has left writable, in a stopped machine.
// Without a log, every write has to be logged again.
func (m *Machine) EndCheckpoints() error {
	enc := m.encoder
	if m.encoder = nil; enc == nil || m.extension == nil {
		return nil
	}
	m.extension.Collect()
	m.written = enc.AppendHot(m.Memory.TakePages(m.written[:0]))
	return m.extension.Protect(m.written)
}

// harvest empties the rings while the CPUs run. Within a log the pages stay writable until the next
// checkpoint, which has them anyway.
func (m *Machine) harvest() error {
	if m.encoder == nil || m.extension == nil {
		return m.cores.Harvest()
	}
	m.extension.Collect()
	return m.extension.Protect(nil)
}

// ErrTooLarge says that no secondary would take the checkpoint. The machine is as it was.
var ErrTooLarge = errors.New("the checkpoint is too large")

// Capture stops the CPUs, fills in the state of a checkpoint, and has the log's encoder take its
// pages. The encoder must be done with the last one. The CPUs stand afterwards.
func (m *Machine) Capture(c *checkpoint.Checkpoint) (activity Activity, err error) {
	finish := func() *step {
		if cold := m.encoder.Finish(); m.extension != nil {
			err = m.extension.Protect(cold)
		}
		return nil
	}
	failed := m.readCPUs(func() *step {
		if activity, err = m.takeWritten(c); err != nil {
			return nil
		}
		if m.encoder.Plan(m.written, len(m.threads)) > 1 {
			return &step{each: m.encoder.Compare, then: finish}
		}
		m.encoder.Compare(0)
		return finish()
	})
	return activity, errors.Join(failed, err)
}

// takeWritten saves the state, and then takes the pages: KVM may write to memory when it is asked
// for a state.
func (m *Machine) takeWritten(c *checkpoint.Checkpoint) (activity Activity, err error) {
	if c.State, activity, err = m.save(c.State, m.binary); err != nil {
		return activity, err
	}
	if m.extension != nil {
		m.extension.AwaitIdle(false)
		m.extension.Collect()
	} else if err := m.cores.Harvest(); err != nil {
		return activity, err
	}
	if c.Logged = m.Dirty(); c.Logged > checkpoint.MaxPages || len(c.State) > checkpoint.MaxState {
		return activity, fmt.Errorf("%w: %d pages, and %d bytes of state", ErrTooLarge, c.Logged, len(c.State))
	}
	m.written = m.Memory.TakePages(m.written[:0])
	return activity, nil
}

// AwaitIdle reports whether all CPUs have halted. If not, the last one to halt makes an
// exit, after which TakeIdle is true. known is false where the kernel tells neither.
func (m *Machine) AwaitIdle() (idle, known bool) {
	if m.extension == nil {
		return false, false
	}
	return m.extension.AwaitIdle(true), true
}

// TakeIdle reports whether that exit has come since the last call.
func (m *Machine) TakeIdle() (came bool) {
	came, m.idled = m.idled, false
	return came
}
