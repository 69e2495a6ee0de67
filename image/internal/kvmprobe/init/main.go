// Command init is the only program of kvmprobe's guest. It says that Linux has booted, and then
// whether a guest of its own runs.
package main

import (
	"errors"
	"fmt"
	"os"
	"runtime"

	"golang.org/x/sys/unix"

	"github.com/duet-ft/duet/hvd/kvm"
	"github.com/duet-ft/duet/hvd/mem"
	"github.com/duet-ft/duet/hvd/vcpu"
)

func main() {
	if os.Getpid() != 1 {
		fmt.Fprintln(os.Stderr, "this is the first process of a guest")
		os.Exit(2)
	}
	say("booted")
	if err := runGuest(); err != nil {
		say("nested: " + err.Error())
	} else {
		say("nested: ok")
	}
}

func say(line string) {
	fmt.Printf("probe: <%s>\n", line)                 // the reader sees incomplete lines, too
	_ = unix.IoctlSetInt(unix.Stdout, unix.TCSBRK, 1) // tcdrain, since the kernel may stop next
}

// runGuest runs one HLT in a VM of the kind that lockstep uses.
func runGuest() error {
	runtime.LockOSThread()
	if err := errors.Join(os.MkdirAll("/dev", 0o755), unix.Mount("dev", "/dev", "devtmpfs", 0, "")); err != nil {
		return err
	}
	sys, err := kvm.Open()
	if err != nil {
		return errors.New("a guest gets neither VT-x nor AMD-V")
	}
	leaves, errLeaves := sys.SupportedCPUID()
	memory, err := mem.New(4 << 20)
	if err := errors.Join(errLeaves, err); err != nil {
		return err
	}
	vm, err := sys.NewVM(memory, 0, vcpu.AllowedMSRs)
	if err != nil {
		return err
	}
	cpu, err := vcpu.New(vm, memory, vcpu.Leaves(leaves))
	if err != nil {
		return err
	}
	var s kvm.State
	if err := cpu.State(&s); err != nil {
		return err
	}
	const hlt = 0xf4
	s.Sregs.CS.Base, s.Sregs.CS.Selector, s.Regs.RIP = 0, 0, 0
	if err := errors.Join(memory.Write(0, []byte{hlt}), cpu.SetState(&s)); err != nil {
		return err
	}
	for err = cpu.Run(); errors.Is(err, kvm.ErrInterrupted); {
		err = cpu.Run()
	}
	if err == nil && cpu.ExitReason() != kvm.ExitHLT {
		err = fmt.Errorf("a guest's guest has stopped with KVM's exit reason %d", cpu.ExitReason())
	}
	return err
}
