package screen

// Codes of keys, as for Guest.Key.
const (
	extended   = 0x80 // the bit for the prefix E0
	leftShift  = 0x2a
	rightShift = 0x36
)

// shiftNeed is how Shift has to be for a key to mean what it should.
type shiftNeed uint8

const (
	anyShift shiftNeed = iota
	withShift
	withoutShift
)

// place is how a keysym is typed.
type place struct {
	code  uint8
	shift shiftNeed
}

// usLayout has the keysyms that a US keyboard can type. Caps Lock and Num Lock are missing on purpose: a keysym has their effect
// in it already (RFC 6143, 7.5.4). For the same reason the keypad's digits and arrows are those of the main block.
var usLayout = func() map[uint32]place {
	m := map[uint32]place{0xfe20: {0x0f, withShift}} // ISO_Left_Tab
	for _, row := range []struct {
		first          uint8
		plain, shifted string
	}{
		{0x02, "1234567890-=", "!@#$%^&*()_+"},
		{0x10, "qwertyuiop[]", "QWERTYUIOP{}"},
		{0x1e, "asdfghjkl;'`", `ASDFGHJKL:"~`},
		{0x2b, `\zxcvbnm,./`, "|ZXCVBNM<>?"},
	} {
		for i := range uint8(len(row.plain)) {
			m[uint32(row.plain[i])] = place{row.first + i, withoutShift}
			m[uint32(row.shifted[i])] = place{row.first + i, withShift}
		}
	}
	for _, c := range "*+,-./0123456789=" {
		m[0xff80+uint32(c)] = m[uint32(c)] // KP_Multiply to KP_9, and KP_Equal
	}
	for i := range uint8(10) {
		m[0xffbe+uint32(i)] = place{code: 0x3b + i} // F1 to F10
	}
	for keysym, code := range namedKeys {
		m[keysym] = place{code: code}
	}
	return m
}()

// namedKeys are the keys that Shift doesn't change, by the keysyms of X11's keysymdef.h.
var namedKeys = map[uint32]uint8{
	' ':    0x39,
	0xff08: 0x0e, // BackSpace
	0xff09: 0x0f, // Tab
	0xff0d: 0x1c, // Return
	0xff13: 0xc6, // Pause
	0xff14: 0x46, // Scroll_Lock
	0xff15: 0x54, // Sys_Req
	0xff1b: 0x01, // Escape
	0xff61: 0xb7, // Print
	0xff67: 0xdd, // Menu
	0xff8d: 0x9c, // KP_Enter
	0xffc8: 0x57, // F11
	0xffc9: 0x58, // F12

	0xff50: 0xc7, 0xff95: 0xc7, // Home, KP_Home
	0xff51: 0xcb, 0xff96: 0xcb, // Left
	0xff52: 0xc8, 0xff97: 0xc8, // Up
	0xff53: 0xcd, 0xff98: 0xcd, // Right
	0xff54: 0xd0, 0xff99: 0xd0, // Down
	0xff55: 0xc9, 0xff9a: 0xc9, // Page_Up
	0xff56: 0xd1, 0xff9b: 0xd1, // Page_Down
	0xff57: 0xcf, 0xff9c: 0xcf, // End
	0xff63: 0xd2, 0xff9e: 0xd2, // Insert
	0xffff: 0xd3, 0xff9f: 0xd3, // Delete

	0xffe1: leftShift, 0xffe2: rightShift,
	0xffe3: 0x1d, 0xffe4: 0x9d, // Control_L, Control_R
	0xffe7: 0x38, 0xffe8: 0xb8, // Meta
	0xffe9: 0x38, 0xffea: 0xb8, // Alt
	0xffeb: 0xdb, 0xffec: 0xdc, // Super
}
