package chipset

import "encoding/binary"

// FirmwareDisplay is the file into which firmware writes where in memory its picture is (QEMU's "ramfb", hw/display/ramfb.c). Operating systems
// go on with that picture: UEFI tells them where it is. So the display has no registers, and drawing makes no exit.
const FirmwareDisplay = "etc/ramfb"

// displaySize is that file's length. It has, big endian: address u64, format u32, flags u32, width u32, height u32, stride u32.
const displaySize = 28

const (
	formatXRGB = 0x34325258 // "XR24"
	// MaxPicture is the largest width and height of a picture, in pixels.
	MaxPicture = 4096
)

// Picture is where a picture lies in the guest's memory. A pixel has four bytes: blue, green, red, and one that means nothing.
type Picture struct {
	Addr          uint64
	Width, Height int // pixels
	Stride        int // bytes from one line to the next
}

// Picture is what the display shows. It is the zero value until the firmware has set a picture up that can be shown.
func (c *FirmwareConfig) Picture() Picture {
	word := func(at int) int { return int(binary.BigEndian.Uint32(c.Display[at:])) }
	p := Picture{Addr: binary.BigEndian.Uint64(c.Display[:]), Width: word(16), Height: word(20), Stride: word(24)}
	if p.Stride == 0 {
		p.Stride = 4 * p.Width
	}
	if word(8) != formatXRGB || min(p.Width, p.Height) < 1 || max(p.Width, p.Height) > MaxPicture || p.Stride < 4*p.Width || p.Stride > 4*MaxPicture {
		return Picture{}
	}
	return p
}
