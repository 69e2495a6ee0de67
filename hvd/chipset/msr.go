package chipset

import "slices"

// CPU is what the MSRs need to know of a processor. It follows from the CPUID leaves.
type CPU struct {
	Intel       bool
	AddressBits uint8 // physical
	// ArchCapabilities is the value of that MSR, which exists only with HasArchCapabilities.
	ArchCapabilities    uint64
	HasArchCapabilities bool
}

// MSRs are the registers that systems other than Linux expect of any processor: machine check
// without banks, the MTRRs, and virtualization locked off (Intel SDM volume 3, "Machine-Check
// Architecture" and "Memory Type Range Registers"; AMD64 APM volume 2, "VM_CR MSR"). They hold what
// the guest writes and have no effect: no machine check is ever raised, and KVM picks memory types.
type MSRs struct {
	CheckStatus uint64     `json:",omitzero"`
	DefaultType uint64     `json:",omitzero"`
	Fixed       [11]uint64 `json:",omitzero"`
	Variable    [16]uint64 `json:",omitzero"` // base and mask, by turns
}

const (
	msrFeatureControl = 0x3a
	msrMTRRCap        = 0xfe
	msrArchCap        = 0x10a
	msrCheckCap       = 0x179
	msrCheckStatus    = 0x17a
	msrVariable       = 0x200
	msrDefaultType    = 0x2ff
	msrFirstBank      = 0x400
	msrVMControl      = 0xc0010114

	mtrrWriteBack = 6
	mtrrEnable    = 1 << 11
)

var fixedMTRRs = []uint32{0x250, 0x258, 0x259, 0x268, 0x269, 0x26a, 0x26b, 0x26c, 0x26d, 0x26e, 0x26f}

// OwnMSRs are the indices that a hypervisor with registers of its own has to leave to MSRs, in
// rising order. The 32 banks that KVM would have are among them.
func OwnMSRs() []uint32 {
	all := append([]uint32{msrFeatureControl, msrMTRRCap, msrArchCap, msrCheckCap, msrCheckStatus, msrDefaultType, msrVMControl}, fixedMTRRs...)
	for i := range uint32(len(MSRs{}.Variable)) {
		all = append(all, msrVariable+i)
	}
	for i := range uint32(4 * 32) {
		all = append(all, msrFirstBank+i)
	}
	slices.Sort(all)
	return all
}

// IsCounter reports whether an MSR is one of the four event selectors and four performance counters
// that every AMD64 processor has (AMD64 APM volume 2, "Performance Monitoring Counters").
func (c CPU) IsCounter(index uint32) bool { return !c.Intel && index-0xc0010000 < 8 }

// CacheAll sets the MTRRs as firmware would, for a machine that has none.
func (m *MSRs) CacheAll() { m.DefaultType = mtrrEnable | mtrrWriteBack }

// Validate has nothing to check: no value has an effect.
func (*MSRs) Validate() error { return nil }

// MSROutcome is how an access ends. All but MSRDone are a general protection fault.
type MSROutcome uint8

// The outcomes.
const (
	MSRDone    MSROutcome = iota
	MSRRefused            // the register is read-only, or the value has reserved bits
	MSRUnknown
)

// Access reads a register, or writes v to it.
func (m *MSRs) Access(cpu CPU, index uint32, write bool, v uint64) (uint64, MSROutcome) {
	if register, valid := m.register(cpu, index, v); register != nil {
		if write && !valid {
			return 0, MSRRefused
		} else if write {
			*register = v
		}
		return *register, MSRDone
	}
	value, onWrite := constantMSR(cpu, index)
	if write || onWrite == MSRUnknown {
		return 0, onWrite
	}
	return value, MSRDone
}

// register is the state behind an index, or nil, and whether v may be written to it.
func (m *MSRs) register(cpu CPU, index uint32, v uint64) (register *uint64, valid bool) {
	isType := func(t uint8) bool { return t < 2 || t >= 4 && t <= mtrrWriteBack }
	address := v>>cpu.AddressBits == 0
	switch n, fixed := index-msrVariable, slices.Index(fixedMTRRs, index); {
	case index == msrCheckStatus:
		return &m.CheckStatus, v < 8
	case index == msrDefaultType:
		return &m.DefaultType, v&^0xcff == 0 && isType(uint8(v))
	case fixed >= 0:
		for v != 0 && isType(uint8(v)) {
			v >>= 8
		}
		return &m.Fixed[fixed], v == 0
	case n >= uint32(len(m.Variable)):
		return nil, false
	case n%2 == 0:
		return &m.Variable[n], address && v&0xf00 == 0 && isType(uint8(v))
	default:
		return &m.Variable[n], address && v&0x7ff == 0
	}
}

// constantMSR is a register without state, and how a write to it ends. MSRDone ignores the value.
func constantMSR(cpu CPU, index uint32) (value uint64, onWrite MSROutcome) {
	switch index {
	case 0, 1, 0x1d9: // the Pentium's machine check address and type; DEBUGCTL
		return 0, MSRDone
	case msrCheckCap, 0x1db, 0x1dc, 0x1dd, 0x1de: // no banks; no branch was recorded
		return 0, MSRRefused
	case msrMTRRCap:
		const fixed, writeCombining = 1 << 8, 1 << 10
		return fixed | writeCombining | uint64(len(MSRs{}.Variable)/2), MSRRefused
	case msrArchCap:
		if cpu.HasArchCapabilities {
			return cpu.ArchCapabilities, MSRRefused
		}
	case msrFeatureControl:
		const locked = 1
		return locked, MSRRefused
	}
	if cpu.Intel {
		if index == 0x2a { // the power-on configuration
			return 0, MSRDone
		}
		return 0, MSRUnknown
	}
	switch index {
	case msrVMControl:
		const locked, svmOff = 1 << 3, 1 << 4
		return locked | svmOff, MSRDone
	case 0xc0010010, 0xc0010112, 0xc0010113: // SYSCFG, which Linux reads with the MTRRs; SMM's range
		return 0, MSRDone
	}
	return 0, MSRUnknown
}
