package machine

import (
	"fmt"
	"runtime"
	"slices"
	"strings"
	"testing"

	"github.com/duet-ft/duet/hvd/kvm"
	"github.com/duet-ft/duet/hvd/kvm/kvmtest"
	"github.com/duet-ft/duet/hvd/vcpu"
)

// encodings are the instructions that shadowed names. RCX and the word at RBX hold the stack's selector, RSI the page tables.
var encodings = map[string][]byte{
	"sti": {0xfb}, "cli": {0xfa}, "hlt": {0xf4}, "inc": {0x49, 0xff, 0xc5}, "out": {0xe6, 0x80}, "rdtsc": {0x0f, 0x31},
	"mov ss": {0x8e, 0xd1}, "load ss": {0x8e, 0x13}, "mov cr3": {0x0f, 0x22, 0xde}, "pushf": {0x9c}, "popf": {0x9d},
	"rep stosb": {0xf3, 0xaa}, "loop": {0xe2, 0xfe}, "ud2": {0x0f, 0x0b}, "syscall": {0x0f, 0x05}, "spin": {0xeb, 0xfe},
}

// shadowed are programs that switch interrupts on.
var shadowed = []string{
	"sti", "sti, sti", "sti, sti, sti", "sti, cli, sti", "sti, mov ss", "sti, mov ss, mov ss", "mov ss, sti",
	"sti, hlt", "sti, out", "sti, rdtsc", "sti, mov cr3", "sti, rep stosb", "sti, loop",
	"sti, load ss", "sti, pushf", "pushf, sti, popf, sti", "sti, ud2", "sti, syscall",
}

// lostInQEMU are the cases in which hvd/vcpu can't replace the shadow that QEMU 7.2 loses. SYSCALL
// is an invalid opcode here.
var lostInQEMU = []string{
	"sti, pushf", "sti, load ss", "sti, ud2", "sti, syscall",
	"stepping: sti, load ss", "stepping: sti, ud2", "stepping: sti, syscall", "stepping: sti, rdtsc", "stepping: sti, mov cr3",
}

// noteTrap is the handler of the single-step trap, which folds where the guest was into R9: imul r9,r9,31; add r9,[rsp]; iretq.
var noteTrap = []byte{0x4d, 0x6b, 0xc9, 0x1f, 0x4c, 0x03, 0x0c, 0x24, 0x48, 0xcf}

// skipFault is the handler of an invalid opcode, which goes on behind it: add qword [rsp],2; iretq.
var skipFault = []byte{0x48, 0x83, 0x04, 0x24, 0x02, 0x48, 0xcf}

// TestHostExitInShadow has the host leave the guest before each instruction of a program, while an interrupt waits. The guest must come to
// its window as it does without that exit, whether it single-steps itself or not.
//
// The instruction begins a page that KVM hasn't mapped yet. A second run on the same machine has no such exit.
func TestHostExitInShadow(t *testing.T) {
	for _, program := range shadowed {
		for name, flags := range map[string]uint64{program: 2, "stepping: " + program: 2 | flagTF} {
			if vcpu.UnderOldTCG() && slices.Contains(lostInQEMU, name) {
				continue
			}
			t.Run(name, func(t *testing.T) {
				runtime.LockOSThread()
				defer runtime.UnlockOSThread()
				names := append(strings.Split(program, ", "), "inc", "inc", "inc", "spin")
				for before := 1; before < len(names)-2; before++ {
					m, first := acrossPages(t, names[:before], names[before:], flags)
					if got, want := toWindow(t, m, first), toWindow(t, m, first); got != want {
						t.Errorf("with an exit before instruction %d:%s\nwithout:%s", before, got, want)
					}
				}
			})
		}
	}
}

// acrossPages makes a machine whose program has head at the end of a large page and tail in the next one, and returns its first state.
func acrossPages(t *testing.T, head, tail []string, flags uint64) (*Machine, *kvm.State) {
	t.Helper()
	const border, idt, selector, target = 8 << 20, 0xc000, 0xd000, 0xe000
	assemble := func(names []string) (code []byte) {
		for _, name := range names {
			code = append(code, encodings[name]...)
		}
		return code
	}
	gate := func(handler int) uint64 { return uint64(handler&0xffff | 0x10<<16 | 0x8e<<40 | handler>>16<<48) }
	start := uint64(border - len(assemble(head)))
	m := newTiny(t, slices.Concat(noteTrap, skipFault))
	var s kvm.State
	must(t, m.Memory.Write(start, assemble(slices.Concat(head, tail))), m.Memory.PutUint64(selector, 0x18),
		m.Memory.PutUint64(idt+16*1, gate(kvmtest.Text)), m.Memory.PutUint64(idt+16*6, gate(kvmtest.Text+len(noteTrap))), m.cpu.State(&s))
	s.Sregs.IDT = kvm.Table{Base: idt, Limit: 0xfff}
	s.Regs.RIP, s.Regs.RFLAGS = start, flags
	s.Regs.RCX, s.Regs.RBX, s.Regs.RSI, s.Regs.RDI = 0x18, selector, s.Sregs.CR3, target
	return m, &s
}

// toWindow runs a machine from a state to its interrupt window. It returns a line for each exit, with all that the program can have changed.
func toWindow(t *testing.T, m *Machine, from *kvm.State) (exits string) {
	t.Helper()
	must(t, m.cpu.SetState(from))
	for range 3 {
		m.cpu.SetWindow(true)
		must(t, m.cpu.Enter())
		r := m.cpu.Regs()
		top := make([]byte, 8)
		must(t, m.Memory.Read(r.RSP, top))
		exits += fmt.Sprintf("\nexit %d at %#x: flags %#x, %d increments, RCX %d, traps %#x, on the stack %x",
			m.cpu.ExitReason(), r.RIP, r.RFLAGS&^flagRF, r.R13, r.RCX, r.R9, top)
		if m.cpu.ExitReason() == kvm.ExitIRQWindowOpen {
			return exits
		}
	}
	t.Fatalf("no window opens:%s", exits)
	return ""
}
