package board

import (
	"testing"

	"github.com/duet-ft/duet/hvd/chipset"
	"github.com/duet-ft/duet/hvd/mem"
)

// versioned returns a board of version 7, or of version 6 without pvpanic.
func versioned(t *testing.T, pvpanic bool, cpus int) *Board {
	t.Helper()
	m, err := mem.New(1 << 20)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { m.Close() })
	b, err := New(Config{NoNet: true, NoVsock: true, Offloads: true, Indirect: true, PVPanic: pvpanic, CPUs: cpus}, m)
	if err != nil {
		t.Fatal(err)
	}
	return b
}

// tookOver returns a board that has taken over the state of b.
func tookOver(t *testing.T, b *Board) *Board {
	t.Helper()
	next := versioned(t, b.cfg.PVPanic, b.cfg.CPUs)
	state, err := b.AppendBinaryState(nil)
	if err == nil {
		err = next.Restore(state)
	}
	if err != nil {
		t.Fatal(err)
	}
	return next
}

func TestPVPanic(t *testing.T) {
	for _, cpus := range []int{0, 2} {
		for event, wantKernel := range map[uint32]bool{chipset.Panicked: false, chipset.CrashLoaded: true} {
			b := versioned(t, true, cpus)
			b.PortOut(chipset.PanicPort, 1, 0xfc)
			if _, reported := b.PanicReport(); reported || b.PortIn(chipset.PanicPort, 1) != 3 {
				t.Error("the port takes or offers an unknown event")
			}
			for range 3 {
				b.PortOut(chipset.PanicPort, 1, event)
			}
			effects := b.TakeEffects()
			again, reported := tookOver(t, b).PanicReport()
			if len(effects) != 1 || effects[0].Kind != Panic || !reported {
				t.Fatalf("event %d: %v, and after a move %v", event, effects, again)
			}
			for _, x := range []Effect{effects[0], again} {
				if kernel, code := x.Panic(); kernel != wantKernel || code != "" {
					t.Errorf("event %d: crash kernel %t, %q", event, kernel, code)
				}
			}
		}
	}
}

func TestCrashMSRs(t *testing.T) {
	const parameter, control, notify = 0x40000100, 0x40000105, 1 << 63
	b := versioned(t, true, 2)
	for i := range uint32(5) {
		b.MSR(int(i%2), chipset.CPU{}, parameter+i, true, 0x7b+uint64(i))
	}
	b.MSR(0, chipset.CPU{}, control, true, 1)
	if actions, fault := b.MSR(0, chipset.CPU{}, control, false, 0); actions != notify || fault || len(b.TakeEffects()) > 0 {
		t.Errorf("before the notification: actions %#x, fault %t", actions, fault)
	}
	b = tookOver(t, b)
	b.MSR(1, chipset.CPU{}, control, true, notify)
	effects := b.TakeEffects()
	if len(effects) != 1 {
		t.Fatalf("%v", effects)
	}
	if kernel, code := effects[0].Panic(); kernel || code != "stop code 0x7b (0x7c, 0x7d, 0x7e, 0x7f)" {
		t.Errorf("crash kernel %t, %q", kernel, code)
	}
	if _, fault := versioned(t, true, 0).MSR(0, chipset.CPU{}, control, false, 0); !fault {
		t.Error("lockstep has the MSRs without Hyper-V's interface")
	}
}

func TestAPICBase(t *testing.T) {
	const enabled, disabled, version = 0xfee00900, 0xfee00100, chipset.APICBase + 0x30
	b := versioned(t, true, 0)
	base := func(write bool, v uint64) (uint64, bool) {
		return b.MSR(0, chipset.CPU{}, chipset.MSRAPICBase, write, v)
	}
	for what, v := range map[string]uint64{"a reserved bit": enabled | 1, "x2APIC": enabled | 1<<10, "a move": enabled + 0x1000} {
		if _, fault := base(true, v); !fault {
			t.Errorf("%s doesn't fault", what)
		}
	}
	b.MMIOWrite(chipset.APICBase+0xf0, 4, 0x1ff)
	b.MMIOWrite(chipset.APICBase+0x300, 4, 1<<18|0x41)
	base(true, disabled)
	b = tookOver(t, b)
	b.MMIOWrite(chipset.APICBase+0x300, 4, 0x4400)
	if v, _ := base(false, 0); v != disabled || b.Pending() || b.NMIPending() || b.MMIORead(version, 4) != 0xffffffff {
		t.Errorf("a disabled APIC has the base %#x, or still works", v)
	}
	if v, _ := base(true, enabled); v != enabled || b.MMIORead(version, 1) != 0x14 {
		t.Errorf("enabled again, it has the base %#x, or doesn't answer", v)
	}
	b.MMIOWrite(chipset.APICBase+0x300, 4, 0x4400)
	if !tookOver(t, b).NMIPending() {
		t.Error("its NMI is lost")
	}
}

// TestVersionSixStays makes the same accesses on version 6, whose recordings must replay.
func TestVersionSixStays(t *testing.T) {
	for _, cpus := range []int{0, 2} {
		b := versioned(t, false, cpus)
		b.PortOut(chipset.PanicPort, 1, chipset.Panicked)
		b.MMIOWrite(chipset.APICBase+0x300, 4, 0x4400)
		if len(b.TakeEffects()) > 0 || b.PortIn(chipset.PanicPort, 1) == 3 || b.NMIPending() {
			t.Error("it has pvpanic or NMIs")
		}
		if v, fault := b.MSR(0, chipset.CPU{}, chipset.MSRAPICBase, true, 1); v != 0xfee00900 || fault {
			t.Errorf("a write to APIC_BASE: %#x, fault %t", v, fault)
		}
		for _, index := range []uint32{0xc0010000, 0x40000105} {
			if _, fault := b.MSR(0, chipset.CPU{}, index, true, 0); !fault {
				t.Errorf("it has MSR %#x", index)
			}
		}
	}
}
