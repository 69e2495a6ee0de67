package vm

import (
	"encoding/binary"
	"slices"
	"testing"

	"github.com/duet-ft/duet/hvd/internal/smp"
)

// The pages that the guest gives to Hyper-V's interface, and what it counts.
const (
	hypercallsAt, tscPageAt, messagesAt = 0x300000, 0x301000, 0x302000

	vectorsAt   = 0x303000 // 4 bytes for each
	lastTimeAt  = 0x303400 // in 100 ns
	backStepsAt = 0x303408
	pageReadsAt = 0x303410

	periodicVector, oneShotVector = 0x51, 0x52 // their SINTs are 1 and 2
)

// hyperVGuest sets up as Windows does. Then it counts the interrupts of two timers, and at each
// one reads the time from the MSR and from the TSC page.
func hyperVGuest() []reading {
	join := []byte("\x48\xc1\xe2\x20\x48\x09\xd0") // shl rdx, 32; or rax, rdx
	// cmp rax, [last]; adc dword [back], 0; mov [last], rax
	note := slices.Concat(imm("\x48\x3b\x04\x25", lastTimeAt), imm("\x83\x14\x25", backStepsAt), []byte{0}, imm("\x48\x89\x04\x25", lastTimeAt))
	unless := func(jump byte, code ...[]byte) []byte {
		body := slices.Concat(code...)
		return append([]byte{jump, byte(len(body))}, body...)
	}
	const jz, jnz = 0x74, 0x75
	loop := slices.Concat(
		nextVector, imm("\xff\x04\x85", vectorsAt), // inc dword [rax*4+vectors]
		imm("\x83\xe0\x0f\xc1\xe0\x08\xc7\x80", messagesAt), make([]byte, 4), // free the SINT's message slot
		wrmsr(0x40000084, 0), endVector,
		rdmsr(0x40000020), join, note,
		imm("\x8b\x1c\x25", tscPageAt), []byte{0x85, 0xdb}, // mov ebx, [sequence]; test ebx, ebx
		unless(jz, []byte{0x0f, 0x31}, join, // rdtsc
			imm("\x48\xf7\x24\x25", tscPageAt+8), imm("\x48\x03\x14\x25", tscPageAt+16), // mul [scale]; add rdx, [offset]
			imm("\x48\x89\xd0\x3b\x1c\x25", tscPageAt), // mov rax, rdx; cmp ebx, [sequence]
			unless(jnz, note, imm("\xff\x04\x25", pageReadsAt))),
		[]byte{0x41, 0x83, 0xf8, oneShotVector}, // cmp r8d
		unless(jnz, imm("\x48\x8b\x04\x25", lastTimeAt), imm("\x48\x05", 3e5), // 30 ms from now
			imm("\x48\x89\xc2\x48\xc1\xea\x20\xb9", 0x400000b3), []byte{0x0f, 0x30}))
	const enable, periodic, autoEnable = 1, 2, 8
	return []reading{
		is("the interface", 0x31237648, cpuid(0x40000001)),
		is("KVM's signature", 0x4b4d564b, cpuid(0x40000100), fromEBX),
		is("the processor's index", 0, rdmsr(0x40000002)),
		is("an MSR that checkpoints lack", generalProtection, vectorOf(wrmsr(0x40000100, 1))),
		do(wrmsr(0x40000000, 1), wrmsr(0x40000001, hypercallsAt|enable), wrmsr(0x40000021, tscPageAt|enable)),
		// mov ecx, code; xor edx, edx; xor r8d, r8d; mov eax, page; call rax
		is("an unknown hypercall", 2, imm("\xb9", 0x7ff), imm("\x31\xd2\x45\x31\xc0\xb8", hypercallsAt), []byte{0xff, 0xd0}),
		do(wrmsr(0x40000080, enable), wrmsr(0x40000083, messagesAt|enable), wrmsr(0x40000091, periodicVector), wrmsr(0x40000092, oneShotVector),
			wrmsr(0x400000b1, 5e5), wrmsr(0x400000b0, 1<<16|periodic|enable), wrmsr(0x400000b2, 2<<16|autoEnable), wrmsr(0x400000b3, 1),
			loop, imm("\xe9", uint32(-len(loop)-5))),
	}
}

// TestHyperV wants both timers to go on after each switchover and failover, and time never to go
// back. The one-shot timer is only set again when it has fired, so one lost interrupt stops it.
func TestHyperV(t *testing.T) {
	guest := hyperVGuest()
	p := newSMPPair(t, probingConfig(2), 2, true, func(m *smp.Machine) error { return m.Boot(loadProbes(t, m.Memory, guest)) })
	count := func(at int) uint32 { return binary.LittleEndian.Uint32(p.primary.Load().m.Memory.Bytes()[at:]) }
	goesOn := func() {
		for what, at := range map[string]int{
			"the periodic timer": vectorsAt + 4*periodicVector, "the one-shot timer": vectorsAt + 4*oneShotVector,
			"the time": lastTimeAt, "the TSC page": pageReadsAt,
		} {
			for range 2 { // the first change may be from an interrupt that was pending
				before := count(at)
				p.until(what, func() bool { return count(at) != before })
			}
		}
	}
	for range 4 {
		goesOn()
		p.protect()
		for _, move := range []func(){p.switchOver, p.switchOver, p.failOver} {
			p.checkpoints(2)
			move()
			goesOn()
		}
	}
	checkProbes(t, p.primary.Load().m.Memory, guest)
	if n := count(backStepsAt); n != 0 {
		t.Errorf("the guest's time went back %d times", n)
	}
}
