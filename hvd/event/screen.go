package event

const keyDown = 1 << 8

// KeyOf is the input of a key. code is its make code of the PC's scan code set 1, with bit 7 for the prefix E0h. Letting go of key 0 lets go
// of all keys and buttons.
func KeyOf(code uint8, down bool) Entry {
	e := Entry{Kind: Key, ID: uint64(code)}
	if down {
		e.ID |= keyDown
	}
	return e
}

// Key is what KeyOf was given.
func (e Entry) Key() (code uint8, down bool) { return uint8(e.ID), e.ID&keyDown != 0 }

// PointerOf is the input of the pointer, as hvd/board's Point takes it.
func PointerOf(x, y uint16, buttons uint8) Entry {
	return Entry{Kind: Pointer, ID: uint64(x) | uint64(y)<<16 | uint64(buttons)<<32}
}

// Pointer is what PointerOf was given.
func (e Entry) Pointer() (x, y uint16, buttons uint8) {
	return uint16(e.ID), uint16(e.ID >> 16), uint8(e.ID >> 32)
}
