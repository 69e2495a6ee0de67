package board

import (
	"testing"

	"github.com/duet-ft/duet/hvd/chipset"
)

func withBIOS(c *Config) { c.Offloads, c.BIOS = true, true }

// TestBIOSBus does to a disk's function what SeaBIOS does, and expects what it then tells the
// guest.
func TestBIOSBus(t *testing.T) {
	b, _ := newPC(t, withBIOS)
	b.PortOut(0xcf8, 4, 1<<31|slotDisk<<11|0x14)
	b.PortOut(0xcfc, 4, 0xffffffff)
	if size := ^(b.PortIn(0xcfc, 4) &^ 3) + 1; size != 0x40 {
		t.Errorf("its I/O BAR has %#x ports", size)
	}
	for slot, irq := range map[int]int{2: 10, 3: 11, 4: 11, 5: 10, 21: 10} {
		b, m := newPC(t, withBIOS)
		startPICs(b, irq)
		b.d.bus(m, slot).INTx(true)
		if !b.Pending() || int(b.Ack()) != 0x20+irq || b.d.ioapic.Asserted != 1<<irq|1<<SlotPin(slot) {
			t.Errorf("slot %d doesn't drive IRQ %d; the I/O APIC sees %#x", slot, irq, b.d.ioapic.Asserted)
		}
	}
}

func TestVGABIOSTravelsWithMemory(t *testing.T) {
	b, m := newPC(t, withBIOS)
	if err := m.Program(0, []byte{0x55}); err != nil {
		t.Fatal(err)
	}
	b.MMIOWrite(chipBase, 1, 0x10) // what would program UEFI's chip
	b.MMIOWrite(chipBase, 1, 0)
	b = travel(t, b)
	b.PortOut(chipset.FirmwareSelector, 2, itemText+1)
	if got := b.PortIn(chipset.FirmwareData, 1); got != 0x55 || b.Variables() != nil {
		t.Errorf("the file begins with %#x, and there are %d bytes of variables", got, len(b.Variables()))
	}
}

func TestTextScreen(t *testing.T) {
	for name, change := range map[string]func(*Config){
		"BIOS": withBIOS, "direct": func(c *Config) { c.Firmware, c.Offloads, c.Screen = nil, true, true },
	} {
		b, _ := newPC(t, change)
		for _, v := range []uint32{0x010c, 0x400d, 0x010e, 0x450f} { // index and value at once, as Linux does
			b.PortOut(chipset.CRTCIndex, 2, v)
		}
		b.Key(0x1e, true)
		b = travel(t, b)
		if p := b.Picture(); p.Text != (chipset.Text{Start: 0x140, Cursor: 0x145, CursorOn: true}) || len(p.Low) != 1<<20 {
			t.Errorf("%s: %+v in %d bytes", name, p.Text, len(p.Low))
		}
		if !b.HasScreen() || b.PortIn(chipset.I8042Command, 1)&1 == 0 || b.PortIn(chipset.I8042Data, 1) == 0xff {
			t.Errorf("%s: no key arrives", name)
		}
	}
}
