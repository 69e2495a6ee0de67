package locate

import (
	"encoding/binary"
	"errors"
	"fmt"
	"runtime"

	"github.com/klauspost/cpuid/v2"

	"github.com/duet-ft/duet/hvd/kvm"
	"github.com/duet-ft/duet/hvd/mem"
	"github.com/duet-ft/duet/hvd/vcpu"
)

// hostEvent is how this host's processor counts.
func hostEvent() (Event, error) {
	return EventOf(cpuid.CPU.VendorString, uint32(cpuid.CPU.Family), uint32(cpuid.CPU.Model))
}

// longRounds take tens of milliseconds on a processor, so that the host's own interrupts come in between.
const longRounds = 20_000

// Probe says whether this host's performance counters can locate points: it
// tries them out on a small guest. The error is one line for people.
func Probe(sys *kvm.System) (Event, error) {
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	e, err := hostEvent()
	if err != nil {
		return e, err
	}
	events, err := kvm.OpenCounter(e.Config)
	if err != nil {
		return e, err
	}
	defer events.Close()
	if e.SpecLockMap {
		if err := specLockMapOff("/"); err != nil {
			return e, err
		}
	}
	return e, check(sys, e.Skid, longRounds, func(cpu *vcpu.CPU, m *mem.Memory) (Target, error) { return NewCounter(cpu, m, events) })
}

// Check tries a kind of Target on a guest whose branches are known. The Target must count them exactly, through faults, system calls, locked
// instructions and interrupts. It must also find some points, of which two are far enough for an overflow.
func Check(sys *kvm.System, skid uint64, make func(*vcpu.CPU, *mem.Memory) (Target, error)) error {
	return check(sys, skid, 0, make)
}

// check is Check that counts for at least so many rounds.
func check(sys *kvm.System, skid, least uint64, make func(*vcpu.CPU, *mem.Memory) (Target, error)) (err error) {
	g, err := newTrial(sys)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, g.close()) }()
	start := func(rounds uint64) (Target, error) {
		if err := g.restart(rounds); err != nil {
			return nil, err
		}
		return make(g.cpu, g.memory)
	}
	rounds := 40 + 3*skid/perRound
	if err := checkCount(start, max(rounds, least)); err != nil {
		return err
	}
	for _, done := range []uint64{0, 1, rounds / 2, rounds - 1} {
		t, err := start(rounds)
		if err != nil {
			return err
		}
		if err := Seek(t, &Seeker{Want: pointAfter(done, rounds), Skid: skid}); err != nil {
			return fmt.Errorf("the self-test, after %d rounds: %w", done, err)
		}
	}
	return nil
}

// checkCount runs the guest to its exit.
func checkCount(start func(rounds uint64) (Target, error), rounds uint64) error {
	t, err := start(rounds)
	if err != nil {
		return err
	}
	why, err := t.Run()
	if err != nil {
		return err
	}
	n, err := t.Count()
	if err == nil && (why != Exited || n != perRound*rounds) {
		err = fmt.Errorf("the self-test counted %d branches instead of %d", n, perRound*rounds)
	}
	return err
}

// pointAfter is where the guest stands when it has done some of its rounds.
func pointAfter(done, rounds uint64) Point {
	r := trialRegs(rounds - done)
	r.RIP, r.RFLAGS = atPoint, r.RFLAGS|flagsEqual
	b, _ := binary.Append(nil, binary.LittleEndian, r) // it has a fixed size
	return Point{Count: perRound * done, RIP: r.RIP, Hash: hash(b)}
}
