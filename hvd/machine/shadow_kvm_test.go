package machine

import (
	"encoding/binary"
	"errors"
	"runtime"
	"testing"

	"github.com/duet-ft/duet/hvd/kvm"
	"github.com/duet-ft/duet/hvd/kvm/kvmtest"
)

// ownSteps is MOV SS, INC R13, INC R14 and a loop, and at 10h a handler that
// counts at 200000h.
var ownSteps = []byte{
	0x8e, 0xd0, 0x49, 0xff, 0xc5, 0x49, 0xff, 0xc6, 0xeb, 0xfe, 0, 0, 0, 0, 0, 0,
	0x48, 0xff, 0x04, 0x25, 0x00, 0x00, 0x20, 0x00, 0x48, 0xcf, // inc qword [200000h]; iretq
}

// TestShadowUnderOwnSteps: a guest that single-steps itself was interrupted
// behind MOV SS. A window opens behind the next instruction and its trap, though
// QEMU forgets the shadow, and the guest loses nothing. Intel's processor isn't given that
// state, which it would refuse.
func TestShadowUnderOwnSteps(t *testing.T) {
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	const text, idt, debug = 0x100000, 0xc000, 1
	m := newTiny(t, ownSteps)
	handler := uint64(text + 0x10)
	if err := m.Memory.PutUint64(idt+16*debug, handler&0xffff|0x10<<16|0x8e<<40|handler>>16<<48); err != nil {
		t.Fatal(err)
	}
	var s kvm.State
	if err := m.cpu.State(&s); err != nil {
		t.Fatal(err)
	}
	s.Sregs.IDT = kvm.Table{Base: idt, Limit: 0xfff}
	s.Regs.RIP, s.Regs.RAX, s.Regs.RFLAGS = text+2, 0x18, 2|1<<9|flagTF
	const shadow, validShadow = 11, 20 // of struct kvm_vcpu_events
	s.Events[shadow] = 1
	s.Events[validShadow] |= 4
	if err := m.cpu.SetState(&s); err != nil {
		t.Fatal(err)
	}
	if err := m.cpu.Settle(); err != nil {
		t.Fatal(err)
	}
	var loaded kvm.State
	if err := errors.Join(m.cpu.VCPU.State(&loaded), m.cpu.State(&s)); err != nil {
		t.Fatal(err)
	}
	if m.cpu.Intel() && loaded.Shadow() != 0 || s.Shadow() == 0 || m.cpu.Ready() {
		t.Errorf("the shadow is %d, and %d for KVM; ready for an interrupt: %v", s.Shadow(), loaded.Shadow(), m.cpu.Ready())
	}
	m.cpu.SetWindow(true)
	if err := m.cpu.Enter(); err != nil {
		t.Fatal(err)
	}
	r := m.cpu.Regs()
	if m.cpu.ExitReason() != kvm.ExitIRQWindowOpen || r.RIP != text+5 || r.RFLAGS&flagTF == 0 || r.R13 != 1 || r.R14 != 0 {
		t.Errorf("exit %d at %#x with flags %#x, R13 %d, R14 %d; want a window at %#x", m.cpu.ExitReason(), r.RIP, r.RFLAGS, r.R13, r.R14, text+5)
	}
	b, err := m.Memory.View(0x200000, 8)
	if err != nil {
		t.Fatal(err)
	}
	if n := binary.LittleEndian.Uint64(b); n != 1 {
		t.Errorf("the guest's handler ran %d times, want once", n)
	}
}

// TestShadowUnderSteps: a guest that its host steps gets its window where it does at full speed, behind the instruction that follows STI.
func TestShadowUnderSteps(t *testing.T) {
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	for _, step := range []bool{false, true} {
		m := newTiny(t, []byte{0x90, 0xfb, 0x49, 0xff, 0xc5, 0x49, 0xff, 0xc6, 0xeb, 0xfe}) // nop; sti; inc r13; inc r14; jmp $
		m.cpu.SetWindow(true)
		for range 6 {
			if must(t, m.cpu.Debug(step)); m.cpu.ExitReason() != kvm.ExitDebug {
				break
			}
		}
		if r := m.cpu.Regs(); m.cpu.ExitReason() != kvm.ExitIRQWindowOpen || r.R13 != 1 || r.R14 != 0 {
			t.Errorf("by steps %v: exit %d at %#x with R13 %d, R14 %d", step, m.cpu.ExitReason(), r.RIP, r.R13, r.R14)
		}
	}
}

// TestNoShadowInPrograms: a program under a debugger stands behind a byte that looks like STI, which it may not execute. Its window opens
// right there, as released recordings have it.
func TestNoShadowInPrograms(t *testing.T) {
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	m := newTiny(t, []byte{0x48, 0x89, 0xfb, 0xeb, 0xfe}) // mov rbx,rdi; jmp $
	var s kvm.State
	must(t, m.cpu.State(&s))
	for _, segment := range []*kvm.Segment{&s.Sregs.CS, &s.Sregs.SS} {
		segment.Selector, segment.DPL = segment.Selector|3, 3
	}
	s.Regs.RIP, s.Regs.RFLAGS = s.Regs.RIP+3, 2|1<<9|flagTF
	must(t, m.cpu.SetState(&s))
	m.cpu.SetWindow(true)
	must(t, m.cpu.Enter())
	if at := m.cpu.Regs().RIP; m.cpu.ExitReason() != kvm.ExitIRQWindowOpen || at != s.Regs.RIP {
		t.Errorf("exit %d at %#x, want a window at %#x", m.cpu.ExitReason(), at, s.Regs.RIP)
	}
}

// TestSpinInShadow: a guest that waits for its interrupt by a jump to itself, right behind STI, gets its window.
func TestSpinInShadow(t *testing.T) {
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	m := newTiny(t, []byte{0xfb, 0xeb, 0xfe}) // sti; jmp $
	m.cpu.SetWindow(true)
	must(t, m.cpu.Enter())
	if at := m.cpu.Regs().RIP; m.cpu.ExitReason() != kvm.ExitIRQWindowOpen || at != kvmtest.Text+1 {
		t.Errorf("exit %d at %#x, want a window at the jump", m.cpu.ExitReason(), at)
	}
}
