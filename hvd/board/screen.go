package board

import (
	"errors"

	"github.com/duet-ft/duet/hvd/chipset"
	"github.com/duet-ft/duet/hvd/mem"
)

// Picture is what a machine's display shows.
type Picture struct {
	chipset.Picture
	// Pixels is the guest's memory there, for reading. It changes while the guest runs.
	Pixels []byte
	// Low is the first MiB of memory, likewise, of a machine that has text at B8000h; else nil.
	// hvd/internal/textmode draws that.
	Low  []byte
	Text chipset.Text
}

// Picture is what the display shows: the zero value where there is none, or the firmware hasn't set it up.
func (b *Board) Picture() Picture {
	p := b.d.picture
	if b.d.crtc != nil {
		p.Low, _ = b.mem.View(0, 1<<20) // with less memory there is no text
		p.Text = b.d.crtc.Text()
	}
	return p
}

// show looks where the picture is.
func (d *devices) show(m *mem.Memory) {
	p := d.pc.fw.Picture()
	pixels, err := m.View(p.Addr, uint64(p.Stride*p.Height))
	if d.picture = (Picture{}); err == nil && p.Width > 0 {
		d.picture = Picture{Picture: p, Pixels: pixels}
	}
}

// HasScreen says that the machine has a display and a keyboard.
func (b *Board) HasScreen() bool { return b.d.ps2 != nil }

// HasFirmware says that it also has firmware and a pointer.
func (b *Board) HasFirmware() bool { return b.d.pc != nil }

// Key presses a key or lets it go; see chipset.I8042.Key. Letting go of key 0 lets go of all keys, and of the pointer's buttons.
func (b *Board) Key(code uint8, down bool) {
	if b.d.ps2 != nil {
		b.d.ps2.Key(code, down)
	}
	if p := b.d.pc; p != nil && code == 0 && !down && p.pointer.Buttons != 0 {
		b.Point(p.pointer.X, p.pointer.Y, 0)
	}
}

// KeysWaiting is how many bytes of keys the guest hasn't read yet.
func (b *Board) KeysWaiting() int {
	if b.d.ps2 == nil {
		return 0
	}
	return b.d.ps2.Waiting()
}

// MaxPoint is the pointer's position at the right and at the lower edge of the picture.
const MaxPoint = 32767

// The pointer's buttons. A step of the wheel is a click.
const (
	buttonsOfMouse = 7 // left, middle, right
	wheelUp        = 8
	wheelDown      = 16
)

// pointer is where the user's pointer was last.
type pointer struct {
	X, Y    uint16
	Buttons uint8
}

func (p *pointer) Validate() error {
	if max(p.X, p.Y) > MaxPoint {
		return errors.New("pointer: position out of range")
	}
	return nil
}

// Point moves the pointer to a position from 0 to MaxPoint. The bits of buttons are left, middle, right, wheel up and wheel down. A guest
// that has no driver for the tablet gets the movement from its PS/2 mouse.
func (b *Board) Point(x, y uint16, buttons uint8) {
	p := b.d.pc
	if p == nil {
		return
	}
	was, is := p.pointer, pointer{min(x, MaxPoint), min(y, MaxPoint), buttons}
	p.pointer = is
	if p.tablet.Point(is.X, is.Y, buttons) {
		return
	}
	moved := func(from, to uint16, pixels int) int { return (int(to) - int(from)) * pixels / MaxPoint }
	pixel := func(from, to uint16, pixels int) int { return moved(0, to, pixels) - moved(0, from, pixels) } // so that no rest is lost
	clicked := buttons &^ was.Buttons
	wheel := int(clicked/wheelUp&1) - int(clicked/wheelDown&1)
	b.d.ps2.Move(pixel(was.X, is.X, b.d.picture.Width), pixel(was.Y, is.Y, b.d.picture.Height), wheel, buttons&buttonsOfMouse)
}
