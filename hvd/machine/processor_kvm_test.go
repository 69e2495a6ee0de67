package machine

import (
	"bytes"
	"errors"
	"runtime"
	"testing"

	"github.com/duet-ft/duet/hvd/event"
	"github.com/duet-ft/duet/hvd/kvm"
	"github.com/duet-ft/duet/hvd/kvm/kvmtest"
	"github.com/duet-ft/duet/hvd/locate"
	"github.com/duet-ft/duet/hvd/lockstep"
	"github.com/duet-ft/duet/hvd/vcpu"
)

func must(t *testing.T, errs ...error) {
	t.Helper()
	if err := errors.Join(errs...); err != nil {
		t.Fatal(err)
	}
}

// chosen is a processor of that model, of this host's.
func chosen(t *testing.T, model string) *vcpu.Processor {
	t.Helper()
	host, err := kvmtest.Open(t).SupportedCPUID()
	must(t, err)
	p, err := vcpu.Choose(model, host)
	must(t, err)
	return p
}

// toOut runs to the end of the next OUT, and returns the registers there.
func toOut(m *Machine) (kvm.Regs, error) {
	for {
		if _, err := m.Run(lockstep.Free); err != nil {
			return kvm.Regs{}, err
		}
		if m.cpu.ExitReason() == kvm.ExitIO {
			err := m.cpu.Settle()
			return *m.cpu.Regs(), err
		}
	}
}

// transfers are the two ways in which one machine becomes another one.
var transfers = map[string]func(from, to *Machine) error{
	"snapshot": func(from, to *Machine) error {
		s, err := from.Snapshot()
		if err != nil {
			return err
		}
		return to.Restore(s)
	},
	"resync": func(from, to *Machine) error {
		from.Memory.TakeDirty(make([]uint64, len(from.dirty)))
		to.Memory.TakeDirty(make([]uint64, len(to.dirty)))
		data, err := from.Capture()
		if err != nil {
			return err
		}
		return to.Apply(event.Entry{Kind: event.Resync, Data: data})
	},
}

var (
	writeThenRead = []byte{0x0f, 0x30, 0xe6, 0x80, 0x0f, 0x32, 0xe6, 0x80} // wrmsr; out; rdmsr; out
	readMSR       = writeThenRead[4:]
)

func setRegs(t *testing.T, m *Machine, rcx, value uint64) {
	t.Helper()
	r := *m.cpu.Regs()
	r.RCX, r.RAX, r.RDX = rcx, value&0xffffffff, value>>32
	must(t, m.cpu.SetGeneral(&r))
}

// TestMSRsTravel has a guest write an MSR on one machine, and read it on another.
func TestMSRsTravel(t *testing.T) {
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	whole, intel := chosen(t, vcpu.V2), newTiny(t, outLoop).cpu.Intel()
	t.Logf("Intel: %v, features: %v", intel, whole.Names())
	for _, c := range []struct {
		name       string
		has        bool
		p          *vcpu.Processor
		msr, value uint64
	}{
		{"LSTAR", true, nil, 0xc0000082, 0xffffffff81e00080},
		{"SYSENTER_ESP", intel, nil, 0x175, 0xfffffe0000003000},
		{"SYSENTER_EIP", intel, whole, 0x176, 0xffffffff81e01a40},
		{"SPEC_CTRL", whole.SpecCtrl(), whole, kvm.MSRSpecCtrl, 1},
	} {
		for how, transfer := range transfers {
			if !c.has {
				continue
			}
			from, to := newTinyWith(t, writeThenRead, c.p), newTinyWith(t, writeThenRead, c.p)
			setRegs(t, from, c.msr, c.value)
			_, err := toOut(from)
			must(t, err, transfer(from, to))
			setRegs(t, to, c.msr, 0)
			if r, err := toOut(to); err != nil || r.RDX<<32|r.RAX != c.value {
				t.Errorf("%s is %#x after a %s, want %#x: %v", c.name, r.RDX<<32|r.RAX, how, c.value, err)
			}
		}
	}
}

