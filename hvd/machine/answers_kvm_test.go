package machine

// What KVM answers without an exit is in no log, so it must follow from the guest's state alone.
// These tests go through those answers; the functions named are in Linux's arch/x86/kvm.

import (
	"bytes"
	"os"
	"runtime"
	"slices"
	"testing"

	"github.com/duet-ft/duet/hvd/kvm"
	"github.com/duet-ft/duet/hvd/kvm/kvmtest"
	"github.com/duet-ft/duet/hvd/vcpu"
)

const (
	faultUD, faultGP = 6, 13
	probePage        = 2 // stays zero unless KVM writes to it
	probeBuffer      = probePage << 12
)

var rdmsr, wrmsr = []byte{0x0f, 0x32}, []byte{0x0f, 0x30}

// prober is a guest that executes single instructions and survives their faults.
type prober struct {
	*Machine
	t    *testing.T
	code []byte // the last instruction
}

func newProber(t *testing.T) *prober {
	t.Helper()
	runtime.LockOSThread()
	t.Cleanup(runtime.UnlockOSThread)
	p := &prober{Machine: newTinyWith(t, outLoop, chosen(t, vcpu.V2)), t: t}
	for _, vector := range []uint64{faultUD, faultGP} {
		handler := 0x3000 + 16*vector // mov r15b, vector; out 80h, al
		must(t, p.Memory.Write(handler, []byte{0x41, 0xb7, byte(vector), 0xe6, 0x80}),
			p.Memory.PutUint64(16*vector, 0x8e00_0010_0000|handler))
	}
	var s kvm.State
	must(t, p.cpu.State(&s))
	s.Sregs.IDT.Limit = 0xff
	must(t, p.cpu.SetState(&s))
	return p
}

// try returns the registers after code, its fault or 0, and whether it made an exit.
func (p *prober) try(code []byte, r kvm.Regs) (after kvm.Regs, fault uint64, exited bool) {
	p.t.Helper()
	if !bytes.Equal(code, p.code) { // new code is slow in an emulator
		p.code = code
		must(p.t, p.Memory.Write(kvmtest.Text, slices.Concat(code, []byte{0xe6, 0x80})))
	}
	r.RIP, r.RSP, r.RFLAGS = kvmtest.Text, 0x8000, 2
	must(p.t, p.cpu.SetGeneral(&r))
	from := p.pos
	after, err := toOut(p.Machine)
	if err != nil {
		p.t.Fatalf("% x ends the VM: %v", code, err)
	}
	return after, after.R15, p.pos > from+1
}

// TestKVMAnswersHypercalls goes through __kvm_emulate_hypercall. Number 9 would tell the host's time.
func TestKVMAnswersHypercalls(t *testing.T) {
	const noSuchCall, notSupported = -1000, -95
	// Polling, kicking, interrupting and yielding find no APIC of KVM's, and do nothing.
	known := map[uint64]int64{1: 0, 5: 0, 10: notSupported, 11: 0}
	p := newProber(t)
	for _, call := range [][]byte{{0x0f, 0x01, 0xc1}, {0x0f, 0x01, 0xd9}} { // vmcall, vmmcall
		for n := range uint64(32) {
			want, ok := known[n]
			if !ok {
				want = noSuchCall
			}
			r, fault, _ := p.try(call, kvm.Regs{RAX: n, RBX: probeBuffer})
			if wrote := !p.Memory.IsZero(probePage); int64(r.RAX) != want || fault != 0 || wrote {
				t.Fatalf("hypercall %d returns %d, want %d; fault %d, wrote memory: %t", n, int64(r.RAX), want, fault, wrote)
			}
		}
	}
}

// TestKVMAnswersOnlyAllowedMSRs goes through the blocks in which KVM knows MSRs: all others exit.
func TestKVMAnswersOnlyAllowedMSRs(t *testing.T) {
	p := newProber(t)
	allowed := p.processor.MSRs()
	for _, block := range [][2]uint64{
		{0, 0x900},
		{0xd90, 0x20},
		{0x40000000, 0x120},
		{0x4b564d00, 0x10},
		{0xc0000080, 0x90},
		{0xc0000300, 4},
		{0xc0010000, 0x210},
		{0xc0011020, 0x10},
	} {
		for _, code := range [][]byte{rdmsr, wrmsr} {
			for msr := block[0]; msr < block[0]+block[1]; msr++ {
				if slices.Contains(allowed, uint32(msr)) {
					continue
				}
				_, fault, ok := p.try(code, kvm.Regs{RCX: msr, RAX: probeBuffer | 1})
				switch {
				case msr>>8 == 8: // kvm_msr_allowed can't filter the x2APIC
					ok = fault == faultGP
				case msr == 0x6e0 && p.cpu.Intel() && bytes.Equal(code, wrmsr):
					ok = ok || fault == 0 // handle_fastpath_set_tscdeadline drops it ahead of the filter
				}
				if !ok {
					t.Errorf("KVM answers % x of MSR %#x, with fault %d", code, msr, fault)
				}
			}
		}
	}
	if !p.Memory.IsZero(probePage) {
		t.Error("KVM wrote to an address that an MSR was given")
	}
}

