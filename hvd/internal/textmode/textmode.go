// Package textmode draws the text that a guest has written to B8000h.
//
// # Place
//
// hvd/vmproc and hvd/playback pass a board's picture through it. It is pure, and no part of the
// machine: the guest can't tell what is drawn.
//
// The VGA BIOS draws what it is asked to print into the frame buffer, and never touches B8000h.
// Kernels write there directly, and assume 80 by 25 cells. So the text is shown once it isn't
// empty, unless the guest has asked the BIOS for a VBE mode.
package textmode

import (
	"encoding/binary"
	"slices"

	"github.com/duet-ft/duet/hvd/board"
	"github.com/duet-ft/duet/hvd/chipset"
	"github.com/duet-ft/duet/hvd/internal/seabios"
)

const (
	columns, rows         = 80, 25
	cellWidth, cellHeight = 8, 16
	width, height         = columns * cellWidth, rows * cellHeight
	stride                = 4 * width

	cellsAt, cellCount = 0xb8000, 0x4000
	// In the BIOS data area.
	modeAt, heightAt = 0x449, 0x485
)

// palette has the 16 colours of a VGA, as 0xRRGGBB.
var palette = [16]uint32{
	0x000000, 0x0000aa, 0x00aa00, 0x00aaaa, 0xaa0000, 0xaa00aa, 0xaa5500, 0xaaaaaa,
	0x555555, 0x5555ff, 0x55ff55, 0x55ffff, 0xff5555, 0xff55ff, 0xffff55, 0xffffff,
}

// Painter reuses its pixels. The zero value is ready; it isn't safe for concurrent use.
type Painter struct{ pixels, font []byte }

// Paint returns what the user should see: p itself, or its text, which is valid until the next
// call.
func (t *Painter) Paint(p board.Picture) board.Picture {
	if p.Low == nil || inVBEMode(p.Low) {
		return p
	}
	var cells [columns * rows]uint16
	for i := range cells {
		cells[i] = binary.LittleEndian.Uint16(p.Low[cellsAt+(p.Text.Start+i)%cellCount*2:])
	}
	if p.Width > 0 && slices.Max(cells[:]) == 0 {
		return p
	}
	if t.pixels == nil {
		t.pixels, t.font = make([]byte, stride*height), seabios.Font()
	}
	for i, cell := range cells {
		t.draw(i, cell, p.Text.CursorOn && (p.Text.Start+i)%cellCount == p.Text.Cursor)
	}
	return board.Picture{Picture: chipset.Picture{Width: width, Height: height, Stride: stride}, Pixels: t.pixels}
}

// inVBEMode checks two bytes, since a memory test may fill the BIOS's data with any one.
func inVBEMode(low []byte) bool { return low[modeAt] == 0xff && low[heightAt] == cellHeight }

// draw paints cell i. The top bit of its attribute means blinking, which isn't shown.
func (t *Painter) draw(i int, cell uint16, cursor bool) {
	colours := [2]uint32{palette[cell>>12&7], palette[cell>>8&15]}
	for y, line := range t.font[int(cell&0xff)*cellHeight:][:cellHeight] {
		if cursor && y >= cellHeight-2 {
			line = 0xff
		}
		to := t.pixels[(i/columns*cellHeight+y)*stride+i%columns*cellWidth*4:]
		for x := range cellWidth {
			binary.LittleEndian.PutUint32(to[4*x:], colours[line>>(7-x)&1])
		}
	}
}

// Read is the text in a picture, a line for each row of cells, for tests and diagnostics. A cell
// that shows no ASCII character of the font is a space.
func Read(p board.Picture) string {
	glyphs, font := map[[cellHeight]byte]byte{}, seabios.Font()
	for c := byte('!'); c <= '~'; c++ {
		glyphs[[cellHeight]byte(font[int(c)*cellHeight:])] = c
	}
	var text []byte
	for top := 0; top+cellHeight <= p.Height; top += cellHeight {
		for left := 0; left+cellWidth <= p.Width; left += cellWidth {
			pixel := func(x, y int) [3]byte { return [3]byte(p.Pixels[(top+y)*p.Stride+4*(left+x):]) }
			var glyph [cellHeight]byte
			for n := range cellWidth * cellHeight {
				if x, y := n%cellWidth, n/cellWidth; pixel(x, y) != pixel(cellWidth-1, 0) {
					glyph[y] |= 0x80 >> x
				}
			}
			text = append(text, max(' ', glyphs[glyph]))
		}
		text = append(text, '\n')
	}
	return string(text)
}