// TestMSRsOfVersions: a running guest of an older version finds its MSRs as they were. A guest without an IDT stops where it faults.
func TestMSRsOfVersions(t *testing.T) {
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	const faults = 99
	basic, intel := chosen(t, vcpu.Basic), newTiny(t, outLoop).cpu.Intel()
	for _, c := range []struct {
		p                     *vcpu.Processor
		msr, onIntel, onOther uint64
	}{
		{nil, msrMiscEn, 0, 0},
		{basic, msrMiscEn, 1, 0},
		{nil, msrNBCfg, faults, faults},
		{basic, msrNBCfg, faults, 0},
		{basic, kvm.MSRSpecCtrl, faults, faults},
	} {
		m := newTinyWith(t, readMSR, c.p)
		setRegs(t, m, c.msr, 7)
		r, err := toOut(m)
		if errors.Is(err, ErrStopped) {
			r.RAX, err = faults, nil
		}
		if want := map[bool]uint64{true: c.onIntel, false: c.onOther}[intel]; err != nil || r.RAX != want {
			t.Errorf("MSR %#x with processor %v: %d, want %d; %v", c.msr, c.p, r.RAX, want, err)
		}
	}
}

// inexact stores MXCSR, and sets its flag for a rounded result.
var inexact = []byte{
	0x0f, 0x20, 0xe0, 0x0d, 0x00, 0x02, 0x00, 0x00, 0x0f, 0x22, 0xe0, 0xe6, 0x80, // CR4 gets OSFXSR; out
	0x0f, 0xae, 0x1c, 0x25, 0x00, 0x00, 0x20, 0x00, 0x8b, 0x04, 0x25, 0x00, 0x00, 0x20, 0x00, 0xe6, 0x80, // stmxcsr [200000h]; mov eax, [200000h]; out
	0x83, 0x0c, 0x25, 0x00, 0x00, 0x20, 0x00, 0x20, 0x0f, 0xae, 0x14, 0x25, 0x00, 0x00, 0x20, 0x00, 0xe6, 0x80, // or dword [200000h], 20h; ldmxcsr; out
}

// TestFirstMXCSRTravels: a machine that has run ahead loses its MXCSR to a state in which the FPU is unused.
func TestFirstMXCSRTravels(t *testing.T) {
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	m := newTinyWith(t, inexact, chosen(t, vcpu.Basic))
	_, err := toOut(m)
	must(t, err)
	first, err := m.Registers()
	must(t, err)
	first.XSAVE[512] = 0 // XSTATE_BV, as a processor may have it here
	for round := range 2 {
		r, err := toOut(m)
		if must(t, err); r.RAX != 0x1f80 {
			t.Errorf("in round %d, MXCSR is %#x", round, r.RAX)
		}
		_, err = toOut(m)
		must(t, err, m.cpu.SetState(first), m.cpu.Settle())
	}
}

// sums switches AVX on between two exits, and counts down in all of a register.
var sums = []byte{
	0x0f, 0x20, 0xe0, 0x0d, 0x00, 0x02, 0x04, 0x00, 0x0f, 0x22, 0xe0, 0xe6, 0x80, // CR4 gets OSFXSR and OSXSAVE; out
	0x31, 0xc9, 0x31, 0xd2, 0xb8, 0x07, 0, 0, 0, 0x0f, 0x01, 0xd1, // XCR0 = 7
	0xc5, 0xf5, 0x76, 0xc9, // vpcmpeqd ymm1, ymm1, ymm1
	0xc5, 0xfd, 0xfe, 0xc1, // 1: vpaddd ymm0, ymm0, ymm1
	0xc5, 0xfe, 0x7f, 0x04, 0x25, 0x00, 0x00, 0x20, 0x00, // vmovdqu [200000h], ymm0
	0xe6, 0x80, 0xeb, 0xef, // out; jmp 1b
}

