package machine

import (
	"encoding/binary"
	"fmt"

	"github.com/duet-ft/duet/hvd/kvm"
)

// cpuState is the CPU's state as it travels: kvm.State, and behind it the 8 bytes of SPEC_CTRL if the guest has that MSR.
type cpuState struct {
	kvm.State
	specCtrl []byte // little endian; empty without the MSR
}

func (s *cpuState) append(dst []byte) []byte { return append(s.Append(dst), s.specCtrl...) }

// cpuSize is the length of the encoding, in bytes.
func (m *Machine) cpuSize() int {
	if m.specCtrl {
		return kvm.StateSize + 8
	}
	return kvm.StateSize
}

func (m *Machine) decodeCPU(b []byte) (*cpuState, error) {
	if len(b) < m.cpuSize() {
		return nil, fmt.Errorf("a CPU state of %d bytes, want %d", len(b), m.cpuSize())
	}
	s := &cpuState{specCtrl: b[kvm.StateSize:m.cpuSize()]}
	_, err := s.Decode(b)
	return s, err
}

// readCPU reads the state of the CPU, which is settled.
func (m *Machine) readCPU(s *cpuState) error {
	if err := m.core.State(&s.State); err != nil || !m.specCtrl {
		return err
	}
	v, err := m.cpu.ReadMSR(kvm.MSRSpecCtrl)
	s.specCtrl = binary.LittleEndian.AppendUint64(nil, v)
	return err
}

func (m *Machine) writeCPU(s *cpuState) error {
	if err := m.core.SetState(&s.State); err != nil || !m.specCtrl {
		return err
	}
	return m.cpu.WriteMSR(kvm.MSRSpecCtrl, binary.LittleEndian.Uint64(s.specCtrl))
}