// TestKVMAnswersMSRsFromState: each allowed MSR holds what the guest wrote, also after a transfer.
func TestKVMAnswersMSRsFromState(t *testing.T) {
	const efer, predCmd, tscAux = 0xc0000080, 0x49, 0xc0000103
	values := map[uint32]uint64{efer: 0xd01, kvm.MSRSpecCtrl: 1, predCmd: 1}
	for how, transfer := range transfers {
		from, to := newProber(t), newProber(t)
		for _, msr := range from.processor.MSRs() {
			if values[msr] == 0 {
				values[msr] = 0x0604
			}
			from.try(wrmsr, kvm.Regs{RCX: uint64(msr), RAX: values[msr]})
		}
		must(t, transfer(from.Machine, to.Machine))
		for _, msr := range from.processor.MSRs() {
			for _, p := range []*prober{from, to} {
				r, fault, _ := p.try(rdmsr, kvm.Regs{RCX: uint64(msr)})
				ok := fault == 0 && r.RDX<<32|r.RAX == values[msr]
				if msr == predCmd || msr == tscAux { // only written; only with RDTSCP
					ok = fault == faultGP
				}
				if !ok {
					t.Errorf("%s: MSR %#x reads %#x, fault %d; on the copy: %t", how, msr, r.RDX<<32|r.RAX, fault, p == to)
				}
			}
		}
	}
}

// TestKVMAnswersCPUIDFromState: kvm_cpuid gives a copy its primary's leaves, and nothing beyond them.
func TestKVMAnswersCPUIDFromState(t *testing.T) {
	s, err := newProber(t).Snapshot()
	must(t, err)
	for i := range s.CPUID {
		if l := &s.CPUID[i]; l.Function == 1 || l.Function == 0x80000002 {
			l.EAX ^= 1 // the other host has another stepping and name
		}
	}
	p := newProber(t)
	must(t, p.Restore(s))
	for _, base := range []uint32{0, 0x40000000, 0x40000100, 0x80000000, 0xc0000000} {
		for n := range uint32(0x28 * 5) {
			leaf, index := base+n/5, n%5
			var want kvm.CPUID
			if i := slices.IndexFunc(s.CPUID, func(l kvm.CPUID) bool {
				return l.Function == leaf && (l.Flags&1 == 0 || l.Index == index)
			}); i >= 0 {
				want = s.CPUID[i]
			}
			// __kvm_update_cpuid_runtime fills in XSAVE's size for XCR0. Intel's processors repeat
			// that leaf, the last one, for all beyond it.
			if index == 0 && (leaf == 0xd || leaf > 0xd && want.Function == 0 && p.cpu.Intel()) {
				want.EBX = 576
			}
			r, _, _ := p.try([]byte{0x0f, 0xa2}, kvm.Regs{RAX: uint64(leaf), RCX: uint64(index)})
			got := [4]uint32{uint32(r.RAX), uint32(r.RBX), uint32(r.RCX), uint32(r.RDX)}
			if got != [4]uint32{want.EAX, want.EBX, want.ECX, want.EDX} {
				t.Errorf("leaf %#x.%d is %x, want %+v", leaf, index, got, want)
			}
		}
	}
}

// TestKVMAnswersInstructions goes through the other exit handlers that could tell of the host or
// end the VM. Each instruction faults or does nothing.
func TestKVMAnswersInstructions(t *testing.T) {
	const noMemory = 0x3000_0000
	p := newProber(t)
	for _, c := range []struct {
		name  string
		code  []byte
		fault uint64
	}{
		{"invd", []byte{0x0f, 0x08}, 0},
		{"wbinvd", []byte{0x0f, 0x09}, 0},
		{"pause", []byte{0xf3, 0x90}, 0},
		{"rdtscp", []byte{0x0f, 0x01, 0xf9}, faultUD},
		{"rdpru", []byte{0x0f, 0x01, 0xfd}, faultUD},
		{"vmrun", []byte{0x0f, 0x01, 0xd8}, faultUD},
		{"vmxoff", []byte{0x0f, 0x01, 0xc4}, faultUD},
		{"rsm", []byte{0x0f, 0xaa}, faultUD},
		{"popcnt of device memory, which KVM can't emulate", []byte{0xf3, 0x0f, 0xb8, 0x03}, faultUD},
		{"a jump to device memory", []byte{0xff, 0xe3}, faultUD},
	} {
		if r, fault, _ := p.try(c.code, kvm.Regs{RBX: noMemory}); fault != c.fault || r.RAX|r.RCX|r.RDX != 0 {
			t.Errorf("%s: fault %d, want %d; %+v", c.name, fault, c.fault, r)
		}
	}
	// kvm_pmu_rdpmc: no counter can be started, and VMware's, which are the host's clocks, are off.
	for _, counter := range []uint64{0, 1, 2, 3, 4, 1 << 30, 0x10000, 0x10001, 0x10002} {
		if r, _, _ := p.try([]byte{0x0f, 0x33}, kvm.Regs{RCX: counter}); r.RAX|r.RDX != 0 {
			t.Errorf("performance counter %#x reads %#x", counter, r.RDX<<32|r.RAX)
		}
	}
}

// TestKVMAnswersEmulatedRDTSC: em_rdtsc gives guest time, too. KVM's prefix for tests leads there.
func TestKVMAnswersEmulatedRDTSC(t *testing.T) {
	const prefixOn = "/sys/module/kvm/parameters/force_emulation_prefix"
	p := newProber(t)
	must(t, os.WriteFile(prefixOn, []byte("1"), 0))
	defer func() { must(t, os.WriteFile(prefixOn, []byte("0"), 0)) }()
	r, fault, _ := p.try([]byte("\x0f\x0bkvm\x0f\x31"), kvm.Regs{})
	if got := r.RDX<<32 | r.RAX; fault != 0 || got != stepPerRead || p.Clock() != got {
		t.Errorf("it reads %d at guest time %d, with fault %d", got, p.Clock(), fault)
	}
}
