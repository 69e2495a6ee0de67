package vm

import (
	"encoding/binary"
	"errors"
	"maps"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/duet-ft/duet/hvd/board"
	"github.com/duet-ft/duet/hvd/boot"
	"github.com/duet-ft/duet/hvd/internal/smp"
	"github.com/duet-ft/duet/hvd/kvm/kvmtest"
	"github.com/duet-ft/duet/hvd/machine"
	"github.com/duet-ft/duet/hvd/mem"
	"github.com/duet-ft/duet/hvd/trapset"
	"github.com/duet-ft/duet/hvd/vcpu"
)

// The guests of this file try what the manuals promise: Intel's SDM volume 3 and AMD's APM volume 2
// for the APIC and the MSRs, and the data sheets of the 82093AA, the 8254 and the MC146818A.

// reading is code that leaves a value in EAX, of which the bits of mask should be want.
type reading struct {
	what       string
	code       []byte
	mask, want uint32
}

func do(code ...[]byte) reading { return reading{code: slices.Concat(code...)} }

func is(what string, want uint32, code ...[]byte) reading {
	return has(what, ^uint32(0), want, code...)
}

func has(what string, mask, want uint32, code ...[]byte) reading {
	return reading{what, slices.Concat(code...), mask, want}
}

// Where these guests see the devices, and have their interrupt table.
const (
	apicAt, ioapicAt           = 0x600000, 0x800000
	idtrAt, idtAt, handlersAt  = 0x2f00, 0x3000, 0x4000
	generalProtection, nothing = 13, 0
)

const tprAfterExit = "the TPR after an MSR"

// probeLimit is how long a guest may wait for its interrupts, which take two seconds.
const probeLimit = 3 * time.Minute

func imm(op string, v uint32) []byte { return binary.LittleEndian.AppendUint32([]byte(op), v) }

func load(addr uint32) []byte     { return imm("\x8b\x04\x25", addr) }                 // mov eax, [addr]
func store(addr, v uint32) []byte { return imm(string(imm("\xc7\x04\x25", addr)), v) } // mov [addr], v
func outb(port, v byte) []byte    { return []byte{0xb0, v, 0xe6, port} }
func inb(port byte) []byte        { return []byte{0x31, 0xc0, 0xe4, port} }
func setCR8(v uint32) []byte      { return append(imm("\xb8", v), 0x44, 0x0f, 0x22, 0xc0) }
func cpuid(leaf uint32) []byte    { return append(imm("\xb8", leaf), 0x31, 0xc9, 0x0f, 0xa2) }
func rdmsr(index uint32) []byte   { return append(imm("\xb9", index), 0x0f, 0x32) }

func wrmsr(index, v uint32) []byte {
	return slices.Concat(imm("\xb9", index), imm("\xb8", v), []byte{0x31, 0xd2, 0x0f, 0x30})
}

// vectorOf is the interrupt or fault that comes during code, which its handler leaves in R8.
func vectorOf(code []byte) []byte {
	return slices.Concat([]byte{0x45, 0x31, 0xc0}, code, []byte{0x44, 0x89, 0xc0})
}

func selfIPI(vector uint32) []byte { return store(apicAt+0x300, 1<<18|vector) }
func route(pin, v uint32) []byte {
	return append(store(ioapicAt, 0x10+2*pin), store(ioapicAt+0x10, v)...)
}
func ioapic(n uint32) []byte   { return append(store(ioapicAt, n), load(ioapicAt+0x10)...) }
func setCMOS(n, v byte) []byte { return append(outb(0x70, n), outb(0x71, v)...) }
func cmos(n byte) []byte       { return append(outb(0x70, n), inb(0x71)...) }

var (
	nextVector = vectorOf([]byte{0xfb, 0xf4})                               // sti; hlt
	anyVector  = vectorOf([]byte{0xfb, 0x90, 0xe6, 0x80, 0xe6, 0x80, 0xfa}) // sti; nop; two exits; cli
	endVector  = store(apicAt+0xb0, 0)
	readCR8    = []byte{0x44, 0x0f, 0x20, 0xc0}
	fromEBX    = []byte{0x89, 0xd8}
	fromR9     = []byte{0x44, 0x89, 0xc8}
	selfNMI    = store(apicAt+0x300, 0x4400)
	twoExits   = append(outb(0x80, 0), outb(0x80, 0)...)
	fromEDX    = []byte{0x89, 0xd0}
)

