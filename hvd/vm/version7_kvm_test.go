package vm

import (
	"errors"
	"slices"
	"testing"

	"github.com/duet-ft/duet/hvd/internal/smp"
	"github.com/duet-ft/duet/hvd/kvm/kvmtest"
	"github.com/duet-ft/duet/hvd/lockstep"
	"github.com/duet-ft/duet/hvd/machine"
)

// waitForEver halts until the RTC's next interrupt, again and again.
func waitForEver() []byte {
	loop := slices.Concat(nextVector, endVector, cmos(0xc))
	return slices.Concat(route(8, 0x58), setCMOS(0xb, 0x12), loop, imm("\xe9", uint32(-len(loop)-5)))
}

// TestVersionSevenCrashMSRs reports a stop error as Windows does. The guest runs on, and a host that
// takes over has the report.
func TestVersionSevenCrashMSRs(t *testing.T) {
	const parameter, control = 0x40000100, 0x40000105
	probes := []reading{
		has("the feature", 1<<10, 1<<10, cpuid(0x40000003), fromEDX),
		is("the actions", 1<<31, rdmsr(control), fromEDX),
		is("a parameter", 0x7b, wrmsr(parameter, 0x7b), wrmsr(parameter+4, 4), rdmsr(parameter)),
		do(imm("\xb9", control), imm("\xba", 1<<31), []byte{0x31, 0xc0, 0x0f, 0x30}, waitForEver()),
	}
	p := newSMPPair(t, newestProbingConfig(2), 2, true, func(m *smp.Machine) error { return m.Boot(loadProbes(t, m.Memory, probes)) })
	stopCode := func() (code string) {
		m := p.primary.Load().m
		m.Lock()
		defer m.Unlock()
		if report, ok := m.Board.PanicReport(); ok {
			_, code = report.Panic()
		}
		return code
	}
	p.until("the report", func() bool { return stopCode() != "" })
	p.protect()
	p.checkpoints(2)
	p.failOver()
	if got, want := stopCode(), "stop code 0x7b (0x0, 0x0, 0x0, 0x4)"; got != want {
		t.Errorf("after a failover: %q, want %q", got, want)
	}
	checkProbes(t, p.primary.Load().m.Memory, probes)
}

// TestVersionSevenHalts: an NMI that waits ends a halt with interrupts off. Nothing else does.
func TestVersionSevenHalts(t *testing.T) {
	const hlt = 0xf4
	probes := []reading{
		is("NMIs after the halt", 2, nestedNMIs(), []byte{hlt}, fromR9),
		do([]byte{hlt}),
	}
	m, err := machine.New(kvmtest.Open(t), newestProbingConfig(0))
	if err != nil {
		t.Fatal(err)
	}
	defer m.Close()
	if err := errors.Join(m.Boot(loadProbes(t, m.Memory, probes)), New(m, discard{}, tcgConfig()).Live(t.Context())); !errors.Is(err, lockstep.ErrHalted) {
		t.Fatal(err)
	}
	checkProbes(t, m.Memory, probes)
}
