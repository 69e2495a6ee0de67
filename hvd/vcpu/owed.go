package vcpu

import "github.com/duet-ft/duet/hvd/kvm"

// Intel's processors don't enter a guest that single-steps itself and stands in a shadow, unless its trap is noted as pending
// (Intel SDM volume 3, "Checks on Guest Non-Register State"). KVM has no way to read or write that note. So a CPU that is given such a
// state keeps the shadow to itself, and lets no interrupt in before the next instruction. The trap comes behind that one all the same.

// State is kvm's, with the shadow that is kept here.
func (c *CPU) State(s *kvm.State) error {
	if err := c.VCPU.State(s); err != nil {
		return err
	}
	if c.owed != 0 {
		s.SetShadow(c.owed)
	}
	return nil
}

// SetState is kvm's, but for a shadow that the processor wouldn't take.
func (c *CPU) SetState(s *kvm.State) error {
	if c.owed = 0; !c.Intel() || s.Regs.RFLAGS&flagTF == 0 || s.Shadow() == 0 {
		return c.VCPU.SetState(s)
	}
	bare := *s
	c.owed = s.Shadow()
	bare.SetShadow(0)
	return c.VCPU.SetState(&bare)
}

// Ready says whether Interrupt may be called.
func (c *CPU) Ready() bool { return c.owed == 0 && c.VCPU.Ready() }

// leaveOwed executes the instruction in the shadow that is kept here; exited says that it made an exit.
func (c *CPU) leaveOwed() (exited bool, err error) {
	defer c.SetWindow(c.Window())
	c.SetWindow(false)
	exited, err = c.ownStep()
	if before := exited && c.ExitReason() == kvm.ExitTrap && c.HardwareReason() == kvm.KindWrite; !before {
		c.owed = 0
	}
	return exited, err
}
