package screen

import (
	"context"
	"slices"
)

// buttonMask has the buttons that a guest's pointer has.
const buttonMask = 0x1f

// hands gives one viewer's input to the guest, and knows what that viewer holds down.
type hands struct {
	guest   Guest
	held    [256]bool // by code
	buttons uint8
	unsure  bool // the guest may have got only a part of an input
}

// stroke is a call of Guest.Key.
type stroke struct {
	code uint8
	down bool
}

// work gives the guest each key and pointer of inputs, until they end or the guest doesn't take one.
func (h *hands) work(ctx context.Context, inputs <-chan any) {
	for input := range inputs {
		if ctx.Err() != nil {
			return
		}
		if h.give(ctx, input) != nil {
			h.unsure = true
			return
		}
	}
}

func (h *hands) give(ctx context.Context, input any) error {
	ctx, cancel := context.WithTimeout(ctx, stallLimit)
	defer cancel()
	if p, ok := input.(pointer); ok {
		h.buttons = p.buttons & buttonMask
		return h.guest.Point(ctx, uint16(p.at.X), uint16(p.at.Y), h.buttons)
	}
	for _, s := range h.strokes(input.(key)) {
		h.held[s.code] = s.down
		if err := h.guest.Key(ctx, s.code, s.down); err != nil {
			return err
		}
	}
	return nil
}

// strokes is what the guest's keyboard does for a key of the viewer's. Where the viewer only says what the key means, Shift is
// made to fit for the moment in which the key goes down: the viewer's keyboard may have that character elsewhere (RFC 6143, 7.5.4).
func (h *hands) strokes(k key) []stroke {
	at := place{code: k.code}
	if k.code == 0 {
		at = usLayout[k.keysym]
	}
	if at.code == 0 || !k.down && !h.held[at.code] {
		return nil
	}
	it := stroke{at.code, k.down}
	if !k.down || at.shift == anyShift {
		return []stroke{it}
	}
	if at.shift == withShift {
		if h.held[leftShift] || h.held[rightShift] {
			return []stroke{it}
		}
		return []stroke{{leftShift, true}, it, {leftShift, false}}
	}
	list := []stroke{it}
	for _, shift := range []uint8{leftShift, rightShift} {
		if h.held[shift] {
			list = slices.Concat([]stroke{{shift, false}}, list, []stroke{{shift, true}})
		}
	}
	return list
}

// letGo ends what a viewer that has gone holds down. One that holds nothing doesn't disturb the others.
func (h *hands) letGo(ctx context.Context) {
	if ctx.Err() != nil || !h.unsure && h.buttons == 0 && !slices.Contains(h.held[:], true) {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, stallLimit)
	defer cancel()
	_ = h.guest.Key(ctx, 0, false) // nobody is left to be told
}
