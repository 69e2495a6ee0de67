package smp

import (
	"encoding/binary"
	"math/big"
	"testing"
	"time"

	"github.com/duet-ft/duet/hvd/mem"
)

// scale is a*b/c, rounded down.
func scale(a, b, c uint64) uint64 {
	of := func(v uint64) *big.Int { return new(big.Int).SetUint64(v) }
	return new(big.Int).Div(new(big.Int).Mul(of(a), of(b)), of(c)).Uint64()
}

// TestClockAfterMonths has a guest on a host of another rate, with the pages that KVM gives it.
func TestClockAfterMonths(t *testing.T) {
	const arrived, stay = uint64(time.Hour), uint64(180 * 24 * time.Hour)
	const pvclock, hyperV, stale, overwritten, on = 0x1000, 0x2000, 0x3000, 0x4000, 1
	m, err := mem.New(1 << 20)
	if err != nil {
		t.Fatal(err)
	}
	defer m.Close()
	write := func(at int, words ...uint64) { _, _ = binary.Encode(m.Bytes()[at:], binary.LittleEndian, words) }
	for guestKHz, hostKHz := range map[uint64]uint64{2_900_000: 2_100_000, 2_400_000: 2_994_375, 3_000_000: 2_650_000} {
		told := scale(hostKHz, scale(1<<48, guestKHz, hostKHz), 1<<48)
		factor, halved := scale(1<<33, 1e6, told), uint64(0xff)<<32
		ticks := scale(stay, guestKHz, 1e6)
		write(pvclock, 2, 0, arrived, halved|factor)
		write(hyperV, 1, scale(1<<31, factor, 100), arrived/100)
		write(stale, 2, 0, 0, halved|(factor+factor/2000))
		write(overwritten, 2, 0, 1<<62, 0)
		kvmClock, seen := arrived+stay, arrived+scale(ticks/2, factor, 1<<32)
		if seen < kvmClock+uint64(4*time.Second) {
			t.Fatalf("%d kHz on %d: the guest is only %v ahead", guestKHz, hostKHz, time.Duration(seen-kvmClock))
		}
		for name, c := range map[string]struct {
			cpus []clockPages
			want uint64
		}{
			"Linux":         {[]clockPages{{ticks, pvclock | on, 0}}, seen},
			"Windows":       {[]clockPages{{ticks, 0, hyperV | on}}, seen - seen%100},
			"halted CPUs":   {[]clockPages{{ticks, stale | on, 0}, {ticks, pvclock | on, 0}, {ticks, stale | on, 0}}, seen},
			"switched off":  {[]clockPages{{ticks, pvclock, hyperV}}, kvmClock},
			"behind":        {[]clockPages{{ticks / 2, pvclock | on, hyperV | on}}, kvmClock},
			"overwritten":   {[]clockPages{{ticks, overwritten | on, 0}}, kvmClock},
			"out of memory": {[]clockPages{{ticks, 1<<40 | on, 1<<40 | on}}, kvmClock},
		} {
			if got := latestTime(m, kvmClock, c.cpus); got != c.want {
				t.Errorf("%d kHz on %d, %s: off by %v", guestKHz, hostKHz, name, time.Duration(got-c.want))
			}
		}
	}
}
