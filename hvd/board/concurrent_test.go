package board

import (
	"bytes"
	"slices"
	"testing"

	"github.com/duet-ft/duet/hvd/chipset"
	"github.com/duet-ft/duet/hvd/virtio"
)

// eachBoot runs a test on a board with 4 CPUs for each way to boot.
func eachBoot(t *testing.T, test func(*testing.T, *Board)) {
	t.Run("direct", func(t *testing.T) {
		b, _ := newPC(t, func(c *Config) { c.CPUs, c.Firmware = 4, nil })
		test(t, b)
	})
	t.Run("firmware", func(t *testing.T) {
		b, _ := newPC(t, func(c *Config) { c.CPUs = 4 })
		test(t, b)
	})
}

// failedOver is the board of the host that takes over.
func failedOver(t *testing.T, b *Board) *Board {
	t.Helper()
	state, err := b.State()
	if err != nil {
		t.Fatal(err)
	}
	other, m := newPC(t, func(c *Config) { *c = b.cfg })
	copy(m.Bytes(), b.mem.Bytes())
	if err := other.Restore(binaryState(t, b)); err != nil {
		t.Fatal(err)
	}
	if again, err := other.State(); err != nil || !bytes.Equal(again, state) || len(other.TakeMessages()) > 0 {
		t.Fatalf("the restored board has another state, or interrupts: %v", err)
	}
	other.Rescan()
	return other
}

func wantMessages(t *testing.T, b *Board, want ...chipset.Message) {
	t.Helper()
	if got := b.TakeMessages(); !slices.Equal(got, want) {
		t.Fatalf("messages %x, want %x", got, want)
	}
}

// routeTo is route for the CPU with an APIC ID.
func routeTo(b *Board, pin int, cpu, entry uint64) {
	b.MMIOWrite(chipset.IOAPICBase, 4, uint64(0x11+2*pin))
	b.MMIOWrite(chipset.IOAPICBase+0x10, 4, cpu<<24)
	route(b, pin, entry)
}

func TestInterruptsLeaveAsMessages(t *testing.T) {
	eachBoot(t, func(t *testing.T, b *Board) {
		const rxAddress, toCPU3 = 0x1810, chipset.APICBase | 3<<12
		rx, _ := startNet(t, b, b.mem)
		receive := func(address uint64) {
			slotFunction(b, slotNet).WriteMem(rxAddress, 4, address)
			rx.Used()
			rx.Await(1)
			rx.Add(nil, []virtio.Segment{{Addr: 0x80000, Len: 2048}})
			b.NetReceive(frameTo(testConfig.MAC))
		}
		receive(toCPU3)
		wantMessages(t, b, chipset.Message{Addr: toCPU3, Data: 0x41})
		receive(0x1000) // no APIC's address
		if wantMessages(t, b); b.Pending() {
			t.Error("the board's own APIC has an interrupt")
		}
	})
}

// TestLevelInterruptAcrossAFailover: it stays in service, KVM is told to report its EOI, and it
// comes again after that as long as its cause lasts.
func TestLevelInterruptAcrossAFailover(t *testing.T) {
	eachBoot(t, func(t *testing.T, b *Board) {
		const level, masked, powerButton = 1 << 15, 1 << 16, 1 << 8
		sci := chipset.Message{Addr: chipset.APICBase | 2<<12, Data: 0xc040}
		routeTo(b, irqUART, 1, 0x31)
		routeTo(b, irqACPI, 2, level|0x40)
		b.PortOut(chipset.PM1Event+2, 2, powerButton)
		b.PowerButton()
		wantMessages(t, b, sci)
		route(b, irqACPI, masked|level|0x40)

		b = failedOver(t, b)
		if got := b.LevelMessages(nil); !slices.Equal(got, []chipset.Message{sci}) {
			t.Errorf("level routes %x", got)
		}
		route(b, irqACPI, level|0x40)
		b.EOI(0x31)
		wantMessages(t, b)
		b.EOI(0x40)
		wantMessages(t, b, sci)
		b.PortOut(chipset.PM1Event, 2, powerButton)
		b.EOI(0x40)
		wantMessages(t, b)
	})
}

// TestPITWithOutsideAPICs: the PIT reaches the PIC and the I/O APIC, whatever is written to the
// local APIC's page.
func TestPITWithOutsideAPICs(t *testing.T) {
	eachBoot(t, func(t *testing.T, b *Board) {
		enableAPIC(b) // in lockstep, that keeps the PIC out
		for _, o := range [][2]uint32{{0x20, 0x11}, {0x21, 0x20}, {0x21, 4}, {0x21, 1}, {0x21, 0xfe}, {0x43, 0x34}, {0x40, 0}, {0x40, 0x10}} {
			b.PortOut(uint16(o[0]), 1, o[1])
		}
		tick := func() {
			t.Helper()
			at, armed := b.Deadline()
			if b.Advance(at); !armed {
				t.Fatal("no tick is due")
			}
		}
		if tick(); !b.Pending() || b.Ack() != 0x20 {
			t.Fatal("no tick at the PIC")
		}
		wantMessages(t, b)
		b.PortOut(0x21, 1, 0xff)
		routeTo(b, PinPIT, 1, 0x30)
		tick()
		wantMessages(t, b, chipset.Message{Addr: chipset.APICBase | 1<<12, Data: 0x30})
	})
}

// TestQueuesAfterAFailover: a frame whose notification the checkpoint lacks is sent, with its
// interrupt.
func TestQueuesAfterAFailover(t *testing.T) {
	eachBoot(t, func(t *testing.T, b *Board) {
		rx, tx := startNet(t, b, b.mem)
		tx.Add([]virtio.Segment{{Addr: 0x80000, Len: 72}}, nil)
		b = failedOver(t, b)
		if more, effects := b.Poll(), b.TakeEffects(); more || len(effects) != 1 || effects[0].Kind != Frame {
			t.Fatalf("effects %v, more: %v", effects, more)
		}
		wantMessages(t, b, chipset.Message{Addr: chipset.APICBase, Data: 0x42})
		if rx.M = b.mem; b.AwaitBuffers() {
			t.Error("buffers are reported that nobody added")
		}
		if _, notify := rx.Add(nil, []virtio.Segment{{Addr: 0x80000, Len: 2048}}); !notify || !b.AwaitBuffers() {
			t.Error("a new buffer goes unnoticed")
		}
	})
}

func TestLockstepIsNeverAskedForBuffers(t *testing.T) {
	b, m := newBoard(t)
	rx, _ := startNet(t, b, m)
	b.Rescan()
	if b.Poll() || b.AwaitBuffers() {
		t.Error("there is work outside the guest's exits")
	}
	if _, notify := rx.Add(nil, []virtio.Segment{{Addr: 0x80000, Len: 2048}}); notify {
		t.Error("the guest would make another exit")
	}
}

func TestFirmwareCountsCPUs(t *testing.T) {
	const item = 5 // FW_CFG_NB_CPUS
	for cpus, want := range map[int]byte{0: 1, 1: 1, 2: 2, MaxCPUs: MaxCPUs} {
		b, _ := newPC(t, func(c *Config) { c.CPUs = cpus })
		if got := []byte{9, 9}; !transfer(failedOver(t, b), item, 2, got) || !bytes.Equal(got, []byte{want, 0}) {
			t.Errorf("with %d CPUs the firmware reads %v", cpus, got)
		}
	}
}
