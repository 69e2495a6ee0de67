package machine

import (
	"errors"
	"fmt"

	"github.com/duet-ft/duet/hvd/kvm"
	"github.com/duet-ft/duet/hvd/mem"
	"github.com/duet-ft/duet/hvd/vcpu"
)

// Core executes a machine's guest: KVM's virtual CPU, or a model in tests. All that an exit says,
// and all that answers it, lies in the run page. The methods are described at vcpu.CPU and kvm.VM.
// All but Kick belong to the machine's thread.
type Core interface {
	Page() *kvm.RunPage
	Enter() error
	Finish() (exited bool, err error)
	Kick()

	Ready() bool
	Interrupt(vector uint8) error

	State(*kvm.State) error
	SetState(*kvm.State) error
	SetCPUID([]kvm.CPUID) error

	// LogDirty and TakeDirty are also called by another goroutine, while the guest runs.
	LogDirty(on bool) error
	TakeDirty(set []uint64) error

	Close() error
}

// Host makes cores. Flags and leaves are those of kvm.System.
type Host interface {
	Supported() uint64
	SupportedCPUID() ([]kvm.CPUID, error)
	NewCore(m *mem.Memory, flags uint64, msrs []uint32, leaves []kvm.CPUID) (Core, error)
}

// KVM is the Host of real guests.
type KVM struct{ *kvm.System }

// NewCore implements Host.
func (k KVM) NewCore(m *mem.Memory, flags uint64, msrs []uint32, leaves []kvm.CPUID) (Core, error) {
	vm, err := k.NewVM(m, flags, msrs)
	if err != nil {
		return nil, err
	}
	cpu, err := vcpu.New(vm, m, leaves)
	if err != nil {
		return nil, errors.Join(err, vm.Close())
	}
	return &kvmCore{cpu, vm}, nil
}

type kvmCore struct {
	*vcpu.CPU
	*kvm.VM
}

func (c *kvmCore) Page() *kvm.RunPage { return &c.RunPage }

func (c *kvmCore) Close() error { return errors.Join(c.CPU.Close(), c.VM.Close()) }

// settle finishes the access of the last exit, where no further exit may follow.
func (m *Machine) settle() error {
	exited, err := m.core.Finish()
	if err == nil && exited {
		return fmt.Errorf("settling the virtual CPU: it left with exit %d", m.page.ExitReason())
	}
	return err
}
