package smp

import (
	"errors"
	"runtime"
	"testing"
	"time"

	"github.com/duet-ft/duet/hvd/kvm/kvmtest"
	"github.com/duet-ft/duet/hvd/mem"
	"github.com/duet-ft/duet/hvd/vcpu"
)

// TestSMPClockGoesOn loads a state in which KVM's clock is behind the pages that KVM has written,
// as it is after months with a scaled counter.
func TestSMPClockGoesOn(t *testing.T) {
	const uptime, behind = 180 * 24 * time.Hour, time.Hour
	check := func(errs ...error) {
		t.Helper()
		if err := errors.Join(errs...); err != nil {
			t.Fatal(err)
		}
	}
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	host := KVM{kvmtest.OpenStock(t)}
	for _, msr := range []uint32{msrSystemTime, msrReferenceTSC} {
		leaves, errLeaves := host.SupportedCPUID()
		m, err := mem.New(4 << 20)
		check(errLeaves, err)
		defer m.Close()
		cores, err := host.NewCores(m, &Processors{Count: 1, Leaves: Leaves(&vcpu.Processor{}, leaves)})
		check(err)
		defer cores.Close()
		c := cores.(*kvmCores)
		cpu, exit := c.cpus[0], []byte{0xe6, 0x80}
		check(c.Boot(kvmtest.Flat(t, m, kvmtest.Text, exit)), c.SetClock(uint64(uptime)), cpu.WriteMSR(msr, 0x200001))
		check(cpu.Enter(), cpu.Settle(), cpu.ReadState())
		c.clock -= uint64(behind)
		state, _, err := c.Save(nil)
		check(err, c.Load(state, 0))
		now, err := c.Clock()
		if check(err); (time.Duration(now)-uptime).Truncate(behind/2) != 0 || now < uint64(uptime) {
			t.Errorf("with MSR %#x, the clock has moved by %v", msr, time.Duration(now)-uptime)
		}
	}
}
