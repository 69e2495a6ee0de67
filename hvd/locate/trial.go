package locate

import (
	"errors"
	"slices"

	"github.com/duet-ft/duet/hvd/kvm"
	"github.com/duet-ft/duet/hvd/mem"
	"github.com/duet-ft/duet/hvd/vcpu"
)

// trialCode is the guest of the self-test: 64-bit code that makes R8 rounds, and then an exit. Its handlers have no conditional branch, and
// return to a NOP, so that a Stepper counts it exactly, too.
var trialCode = []byte{
	0x90,       // nop, behind the host's interrupt
	0x39, 0xc0, // again: cmp eax, eax
	0xb9, 0x10, 0, 0, 0, // point: mov ecx, 16
	0xf6, 0xc1, 0x01, // 1: test cl, 1
	0x74, 0x04, // jz 2f
	0xf0, 0x48, 0xff, 0x03, // lock inc qword [rbx]
	0xff, 0xc9, // 2: dec ecx
	0x75, 0xf3, // jnz 1b
	0x0f, 0x0b, 0x90, // ud2; nop
	0x8b, 0x06, 0x90, // mov eax, [rsi], which isn't mapped; nop
	0x0f, 0x05, // syscall
	0xcd, trialVector, 0x90, // int; nop
	0x31, 0xc9, 0x45, 0x31, 0xdb, // xor ecx, ecx; xor r11d, r11d
	0x49, 0xff, 0xc8, // dec r8
	0x75, 0xd7, // jnz again
	0xe6, 0x80, // out 80h, al
	0x48, 0x83, 0xc4, 0x08, // page fault: add rsp, 8
	0x48, 0x83, 0x04, 0x24, 0x02, // invalid opcode: add qword [rsp], 2
	0x48, 0xcf, // interrupt: iretq
	0xff, 0xe1, // system call: jmp rcx
}

// Where things are in its memory.
const (
	atGDT, atIDT, atData, atStack = 0x500, 0x600, 0x1000, 0x2000
	atTables                      = 0x3000 // three pages
	atCode                        = 0x6000
	trialBytes                    = 64 << 10
	unmapped                      = 1 << 30

	atPoint, atPageFault, atInvalid, atInterrupt, atSyscall = atCode + 3, atCode + 0x2c, atCode + 0x30, atCode + 0x35, atCode + 0x37
)

const (
	trialVector = 0x20
	perRound    = 33   // conditional branches
	flagsEqual  = 0x44 // ZF and PF
)

func trialRegs(rounds uint64) kvm.Regs {
	return kvm.Regs{RIP: atCode, RFLAGS: 2 | flagIF, RSP: atStack, RBX: atData, RSI: unmapped, R8: rounds}
}

// trial is the machine that runs it.
type trial struct {
	memory *mem.Memory
	vm     *kvm.VM
	cpu    *vcpu.CPU
}

func newTrial(sys *kvm.System) (_ *trial, err error) {
	g := &trial{}
	defer func() {
		if err != nil {
			err = errors.Join(err, g.close())
		}
	}()
	if g.memory, err = mem.New(trialBytes); err != nil {
		return nil, err
	}
	gate := func(handler uint64) uint64 { return handler | 0x10<<16 | 0x8e<<40 }
	errs := []error{g.memory.Write(atCode, trialCode)}
	for at, word := range map[uint64]uint64{
		atTables: atTables + mem.PageSize | 3, atTables + mem.PageSize: atTables + 2*mem.PageSize | 3, atTables + 2*mem.PageSize: 0x83,
		atGDT + 0x10: 0x00af9b000000ffff, atGDT + 0x18: 0x00cf93000000ffff,
		atIDT + 16*6: gate(atInvalid), atIDT + 16*14: gate(atPageFault), atIDT + 16*trialVector: gate(atInterrupt),
	} {
		errs = append(errs, g.memory.PutUint64(at, word))
	}
	leaves, err := sys.SupportedCPUID()
	if err = errors.Join(append(errs, err)...); err != nil {
		return nil, err
	}
	if g.vm, err = sys.NewVM(g.memory, sys.Supported()&kvm.FlagPF, vcpu.AllowedMSRs); err != nil { // as in a logged execution
		return nil, err
	}
	if g.cpu, err = vcpu.New(g.vm, g.memory, vcpu.Leaves(leaves)); err != nil {
		return nil, err
	}
	return g, nil
}

func (g *trial) close() (err error) {
	if g.cpu != nil {
		err = g.cpu.Close()
	}
	if g.vm != nil {
		err = errors.Join(err, g.vm.Close())
	}
	if g.memory != nil {
		err = errors.Join(err, g.memory.Close())
	}
	return err
}

// restart puts the CPU at the guest's first instruction, with an interrupt to be delivered.
func (g *trial) restart(rounds uint64) error {
	var s kvm.State
	if err := errors.Join(g.cpu.Settle(), g.cpu.State(&s)); err != nil {
		return err
	}
	r := &s.Sregs
	r.CS = kvm.Segment{Limit: 0xffffffff, Selector: 0x10, Type: 11, Present: 1, S: 1, L: 1, G: 1}
	r.SS = kvm.Segment{Limit: 0xffffffff, Selector: 0x18, Type: 3, Present: 1, S: 1, DB: 1, G: 1}
	r.GDT, r.IDT = kvm.Table{Base: atGDT, Limit: 0x1f}, kvm.Table{Base: atIDT, Limit: 16*trialVector + 15}
	r.CR0, r.CR3, r.CR4, r.EFER = 0x80050033, atTables, 0x20, 0x501 // long mode, with SYSCALL
	const star, lstar = 0xc0000081, 0xc0000082
	s.MSRs[slices.Index(kvm.StateMSRs[:], star)], s.MSRs[slices.Index(kvm.StateMSRs[:], lstar)] = 0x10<<32, atSyscall
	s.Regs = trialRegs(rounds)
	if err := errors.Join(g.cpu.SetState(&s), g.cpu.Settle()); err != nil {
		return err
	}
	return g.cpu.Interrupt(trialVector)
}
