package smp

import (
	"encoding/binary"
	"math/bits"

	"github.com/duet-ft/duet/hvd/mem"
)

// KVM_GET_CLOCK counts at the host's rate. A guest whose time-stamp counter is scaled is told a
// rate that is rounded down to whole kHz (kvm_guest_time_update in Linux), so its own clock gains
// about a second a month. A host that went on from KVM's reading would set that clock back.

// maxDrift bounds that gain: one part in so many, which is a thousand times what rounding causes.
// A page that says more has been overwritten by the guest.
const maxDrift = 1000

// clockPages say where one CPU reads the time.
type clockPages struct {
	tsc                      uint64 // its counter
	systemTime, referenceTSC uint64 // the MSRs of kvmclock and of Hyper-V's clock
}

// latestTime is the latest time in ns that a stopped guest can have seen, given KVM's reading.
func latestTime(m *mem.Memory, kvmClock uint64, cpus []clockPages) uint64 {
	le := binary.LittleEndian
	var pvclock, updated, hyperV uint64
	for _, c := range cpus {
		// KVM updates a CPU's page only when it runs, so a halted one may have another host's rate.
		if b, err := m.View(c.systemTime&^1, 32); err == nil && c.systemTime&1 != 0 && le.Uint64(b[16:]) >= updated {
			pvclock, updated = readPVClock(b, c.tsc), le.Uint64(b[16:])
		}
		if b, err := m.View(c.referenceTSC&^0xfff, 24); err == nil && c.referenceTSC&1 != 0 {
			hyperV = max(hyperV, readReferenceTSC(b, c.tsc))
		}
	}
	latest := kvmClock
	for _, ns := range []uint64{pvclock, hyperV} {
		if ns <= kvmClock+kvmClock/maxDrift {
			latest = max(latest, ns)
		}
	}
	return latest
}

// readPVClock evaluates a struct pvclock_vcpu_time_info (Documentation/virt/kvm/x86/msr.rst).
func readPVClock(b []byte, tsc uint64) (ns uint64) {
	le, shift := binary.LittleEndian, int(int8(b[28]))
	ticks := (tsc - le.Uint64(b[8:])) << max(0, shift) >> max(0, -shift)
	ns, _ = bits.Mul64(ticks, uint64(le.Uint32(b[24:]))<<32)
	return le.Uint64(b[16:]) + ns
}

// readReferenceTSC evaluates Hyper-V's page, which counts in 100 ns. It is invalid while its
// sequence number is 0.
func readReferenceTSC(b []byte, tsc uint64) (ns uint64) {
	le := binary.LittleEndian
	if le.Uint32(b) == 0 {
		return 0
	}
	units, _ := bits.Mul64(tsc, le.Uint64(b[8:]))
	return 100 * (units + le.Uint64(b[16:]))
}