// nmiHandler points the NMI's gate at an address.
func nmiHandler(at uint32) []byte {
	const gate = idtAt + 2*16
	return append(store(gate, 0x10<<16|at), store(gate+4, 0x8e00)...)
}

// nestedNMIs sends an NMI whose handler sends a second one. R9 counts the handler's runs, and R10 is
// that count at the end of its first run.
func nestedNMIs() []byte {
	const at = handlersAt + 32*256
	first := slices.Concat(selfNMI, twoExits, []byte{0x45, 0x89, 0xca}) // mov r10d, r9d
	// inc r9d; cmp r9d, 1; jne 1f; ...; 1: iretq
	handler := slices.Concat([]byte{0x41, 0xff, 0xc1, 0x41, 0x83, 0xf9, 1, 0x75, byte(len(first))}, first, []byte{0x48, 0xcf, 0, 0, 0})
	var code []byte
	for i := 0; i+4 <= len(handler); i += 4 {
		code = append(code, store(at+uint32(i), binary.LittleEndian.Uint32(handler[i:]))...)
	}
	return slices.Concat(code, nmiHandler(at), []byte{0x45, 0x31, 0xc9}, selfNMI) // xor r9d, r9d
}

const apicBase = 0x1b

var manualProbes = map[string][]reading{
	"APIC": {
		has("an integrated APIC", 0xf0, 0x10, load(apicAt+0x30)),
		is("the timer after reset", 1<<16, load(apicAt+0x320)),
		is("the IRR", 2, selfIPI(0x41), selfIPI(0x61), load(apicAt+0x220)),
		is("the higher vector first", 0x61, nextVector),
		is("the ISR", 2, load(apicAt+0x130)),
		is("the PPR in service", 0x60, load(apicAt+0xa0)),
		is("the lower one before the EOI", nothing, anyVector),
		is("the lower one after it", 0x41, endVector, nextVector),
		is("a one-shot timer", 0x42, endVector, store(apicAt+0x3e0, 0xb), store(apicAt+0x320, 0x42), store(apicAt+0x380, 1e6), nextVector),
		is("its count at the end", 0, endVector, load(apicAt+0x390)),
		is("a periodic timer", 0x43, store(apicAt+0x320, 1<<17|0x43), store(apicAt+0x380, 2e7), nextVector),
		is("its second period", 0x43, endVector, nextVector),
		has("an entry while disabled", 1<<16, 1<<16, endVector, store(apicAt+0xf0, 0xff), load(apicAt+0x320)),
	},
	"NMI": {
		is("one to itself", 0x22, nmiHandler(handlersAt+32*0x22), vectorOf(slices.Concat(selfNMI, twoExits))),
		is("one to all others", nothing, vectorOf(slices.Concat(store(apicAt+0x300, 3<<18|0x4400), twoExits))),
		is("one from the handler of another", 2, nestedNMIs(), twoExits, fromR9),
		is("the runs at the end of that handler", 1, []byte{0x44, 0x89, 0xd0}), // mov eax, r10d
	},
	"APIC_BASE": {
		is("after reset", 0xfee00900, rdmsr(apicBase)),
		is("a reserved bit", generalProtection, vectorOf(wrmsr(apicBase, 0xfee00901))),
		has("a disabled APIC", 1<<11, 0, wrmsr(apicBase, 0xfee00100), rdmsr(apicBase)),
		has("enabled again", 1<<11, 1<<11, wrmsr(apicBase, 0xfee00900), rdmsr(apicBase)),
		is("an interrupt then", 0x41, store(apicAt+0xf0, 0x1ff), selfIPI(0x41), nextVector),
	},
	"pvpanic": {
		is("the events", 3, []byte{0x31, 0xc0, 0x66, 0xba, 0x05, 0x05, 0xec}), // xor eax, eax; mov dx, 505h; in al, dx
		is("the guest after a report", 1, []byte{0xb0, 1, 0xee}),              // mov al, 1; out dx, al
	},
	"task priority": {
		is("CR8 after a port", 13, setCR8(13), outb(0x80, 0), readCR8),
		is("CR8 in the TPR", 0xe0, setCR8(14), load(apicAt+0x80)),
		is(tprAfterExit, 0x41, store(apicAt+0x80, 0x41), rdmsr(0xfe), load(apicAt+0x80)),
		is("the TPR in CR8", 4, readCR8),
		is("a vector of that class", nothing, setCR8(5), selfIPI(0x5f), anyVector),
		is("that vector below it", 0x5f, setCR8(4), nextVector),
	},
	"I/O APIC": {
		has("the last pin", 0xff0000, 23<<16, ioapic(1)),
		has("an entry after reset", 1<<16, 1<<16, ioapic(0x10+2*8)),
		is("a level", 0x51, route(8, 1<<15|0x51), setCMOS(0xb, 0x42), nextVector),
		is("the TMR", 1<<0x11, load(apicAt+0x1a0)),
		has("the remote IRR", 1<<14, 1<<14, ioapic(0x10+2*8)),
		is("a level that is still high at the EOI", 0x51, endVector, nextVector),
	},
	"PIT": {
		is("mode 2", 0x52, route(2, 0x52), outb(0x43, 0x34), outb(0x40, 0), outb(0x40, 0x80), nextVector),
		is("its second period", 0x52, endVector, nextVector),
		has("the status", 0x3f, 0x34, outb(0x43, 0xe2), inb(0x40)),
		has("counter 2 behind a closed gate", 0x21, 0, outb(0x61, 0), outb(0x43, 0xb0), outb(0x42, 0x34), outb(0x42, 0x12), inb(0x61)),
		is("its latched low byte", 0x34, outb(0x43, 0x80), inb(0x42)),
		is("its high byte", 0x12, inb(0x42)),
		// 1: in al, 61h; test al, 20h; jz 1b
		has("its output at the end", 0x21, 0x21, outb(0x61, 1), []byte{0xe4, 0x61, 0xa8, 0x20, 0x74, 0xfa}),
	},
	"RTC": {
		is("register D", 0x80, cmos(0xd)),
		is("the periodic interrupt", 0x58, route(8, 0x58), cmos(0xc), setCMOS(0xb, 0x42), nextVector),
		is("another one before register C is read", nothing, endVector, anyVector),
		has("its flags", 0xc0, 0xc0, cmos(0xc)),
		is("the next one", 0x58, nextVector),
		is("the update", 0x58, endVector, setCMOS(0xb, 2), cmos(0xc), setCMOS(0xb, 0x12), nextVector),
		has("its flags", 0x90, 0x90, cmos(0xc)),
		do(endVector, setCMOS(0xb, 2), setCMOS(1, 0xff), setCMOS(3, 0xff), setCMOS(5, 0xff), anyVector, endVector, cmos(0xc)),
		is("the alarm", 0x58, setCMOS(0xb, 0x22), nextVector),
		has("its flags", 0xa0, 0xa0, cmos(0xc)),
	},
	"MSRs": {
		has("MCE, MTRR and MCA", 0x5080, 0x5080, cpuid(1), fromEDX),
		is("the last hypervisor leaf", 0x40000010, cpuid(0x40000000)),
		is("the APIC's rate", 1e6, cpuid(0x40000010), fromEBX),
		is("MCG_CAP", 0, rdmsr(0x179)),
		is("MTRRcap", 0x508, rdmsr(0xfe)),
		is("a write to it", generalProtection, vectorOf(wrmsr(0xfe, 0))),
		is("FEATURE_CONTROL", 1, rdmsr(0x3a)),
		is("a reserved memory type", generalProtection, vectorOf(wrmsr(0x2ff, 2))),
		is("an unknown MSR", generalProtection, vectorOf(rdmsr(0x12345))),
		do(wrmsr(0x2ff, 0xc06), wrmsr(0x259, 0x01010101), wrmsr(0x200, 0xc0000000), wrmsr(0x17a, 4)),
		do(route(8, 0x58), setCMOS(0xb, 0x12), nextVector, endVector, cmos(0xc), nextVector), // time for takeovers
		is("the default type", 0xc06, rdmsr(0x2ff)),
		is("a fixed range", 0x01010101, rdmsr(0x259)),
		is("a variable one", 0xc0000000, rdmsr(0x200)),
		is("MCG_STATUS", 4, rdmsr(0x17a)),
	},
}

