package vm

import (
	"bytes"
	"context"
	"errors"
	"runtime"
	"slices"
	"testing"
	"time"

	"github.com/duet-ft/duet/hvd/board"
	"github.com/duet-ft/duet/hvd/event"
	"github.com/duet-ft/duet/hvd/kvm/kvmtest"
	"github.com/duet-ft/duet/hvd/lockstep"
	"github.com/duet-ft/duet/hvd/machine"
	"github.com/duet-ft/duet/hvd/trapset"
	"github.com/duet-ft/duet/hvd/vcpu"
)

// pcResult is where the guests of this file store what they have seen.
const pcResult = 0x2000

// newPC makes a machine that executes code and then switches itself off. From 400000h on it has no memory.
func newPC(t *testing.T, code []byte) *machine.Machine {
	t.Helper()
	m, err := machine.New(kvmtest.Open(t), machine.Config{
		MemoryBytes: 4 << 20, Processor: &vcpu.Processor{}, Traps: trapset.Initial, DigestEvery: 50 * time.Millisecond,
		Board: board.Config{Wall: time.Unix(0, 0).UTC(), NoNet: true, NoVsock: true},
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { m.Close() })
	off := []byte{0x66, 0xba, 0x05, 0x06, 0xb0, 0x20, 0xee, 0xeb, 0xfd} // mov dx, 605h; mov al, 20h; 1: out dx, al; jmp 1b
	entry := kvmtest.Flat(t, m.Memory, kvmtest.Text, slices.Concat(code, off))
	// The local APIC is at 600000h: the fourth entry of Flat's page directory.
	if err := errors.Join(m.Memory.PutUint64(0xb018, 0xfee00083), m.Boot(entry), m.Track()); err != nil {
		t.Fatal(err)
	}
	return m
}

// pcRecording is a primary, its log, and the machine that will replay it.
type pcRecording struct {
	*Engine
	t         *testing.T
	m, second *machine.Machine
	base      event.Base
	log       bytes.Buffer
}

func startPC(t *testing.T, code []byte) *pcRecording {
	t.Helper()
	m := newPC(t, code)
	r := &pcRecording{Engine: New(m, discard{}, tcgConfig()), t: t, m: m, second: newPC(t, code), base: m.Base()}
	startLog(t, r.Engine, m, &r.log)
	return r
}

func (r *pcRecording) check(err error) {
	r.t.Helper()
	if err != nil {
		r.t.Fatalf("at exit %d: %v", r.m.Position(), err)
	}
}

// runUntil runs the guest until it switches itself off, or done says so at an exit.
func (r *pcRecording) runUntil(done func() bool) {
	r.t.Helper()
	ctx, cancel := context.WithCancel(r.t.Context())
	defer cancel()
	trace := r.m.Trace
	r.m.Trace = func(s machine.Step) {
		if done() {
			cancel()
		} else if trace != nil {
			trace(s)
		}
	}
	if err := r.Live(ctx); !errors.Is(err, ErrPowerOff) && !errors.Is(err, context.Canceled) {
		r.check(err)
	}
	r.check(r.replaying().flush(time.Now(), true))
}

// replay executes the whole log on the second machine.
func (r *pcRecording) replay() *Engine {
	r.t.Helper()
	e := New(r.second, discard{}, tcgConfig())
	r.check(e.Feed(0, r.log.Bytes()))
	e.Consume()
	r.check(e.Replay(r.t.Context(), r.base, func(_, _ uint64) {}))
	if e.replaying().m.Fingerprint() != r.m.Fingerprint() {
		r.t.Errorf("the replay ends at exit %d, the primary at %d", e.replaying().m.Position(), r.m.Position())
	}
	return e
}

// TestPCClockPairing: a guest that asks KVM for the host's clock, as Linux's ptp_kvm does, doesn't get it.
func TestPCClockPairing(t *testing.T) {
	r := startPC(t, []byte{
		0xb8, 9, 0, 0, 0, // mov eax, KVM_HC_CLOCK_PAIRING
		0xbb, 0, 0x20, 0, 0, // mov ebx, pcResult
		0x31, 0xc9, // xor ecx, ecx
		0x0f, 0x01, 0xd9, // vmmcall, which KVM rewrites on Intel's processors
		0x48, 0x8b, 0x73, 8, // mov rsi, [rbx+8]: the nanoseconds
		0x48, 0x01, 0x03, // add [rbx], rax: the answer to the seconds
	})
	r.runUntil(func() bool { return false })
	r.replay()
	result, err := r.m.Memory.Uint64(pcResult)
	r.check(err)
	if int64(result) != -1000 {
		t.Errorf("answer and seconds add up to %d, want only -KVM_ENOSYS", int64(result))
	}
}

// ticking has the APIC's timer fire each 100 ms. Its handler, behind the jump, ends the interrupt.
var ticking = []byte{
	0xeb, 0x08, 0x89, 0x83, 0xb0, 0, 0, 0, 0x48, 0xcf, // jmp 1f; mov [rbx+EOI], eax; iretq; 1:
	0x48, 0xb8, 2, 0, 0x10, 0, 0, 0x8e, 0x10, 0, 0x48, 0x89, 0x04, 0x25, 0, 2, 0, 0, // its gate, for vector 20h of a table at 0
	0x6a, 0, 0x66, 0x68, 0xff, 0x03, 0x0f, 0x01, 0x1c, 0x24, // push 0; push word 3ffh; lidt [rsp]
	0xbb, 0, 0, 0x60, 0, // mov ebx, APIC
	0xc7, 0x83, 0xf0, 0, 0, 0, 0xff, 1, 0, 0, // enabled
	0xc7, 0x83, 0x20, 3, 0, 0, 0x20, 0, 2, 0, // periodic, vector 20h
	0xc7, 0x83, 0x80, 3, 0, 0, 0x80, 0xf0, 0xfa, 2, 0xfb, // 50,000,000 times 2 ns; sti
}

// forever repeats code.
func forever(code []byte) []byte { return slices.Concat(code, []byte{0xeb, byte(-2 - len(code))}) }

// deviceAccesses are instructions behind ticking; all but the first make several exits.
var deviceAccesses = map[string][]byte{
	"one exit":       {0x8b, 0x43, 0x30},                      // mov eax, [rbx+30h]
	"read and write": {0x83, 0x8b, 0xf0, 0, 0, 0, 1},          // or dword [rbx+f0h], 1
	"two pages":      {0x89, 0x04, 0x25, 0xfe, 0x0f, 0x40, 0}, // mov [400ffeh], eax
	// 64 bytes from 400000h
	"rep movsb": {0xbe, 0, 0, 0x40, 0, 0xbf, 0, 0x20, 0, 0, 0xb9, 64, 0, 0, 0, 0xf3, 0xa4},
	"console":   toConsole,
	// inc ecx; and ecx, 1; mov cr8, rcx; or dword [rbx+f0h], 1
	"behind CR8": {0xff, 0xc1, 0x83, 0xe1, 1, 0x44, 0x0f, 0x22, 0xc1, 0x83, 0x8b, 0xf0, 0, 0, 0, 1},
	// Names an EOI flag at pcResult and interrupts itself, with a handler that doesn't end: or; jmp.
	// A tick that comes to wait then takes the offer of an EOI back.
	"in a handler": {
		0xb9, 4, 0x4d, 0x56, 0x4b, 0xb8, 1, 0x20, 0, 0, 0x31, 0xd2, 0x0f, 0x30, // wrmsr
		0xc7, 0x04, 0x25, 2, 0, 0x10, 0, 0x09, 0x03, 0xeb, 0xfc, // the handler's new code
		0xc7, 0x83, 0, 3, 0, 0, 0x20, 0, 4, 0, // ICR: vector 20h to itself
	},
}

// toConsole sends a byte from 400000h to the serial port, by OUTSB: its second exit has an effect.
var toConsole = []byte{0xbe, 0, 0, 0x40, 0, 0x66, 0xba, 0xf8, 0x03, 0x6e}

// TestPCDigestInsideInstruction: a digest may fall due between two exits of one instruction.
func TestPCDigestInsideInstruction(t *testing.T) {
	for name, access := range deviceAccesses {
		t.Run(name, func(t *testing.T) {
			r := startPC(t, slices.Concat(ticking, forever(access)))
			r.runUntil(func() bool { return r.replaying().primary.Log.Entries[event.Digest] >= 4 })
			r.replay()
		})
	}
}

// TestPCPauseInsideInstruction pauses for a switchover at one exit after the other.
func TestPCPauseInsideInstruction(t *testing.T) {
	for name, access := range deviceAccesses {
		t.Run(name, func(t *testing.T) {
			r := startPC(t, slices.Concat(ticking, forever(access)))
			cuts := 0
			r.m.Trace = func(machine.Step) {
				if r.paused != nil {
					return
				}
				r.check(r.Pause(func() bool { return true }, func(uint64) {
					if r.held() > 0 {
						t.Error("the log ends while an effect waits")
					}
					cuts++
					r.Resume()
				}))
			}
			r.runUntil(func() bool { return cuts >= 12 })
			r.replay()
		})
	}
}

// consoleBytes is a Rim that counts them.
type consoleBytes struct{ n int }

func (c *consoleBytes) Effect(x board.Effect) { c.n += len(x.Data) }

// TestPCTransferInsideInstruction: the effects of the exits by which a snapshot ends an instruction
// precede the log, since the replica never makes them.
func TestPCTransferInsideInstruction(t *testing.T) {
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	var out consoleBytes
	m := newPC(t, toConsole)
	r := &pcRecording{t: t, m: m, Engine: New(m, &out, tcgConfig()), second: newPC(t, toConsole)}
	_, err := r.Gate(lockstep.Open)
	r.check(err)
	_, err = r.m.Run(lockstep.Free)
	r.check(err)
	s, err := r.m.Snapshot()
	r.check(err)
	r.check(r.second.Restore(s))
	r.base = r.m.Base()
	startLog(t, r.Engine, r.m, &r.log)
	if out.n != 1 {
		t.Errorf("%d bytes have left before the log, want 1", out.n)
	}
	r.runUntil(func() bool { return false })
	r.replay()
}

// TestPCPolledClocks: a guest that waits for a clock by reading nothing else sees it move.
func TestPCPolledClocks(t *testing.T) {
	for _, c := range []struct {
		name string
		code []byte
	}{
		// Counter 2 runs down from ffffh, which takes 55 ms; until port 61h shows its output.
		{"PIT", []byte{0xb0, 1, 0xe6, 0x61, 0xb0, 0xb0, 0xe6, 0x43, 0xb0, 0xff, 0xe6, 0x42, 0xe6, 0x42, 0xe4, 0x61, 0xa8, 0x20, 0x74, 0xfa}},
		// Until the seconds aren't 0.
		{"RTC", []byte{0xb0, 0, 0xe6, 0x70, 0xe4, 0x71, 0x84, 0xc0, 0x74, 0xfa}},
		// Until it has passed 100000h, after 0.3 s.
		{"PM timer", []byte{0x66, 0xba, 0x08, 0x06, 0xed, 0x3d, 0, 0, 0x10, 0, 0x72, 0xf8}},
		// The masked timer runs down from ffffffffh; until it is below ff000000h, after 34 ms.
		{"APIC", []byte{0xbb, 0x80, 3, 0x60, 0, 0xc7, 0x03, 0xff, 0xff, 0xff, 0xff, 0x8b, 0x43, 0x10, 0x3d, 0, 0, 0, 0xff, 0x73, 0xf6}},
		// RDMSR, until 10000000h ns have passed.
		{"TSC's MSR", []byte{0xb9, 0x10, 0, 0, 0, 0x0f, 0x32, 0x3d, 0, 0, 0, 0x10, 0x72, 0xf7}},
	} {
		t.Run(c.name, func(t *testing.T) { pollClock(t, c.code) })
		t.Run(c.name+" while a tick waits", func(t *testing.T) { pollClock(t, slices.Concat(tickWaits, c.code)) })
	}
}

// tickWaits has the PIT interrupt each 0.9 ms through the PIC, while interrupts stay off.
var tickWaits = []byte{
	0xbb, 0, 0, 0x60, 0, 0xc7, 0x83, 0xf0, 0, 0, 0, 0xff, 1, 0, 0, // the APIC is enabled
	0xc7, 0x83, 0x50, 3, 0, 0, 0, 7, 0, 0, // LINT0 is the PIC
	0xb0, 0xfe, 0xe6, 0x21, // IRQ 0 is unmasked
	0xb0, 0x34, 0xe6, 0x43, 0xb0, 4, 0xe6, 0x40, 0xe6, 0x40, // mode 2, from 404h
}

// pollClock runs code to its end. It counts exits, not seconds, so a slow host doesn't fail it.
func pollClock(t *testing.T, code []byte) {
	r := startPC(t, code)
	var last uint64
	stale := 0 // exits in a row at which the devices' clock was late and hardly moved
	r.runUntil(func() bool {
		now, window := r.m.Board.Now(), uint64(r.cfg.Window)
		if stale++; now > last+window/8 || r.replaying().clock.now() < now+2*window {
			stale = 0
		}
		last = now
		return stale > 2*maxPolls
	})
	if r.m.Ended() == 0 {
		t.Errorf("the clock stands at %v for %d exits", time.Duration(last), stale)
	}
	if waits := r.m.Board.Requested(); waits != bytes.HasPrefix(code, tickWaits) {
		t.Errorf("a tick waits: %t", waits)
	}
	r.replay()
}

// TestPCClockRunsThroughFailover has a replica go live 6 s after its primary's last log arrived.
func TestPCClockRunsThroughFailover(t *testing.T) {
	const outage = 6 * time.Second
	// rdtsc; mov [pcResult], eax; mov [pcResult+4], edx; out 80h, al
	code := slices.Concat(ticking, forever([]byte{0x0f, 0x31, 0x89, 4, 0x25, 0, 0x20, 0, 0, 0x89, 0x14, 0x25, 4, 0x20, 0, 0, 0xe6, 0x80}))
	r := startPC(t, code)
	r.runUntil(func() bool { return r.m.Position() > 20 })
	cfg := tcgConfig()
	cfg.Emulated()
	next := &pcRecording{t: t, m: r.second, Engine: New(r.second, discard{}, cfg)}
	r.check(next.Feed(0, r.log.Bytes()))
	died := time.Now().Add(-outage)
	next.feed.came[0].at = died
	next.Consume()
	r.check(next.Replay(t.Context(), r.base, func(_, _ uint64) {}))
	next.m.Board.SetWall(died.Add(-time.Hour))
	next.runUntil(func() bool { return next.m.Position() > r.m.Position()+10 })

	read, err := next.m.Memory.Uint64(pcResult)
	r.check(err)
	ran, slack := time.Duration(r.m.Clock()), time.Since(died)-outage
	if got := time.Duration(read); got < outage || got > ran+outage+slack {
		t.Errorf("the guest reads %v after %v of running and %v of outage", got, ran, outage)
	}
	if got := time.Duration(next.Stats.ClockBehind.Load()); (got - time.Hour).Abs() > ran+slack {
		t.Errorf("an RTC that was an hour behind before the failover is %v behind", got)
	}
}