// TestAVXTravels: the upper halves of the registers reach the other machine, and so does an XCR0 of 1.
func TestAVXTravels(t *testing.T) {
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	v3 := chosen(t, vcpu.V3)
	run := func(m *Machine, outs int) {
		t.Helper()
		for range outs {
			_, err := toOut(m)
			must(t, err)
		}
	}
	for how, transfer := range transfers {
		from, to, early := newTinyWith(t, sums, v3), newTinyWith(t, sums, v3), newTinyWith(t, sums, v3)
		run(from, 4)
		must(t, transfer(from, to))
		run(to, 1)
		got, err := to.Memory.View(0x200000, 32)
		if must(t, err); !bytes.Equal(got, bytes.Repeat([]byte{0xfc, 0xff, 0xff, 0xff}, 8)) {
			t.Errorf("after a %s, YMM0 is % x", how, got)
		}
		run(early, 1)
		must(t, transfer(early, to))
		if s, err := to.Registers(); err != nil || s.XCR0 != 1 && !vcpu.UnderTCG() { // there it is 7 from the start
			t.Errorf("after a %s to before XSETBV, XCR0 is %d: %v", how, s.XCR0, err)
		}
	}
	if _, err := toOut(newTinyWith(t, sums, chosen(t, vcpu.V2))); !errors.Is(err, ErrStopped) {
		t.Errorf("x86-64-v2 lets a guest switch XSAVE on: %v", err)
	}
}

// TestPointBehindRepeat stops a guest in a REP STOSB that has more rounds than it may be stepped.
func TestPointBehindRepeat(t *testing.T) {
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	// sti; mov edi, 200000h; mov ecx, 300; rep stosb; nop; nop; out 80h, al
	code := []byte{0xfb, 0xbf, 0, 0, 0x20, 0, 0xb9, 0x2c, 0x01, 0, 0, 0xf3, 0xaa, 0x90, 0x90, 0xe6, 0x80}
	primary, secondary := newTiny(t, code), newTiny(t, code)
	must(t, primary.Locate(locate.Locator{Method: locate.ByStep}), secondary.Locate(locate.Locator{Method: locate.ByStep}))
	for range 6 {
		_, _, err := primary.Step(lockstep.Free)
		must(t, err)
	}
	exit, err := primary.PointHere(10)
	if must(t, err); exit.Kind != lockstep.Pointed || exit.Point.RIP != kvmtest.Text+13 {
		t.Fatalf("%+v, %+v", exit, exit.Point)
	}
	if must(t, secondary.Apply(*exit.Point)); secondary.Fingerprint() != primary.Fingerprint() {
		t.Error("the secondary has found another point")
	}
}

// TestRandomInstructions has a guest use RDRAND and RDSEED, though CPUID hides them. Intel's processor refuses them. AMD's can't be made to:
// there two copies must be found to differ at the next exit, before anything leaves.
func TestRandomInstructions(t *testing.T) {
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	for name, modRM := range map[string]byte{"RDRAND": 0xf0, "RDSEED": 0xf8} {
		code := []byte{0x48, 0x0f, 0xc7, modRM, 0x73, 0xfa, 0xe6, 0x80} // 1: rdrand rax; jnc 1b; out
		a, b := newTiny(t, code), newTiny(t, code)
		_, refused := toOut(a)
		_, err := toOut(b)
		if errors.Is(refused, ErrStopped) && errors.Is(err, ErrStopped) {
			t.Logf("%s is refused", name)
			continue
		}
		if must(t, refused, err); a.cpu.Intel() || a.Fingerprint() == b.Fingerprint() {
			t.Errorf("%s works; on Intel: %v; the fingerprints are %x and %x", name, a.cpu.Intel(), a.Fingerprint(), b.Fingerprint())
		}
	}
}