// probingConfig is a machine of version 5 with an I/O APIC. Its BIOS is never loaded.
func probingConfig(cpus int) machine.Config {
	return machine.Config{
		MemoryBytes: 4 << 20, FlashBytes: boot.BIOSFlashBytes, Processor: &vcpu.Processor{}, Traps: trapset.Initial, DigestEvery: 50 * time.Millisecond,
		Board: board.Config{
			Wall: time.Unix(0, 0).UTC(), NoNet: true, NoVsock: true, Offloads: true, CPUs: cpus,
			BIOS: true, Firmware: boot.BIOSFiles(1, 4<<20, [16]byte{}, nil),
		},
	}
}

// newestProbingConfig is probingConfig for the newest version.
func newestProbingConfig(cpus int) machine.Config {
	c := probingConfig(cpus)
	c.Board.Indirect, c.Board.PVPanic = true, true
	return c
}

// probesHere are manualProbes, and those for this host's make of processor.
func probesHere(t *testing.T) map[string][]reading {
	t.Helper()
	leaves, err := kvmtest.OpenStock(t).SupportedCPUID()
	if err != nil {
		t.Fatal(err)
	}
	all := maps.Clone(manualProbes)
	if !vcpu.IsIntel(leaves) {
		all["AMD's counters"] = []reading{
			is("a write to the first event selector", nothing, vectorOf(wrmsr(0xc0010000, 0))),
			is("a write to the last counter", nothing, vectorOf(wrmsr(0xc0010007, 0))),
			is("that counter", 0, rdmsr(0xc0010007)),
		}
	}
	return all
}

