package vcpu

import "github.com/duet-ft/duet/hvd/kvm"

// Debug runs the guest like Enter, with each INT3 an exit (kvm.ExitDebug) and,
// with step, for one instruction at the most: kvm.ExitDebug again, unless the
// instruction makes a counted exit. What is stepped isn't interrupted by a Kick.
// A guest that single-steps itself gets its own trap at the next entry.
func (c *CPU) Debug(step bool) (err error) {
	if !c.tcg { // there, INT3 makes no exit
		if err := c.Breakpoints(true); err != nil {
			return err
		}
		defer func() {
			if e := c.Breakpoints(false); err == nil {
				err = e
			}
		}()
	}
	if !step {
		return c.Enter()
	}
	one := c.Step
	if c.Regs().RFLAGS&flagTF != 0 {
		one = c.ownStep
	}
	if c.Intel() && c.Window() && c.Regs().RFLAGS&flagTF == 0 {
		one = c.stepInShadow
	}
	if c.owed != 0 {
		one = c.leaveOwed
	}
	exited, err := one()
	if err != nil || !exited {
		return err
	}
	early, err := c.skipShadow()
	if early {
		c.OverrideExitReason(kvm.ExitDebug) // nothing but steps was made
	}
	return err
}

// stepInShadow is Step while a window is asked for. On Intel, KVM clears the shadow of a guest that it steps (vmx_vcpu_run), so the window
// would open one instruction early. It isn't asked for during that instruction.
func (c *CPU) stepInShadow() (exited bool, err error) {
	_, shadow, err := c.Mode()
	if err != nil {
		return false, err
	}
	defer c.SetWindow(true)
	c.SetWindow(!shadow)
	return c.Step()
}
