package chipset

import (
	"encoding/binary"
	"testing"
)

// read selects an item and reads n bytes.
func (c *FirmwareConfig) read(item uint16, n int) []byte {
	c.Select(item)
	b := make([]byte, n)
	for i := range b {
		b[i] = c.Read()
	}
	return b
}

func TestFirmwareConfig(t *testing.T) {
	c := NewFirmwareConfig([]FirmwareFile{{"etc/b", []byte("second")}, {"etc/a", []byte("first")}})
	if got := c.read(firmwareSignature, 6); string(got) != "QEMU\x00\x00" {
		t.Errorf("signature %q", got)
	}
	list := c.read(firmwareDirectory, 4+2*64)
	if n := binary.BigEndian.Uint32(list); n != 3 { // with the display
		t.Fatalf("%d files", n)
	}
	for i, want := range []struct{ name, data string }{{"etc/a", "first"}, {"etc/b", "second"}} {
		e := list[4+64*i:]
		size, item := binary.BigEndian.Uint32(e), binary.BigEndian.Uint16(e[4:])
		if name := string(e[8 : 8+len(want.name)+1]); name != want.name+"\x00" || int(size) != len(want.data) {
			t.Errorf("file %d: %q of %d bytes", i, name, size)
		}
		if got := c.read(item, int(size)); string(got) != want.data {
			t.Errorf("%s holds %q", want.name, got)
		}
	}
	if err := c.Validate(); err != nil {
		t.Error(err)
	}
	for _, at := range []int{-1, len("second") + 1} {
		if c.At = at; c.Validate() == nil {
			t.Errorf("position %d is restored", at)
		}
	}
}

// TestPIIX reads what edk2 looks for: the ISA bridge, and the ports of power management in a function that the bridge doesn't promise.
func TestPIIX(t *testing.T) {
	p := NewPCI()
	p.AttachPIIX()
	for addr, want := range map[uint32]uint32{
		0x80000800: 0x70008086, 0x80000808: 0x06010000, 0x8000080c: 0, 0x80000b00: 0x71138086, 0x80000b40: PM1Event | 1, 0x80000b80: 1, 0x80000900: 0xffffffff,
	} {
		p.Write(0xcf8, 4, addr)
		p.Write(0xcfc, 4, 0x12345678)
		if got := p.Read(0xcfc, 4); got != want {
			t.Errorf("address %#x: %#x, want %#x", addr, got, want)
		}
	}
}