// loadProbes writes a guest that stores each reading from pcResult on, and switches off. Its
// handlers return with interrupts off, or from a fault behind the instruction, which has two bytes.
func loadProbes(t *testing.T, m *mem.Memory, probes []reading) *boot.Entry {
	t.Helper()
	code := slices.Concat(imm("\x0f\x01\x1c\x25", idtrAt), imm("\xbf", pcResult), // lidt; mov edi
		outb(0x21, 0xff), outb(0xa1, 0xff), store(apicAt+0xf0, 0x1ff))
	for _, p := range probes {
		code = append(append(code, p.code...), 0xab) // stosd
	}
	entry := kvmtest.Flat(t, m, kvmtest.Text, append(code, 0x66, 0xba, 0x05, 0x06, 0xb0, 0x20, 0xee, 0xeb, 0xfd))
	errs := []error{m.PutUint64(0xb018, 0xfee00083), m.PutUint64(0xb020, 0xfec00083), m.PutUint64(idtrAt, idtAt<<16|0xfff)}
	for vector := range uint64(256) {
		leave := "\x80\x64\x24\x11\xfd\x48\xcf" // and byte [rsp+17], ~2; iretq
		if vector == generalProtection {
			leave = "\x48\x83\xc4\x08\x48\x83\x04\x24\x02\x48\xcf" // add rsp, 8; add qword [rsp], 2; iretq
		} else if vector < 32 {
			continue // a triple fault
		}
		at := handlersAt + 32*vector
		errs = append(errs, m.Write(at, append(imm("\x41\xb8", uint32(vector)), leave...)), m.PutUint64(idtAt+16*vector, 0x8e00_0010_0000|at))
	}
	if err := errors.Join(errs...); err != nil {
		t.Fatal(err)
	}
	return entry
}

func checkProbes(t *testing.T, m *mem.Memory, probes []reading) {
	t.Helper()
	for i, p := range probes {
		if got := binary.LittleEndian.Uint32(m.Bytes()[pcResult+4*i:]); got&p.mask != p.want {
			t.Errorf("%s: %#x, want %#x in the bits %#x", p.what, got, p.want, p.mask)
		}
	}
}

// TestManualsInLockstep records each guest and replays it.
func TestManualsInLockstep(t *testing.T) {
	for name, probes := range probesHere(t) {
		t.Run(name, func(t *testing.T) {
			start := func() *machine.Machine {
				m, err := machine.New(kvmtest.Open(t), newestProbingConfig(0))
				if err != nil {
					t.Fatal(err)
				}
				t.Cleanup(func() { m.Close() })
				if err := errors.Join(m.Boot(loadProbes(t, m.Memory, probes)), m.Track()); err != nil {
					t.Fatal(err)
				}
				return m
			}
			m := start()
			r := &pcRecording{Engine: New(m, discard{}, tcgConfig()), t: t, m: m, second: start(), base: m.Base()}
			startLog(t, r.Engine, m, &r.log)
			defer time.AfterFunc(probeLimit, func() { panic(name + ": the guest waits in vain") }).Stop()
			r.runUntil(func() bool { return false })
			checkProbes(t, m.Memory, probes)
			r.replay()
		})
	}
}

