package chipset

import (
	"slices"
	"testing"
)

func TestMSRs(t *testing.T) {
	intel, amd := CPU{Intel: true, AddressBits: 39}, CPU{AddressBits: 48}
	for _, c := range []struct {
		name        string
		cpu         CPU
		index       uint32
		write, read uint64
		outcome     MSROutcome // of the write
	}{
		{"MCG_CAP", amd, 0x179, 1, 0, MSRRefused},
		{"MCG_STATUS", intel, 0x17a, 5, 5, MSRDone},
		{"MCG_STATUS, reserved", intel, 0x17a, 0x10, 0, MSRRefused},
		{"MC0_CTL", intel, 0x400, 0, 0, MSRUnknown},
		{"MTRRcap", intel, 0xfe, 0, 0x508, MSRRefused},
		{"default type", amd, 0x2ff, 0xc06, 0xc06, MSRDone},
		{"default type 2", amd, 0x2ff, 0xc02, 0, MSRRefused},
		{"default type, reserved", amd, 0x2ff, 0x106, 0, MSRRefused},
		{"fixed", intel, 0x26f, 0x0605040100060606, 0x0605040100060606, MSRDone},
		{"fixed, type 7", intel, 0x250, 0x0700000000000006, 0, MSRRefused},
		{"between the fixed", intel, 0x251, 0, 0, MSRUnknown},
		{"base", intel, 0x20e, 0x7fc0000001, 0x7fc0000001, MSRDone},
		{"base, reserved", intel, 0x200, 0x106, 0, MSRRefused},
		{"base, type 3", intel, 0x200, 3, 0, MSRRefused},
		{"mask", amd, 0x20f, 0xffffc0000800, 0xffffc0000800, MSRDone},
		{"mask beyond the addresses", intel, 0x20f, 0xffc0000800, 0, MSRRefused},
		{"mask, reserved", amd, 0x201, 0x400, 0, MSRRefused},
		{"a ninth range", amd, 0x210, 0, 0, MSRUnknown},
		{"FEATURE_CONTROL", intel, 0x3a, 5, 1, MSRRefused},
		{"VM_CR", amd, 0xc0010114, 0, 0x18, MSRDone},
		{"VM_CR on Intel", intel, 0xc0010114, 0, 0, MSRUnknown},
		{"SYSCFG", amd, 0xc0010010, 1 << 19, 0, MSRDone},
	} {
		var m MSRs
		_, wrote := m.Access(c.cpu, c.index, true, c.write)
		got, read := m.Access(c.cpu, c.index, false, 0)
		if wrote != c.outcome || got != c.read || (read == MSRUnknown) != (wrote == MSRUnknown) || read == MSRRefused {
			t.Errorf("%s: the write ends in %d, the read in %d with %#x", c.name, wrote, read, got)
		}
	}
}

// A register with state that KVM answered instead would be missing from checkpoints.
func TestOwnMSRsHaveAllState(t *testing.T) {
	own := OwnMSRs()
	for index := range uint32(0x1000) {
		if register, _ := new(MSRs).register(CPU{}, index, 0); register != nil && !slices.Contains(own, index) {
			t.Errorf("MSR %#x is missing", index)
		}
	}
}
