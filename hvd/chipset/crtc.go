package chipset

// Ports of a colour VGA.
const (
	CRTCIndex  = 0x3d4
	CRTCData   = 0x3d5
	CRTCStatus = 0x3da
)

// CRTC is as much of a VGA as text at B8000h needs: where the screen begins, which is how Linux
// scrolls, and where the cursor is. Its other registers keep their values and have no effect.
type CRTC struct {
	Index     uint8
	Registers [0x19]uint8
	Retrace   bool // toggles with each read of the status, so that no wait for it lasts
}

// Text says which cells of the 16,384 from B8000h on are shown.
type Text struct {
	Start, Cursor int
	CursorOn      bool
}

// Text is what the registers say.
func (c *CRTC) Text() Text {
	const cursorShape, cursorOff, start, cursor = 0xa, 0x20, 0xc, 0xe
	cell := func(at int) int { return int(c.Registers[at]&0x3f)<<8 | int(c.Registers[at+1]) }
	return Text{cell(start), cell(cursor), c.Registers[cursorShape]&cursorOff == 0}
}

// Read returns the byte at one of the three ports.
func (c *CRTC) Read(port uint16) uint8 {
	switch {
	case port == CRTCIndex:
		return c.Index
	case port == CRTCStatus:
		c.Retrace = !c.Retrace
		return bit(c.Retrace, 0) | bit(c.Retrace, 3)
	case int(c.Index) < len(c.Registers):
		return c.Registers[c.Index]
	}
	return 0xff
}

// Write stores a byte to one of them.
func (c *CRTC) Write(port uint16, v uint8) {
	if port == CRTCIndex {
		c.Index = v
	} else if port == CRTCData && int(c.Index) < len(c.Registers) {
		c.Registers[c.Index] = v
	}
}

// Validate has nothing to check.
func (*CRTC) Validate() error { return nil }
