package textmode

import (
	"strings"
	"testing"

	"github.com/duet-ft/duet/hvd/board"
	"github.com/duet-ft/duet/hvd/chipset"
)

func write(p board.Picture, cell int, text string) {
	for i := range len(text) {
		copy(p.Low[cellsAt+(cell+i)%cellCount*2:], []byte{text[i], 0x1e})
	}
}

func TestPaint(t *testing.T) {
	var painter Painter
	p := board.Picture{Picture: chipset.Picture{Width: 1024, Height: 768}, Low: make([]byte, 1<<20)}
	if painter.Paint(p).Width != 1024 {
		t.Error("empty text hides what the BIOS has drawn")
	}
	p.Text = chipset.Text{Start: cellCount - 82, Cursor: 4, CursorOn: true} // scrolled, to around the end
	write(p, cellCount-2, "login: ")
	got := painter.Paint(p)
	if lines := strings.Split(Read(got), "\n"); len(lines) != 26 || strings.TrimRight(lines[1], " ") != "login:" {
		t.Errorf("it shows %q", lines)
	}
	pixel := func(x, y int) [3]byte { return [3]byte(got.Pixels[y*got.Stride+4*x:]) }
	if back, cursor := pixel(48, 16), pixel(48, 31); back != [3]byte{0xaa, 0, 0} || cursor != [3]byte{0x55, 0xff, 0xff} {
		t.Errorf("the cursor is %x on %x, want yellow on blue", cursor, back)
	}
	if p.Low[modeAt], p.Low[heightAt] = 0xff, 0xff; painter.Paint(p).Width != width {
		t.Error("a memory test's pattern hides the text")
	}
	if p.Low[heightAt] = 16; painter.Paint(p).Width != 1024 {
		t.Error("old text hides a VBE mode")
	}
}
