package machine

import "github.com/duet-ft/duet/hvd/kvm"

// An NMI waits in the board until a position at which the CPU can take it. KVM could hold it, too,
// but on AMD it then single-steps the guest over IRET, as the search for a point does.

// readyForNMI returns the CPU's state if an NMI waits and the CPU can take it now, and else nil.
// The access of the last exit must be finished.
func (m *Machine) readyForNMI() (*kvm.State, error) {
	if !m.Board.NMIPending() {
		return nil, nil
	}
	s := new(kvm.State)
	if err := m.core.State(s); err != nil || !s.TakesNMI() {
		return nil, err
	}
	return s, nil
}

// injectNMI delivers a waiting NMI at the next entry, if the CPU can take it.
func (m *Machine) injectNMI() (injected bool, err error) {
	s, err := m.readyForNMI()
	if s == nil {
		return false, err
	}
	m.Board.AckNMI()
	s.InjectNMI()
	return true, m.core.SetState(s)
}