// TestManualsFastStrings checks bit 0 of IA32_MISC_ENABLE, which is set after a reset (Intel SDM
// volume 4, table 2-2), on each vCPU as firmware finds it.
func TestManualsFastStrings(t *testing.T) {
	host := smp.KVM{System: kvmtest.OpenStock(t)}
	leaves, errLeaves := host.SupportedCPUID()
	memory, errMemory := mem.New(16 << 20)
	if err := errors.Join(errLeaves, errMemory); err != nil {
		t.Fatal(err)
	}
	defer memory.Close()
	cores, err := host.NewCores(memory, &smp.Processors{Count: 2, Leaves: smp.Leaves(&vcpu.Processor{}, leaves)})
	if err != nil {
		t.Fatal(err)
	}
	defer cores.Close()
	for i := range 2 {
		v, err := cores.CPU(i).(interface{ ReadMSR(uint32) (uint64, error) }).ReadMSR(0x1a0)
		if err != nil || v&1 == 0 {
			t.Errorf("vCPU %d: IA32_MISC_ENABLE is %#x: %v", i, v, err)
		}
	}
}

// TestManualsWithCheckpoints moves each guest to a new machine again and again while it runs.
func TestManualsWithCheckpoints(t *testing.T) {
	for name, probes := range probesHere(t) {
		t.Run(name, func(t *testing.T) {
			host := smp.KVM{System: kvmtest.OpenStock(t)}
			check := func(err error) {
				t.Helper()
				if err != nil {
					t.Fatal(err)
				}
			}
			leaves, err := host.SupportedCPUID()
			check(err)
			m, err := smp.New(host, newestProbingConfig(2), smp.Processors{Count: 2, Leaves: smp.Leaves(&vcpu.Processor{}, leaves)})
			check(err)
			defer func() { m.Close() }()
			check(m.Boot(loadProbes(t, m.Memory, probes)))
			for begun := time.Now(); time.Since(begun) < probeLimit; {
				state, err := runAlone(m, 300*time.Millisecond)
				if errors.Is(err, ErrPowerOff) {
					break
				}
				check(err)
				next, err := smp.New(host, newestProbingConfig(2), m.Processors)
				check(err)
				copy(next.Memory.Bytes(), m.Memory.Bytes())
				m, next = next, m
				check(errors.Join(next.Close(), m.Restore(state)))
			}
			checkProbes(t, m.Memory, withKernelAPIC(host, probes))
		})
	}
}

// withKernelAPIC allows for KVM's APIC on AMD, which sets the TPR from CR8 after each exit and so
// loses its low four bits (sync_cr8_to_lapic in Linux). Only under QEMU does patch 0002 hide that.
func withKernelAPIC(host smp.KVM, probes []reading) []reading {
	at := slices.IndexFunc(probes, func(r reading) bool { return r.what == tprAfterExit })
	cpuinfo, _ := os.ReadFile("/proc/cpuinfo") // without it, nothing is allowed for
	amd := slices.Contains(strings.Fields(string(cpuinfo)), "svm")
	if at < 0 || !amd || vcpu.UnderTCG() && host.Supported() != 0 {
		return probes
	}
	probes = slices.Clone(probes)
	probes[at].mask &^= 0xf
	probes[at].want &^= 0xf
	return probes
}

// runAlone runs a machine for a while without an engine, and returns its state.
func runAlone(m *smp.Machine, d time.Duration) (*machine.Snapshot, error) {
	m.Lock()
	defer m.Unlock()
	defer m.End()
	if err := m.Start(smp.Hooks{Thread: func(int) func() { return func() {} }, Exited: func() { m.TakeEffects() }}); err != nil {
		return nil, err
	}
	m.Go()
	for end := time.Now().Add(d); m.Err() == nil && time.Now().Before(end); {
		m.Advance(time.Now())
		m.TakeEffects()
		m.Unlock()
		<-time.After(5 * time.Millisecond)
		m.Lock()
	}
	m.Stop()
	state, err := m.Snapshot()
	return state, errors.Join(err, m.Err())
}
