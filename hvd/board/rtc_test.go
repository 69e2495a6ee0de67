package board

import (
	"testing"
	"time"
)

func version5(c *Config) { c.Offloads = true }

// travel restores a board's state and memory into a new board of the same configuration.
func travel(t *testing.T, b *Board) *Board {
	t.Helper()
	b.TakeEffects()
	state, err := b.State()
	if err != nil {
		t.Fatal(err)
	}
	c, m := newPC(t, func(c *Config) { *c = b.cfg })
	copy(m.Bytes(), b.mem.Bytes())
	binaryState(t, b)
	if err := c.Restore(state); err != nil {
		t.Fatal(err)
	}
	return c
}

// outs writes pairs of port and byte.
func outs(b *Board, pairs ...uint16) {
	for ; len(pairs) > 0; pairs = pairs[2:] {
		b.PortOut(pairs[0], 1, uint32(pairs[1]))
	}
}

// startPICs puts IRQ 0 at vector 20h and IRQ 8 at 28h, with automatic EOI and only one IRQ open.
func startPICs(b *Board, irq int) {
	mask := ^uint16(1<<irq | 1<<2)
	outs(b, 0x20, 0x11, 0x21, 0x20, 0x21, 4, 0x21, 3, 0x21, mask&0xff)
	outs(b, 0xa0, 0x11, 0xa1, 0x28, 0xa1, 2, 0xa1, 3, 0xa1, mask>>8)
}

func TestRTCInterruptsAcrossHosts(t *testing.T) {
	b, _ := newPC(t, version5)
	startPICs(b, 8)
	outs(b, 0x70, 0xa, 0x71, 0x2f, 0x70, 0xb, 0x71, 0x42, 0x70, 0xc) // 2 Hz
	var last uint64
	for i := range 3 {
		b = travel(t, b)
		at, armed := b.Deadline()
		if !armed || b.Pending() || i > 0 && at-last != 5e8 {
			t.Fatalf("interrupt %d is due at %d (%t), the last was at %d", i, at, armed, last)
		}
		b.Advance(at)
		if b = travel(t, b); !b.Pending() || b.Ack() != 0x28 || b.PortIn(0x71, 1)&0xc0 != 0xc0 {
			t.Fatalf("interrupt %d doesn't come", i)
		}
		last = at
	}
}

// TestRTCInLocalTime has a guest in Berlin move to another host, and change to winter time there.
func TestRTCInLocalTime(t *testing.T) {
	b, _ := newPC(t, version5)
	noon := time.Date(2027, 7, 1, 12, 0, 0, 0, time.UTC)
	b.SetWall(noon)
	b.SetZone(time.FixedZone("CEST", 2*60*60))
	for _, want := range []uint32{0x14, 0x13} {
		b = travel(t, b)
		if outs(b, 0x70, 4); b.PortIn(0x71, 1) != want || !b.Wall().Equal(noon) {
			t.Errorf("the hour is %x, want %x; kvmclock and the status go by %v", b.PortIn(0x71, 1), want, b.Wall())
		}
		outs(b, 0x71, 0x13)
	}
}
