package chipset

// MSRAPICBase is the index of IA32_APIC_BASE.
const MSRAPICBase = 0x1b

// Bits of IA32_APIC_BASE (Intel SDM volume 3, "Local APIC Status and Location").
const (
	apicBootstrap = 1 << 8
	apicEnabled   = 1 << 11
)

// APICLink is the state between the processor and its APIC: the global enable flag, and the NMI
// latch. It is apart from APIC because machines before version 7 don't have it.
type APICLink struct {
	Disabled bool // by IA32_APIC_BASE: the APIC's page is gone, and the PIC drives the processor
	NMI      bool // an NMI waits for the processor
}

// Validate has nothing to check.
func (*APICLink) Validate() error { return nil }

// Base reads IA32_APIC_BASE, or writes v to it. The APIC can be disabled, which resets it. It can't
// be moved and has no x2APIC mode, so such a write faults, like one that sets a reserved bit.
func (l *APICLink) Base(a *APIC, write bool, v uint64) (uint64, MSROutcome) {
	if write {
		if v&^(apicBootstrap|apicEnabled) != APICBase {
			return 0, MSRRefused
		}
		if l.Disabled = v&apicEnabled == 0; l.Disabled {
			// After a reset it accepts nothing and lets the PIC through, as no APIC would.
			reset := NewAPIC()
			reset.TPR, reset.EOIFlag, reset.Offered, reset.ended = a.TPR, a.EOIFlag, a.Offered, a.ended
			*a = *reset
		}
	}
	if l.Disabled {
		return APICBase | apicBootstrap, MSRDone
	}
	return APICBase | apicBootstrap | apicEnabled, MSRDone
}

// Write is APIC.Write, and latches an NMI that the processor sends to itself.
func (l *APICLink) Write(a *APIC, off, v uint32, now uint64) {
	const modeNMI = 4
	a.Write(off, v, now)
	if off == regICRLow && v>>8&7 == modeNMI && a.toSelf(v) {
		l.NMI = true
	}
}
