package chipset

import (
	"errors"
	"slices"
)

// KeyBacklog is how many presses and releases can wait for the guest, counting
// the releases that held keys still owe.
const KeyBacklog = 256

// Commands that only the keyboard has.
const (
	keyboardSetLEDs   = 0xed // the lowest command
	keyboardEcho      = 0xee
	keyboardSelectSet = 0xf0
	keyboardAllKeys   = 0xf7 // up to fah: how keys repeat in set 3
	keyboardOneKey    = 0xfb // up to fdh: the same with a parameter
)

// Keys that are special or make others so, by their numbers; see I8042.Key.
const (
	keyCtrl       = 0x1d
	keyLeftShift  = 0x2a
	keyRightShift = 0x36
	keyAlt        = 0x38
	keySysRq      = 0x54
	keyHanja      = 0x71
	keyHangul     = 0x72
	keyExtended   = 0x80
	keyFakeShift  = keyExtended | keyLeftShift
	keyPrint      = keyExtended | 0x37
	keyPause      = keyExtended | 0x46

	scanPrefix    = 0xe0
	scanPause     = 0xe1
	scanSet1Break = 0x80 // a bit of the code
	scanSet2Break = 0xf0 // a byte before the code

	longestKey = 6 // bytes of Pause in set 1
)

// set2 has for each make code of set 1 that of set 2.
var set2 = [128]uint8{
	0x00, 0x76, 0x16, 0x1e, 0x26, 0x25, 0x2e, 0x36, 0x3d, 0x3e, 0x46, 0x45, 0x4e, 0x55, 0x66, 0x0d, // Esc 1 .. Tab
	0x15, 0x1d, 0x24, 0x2d, 0x2c, 0x35, 0x3c, 0x43, 0x44, 0x4d, 0x54, 0x5b, 0x5a, 0x14, 0x1c, 0x1b, // Q .. S
	0x23, 0x2b, 0x34, 0x33, 0x3b, 0x42, 0x4b, 0x4c, 0x52, 0x0e, 0x12, 0x5d, 0x1a, 0x22, 0x21, 0x2a, // D .. V
	0x32, 0x31, 0x3a, 0x41, 0x49, 0x4a, 0x59, 0x7c, 0x11, 0x29, 0x58, 0x05, 0x06, 0x04, 0x0c, 0x03, // B .. F5
	0x0b, 0x83, 0x0a, 0x01, 0x09, 0x77, 0x7e, 0x6c, 0x75, 0x7d, 0x7b, 0x6b, 0x73, 0x74, 0x79, 0x69, // F6 .. keypad 1
	0x72, 0x7a, 0x70, 0x71, 0x84, 0x60, 0x61, 0x78, 0x07, 0x0f, 0x17, 0x1f, 0x27, 0x2f, 0x37, 0x3f, // keypad 2 .. F12 ..
	0x47, 0x4f, 0x56, 0x5e, 0x08, 0x10, 0x18, 0x20, 0x28, 0x30, 0x38, 0x40, 0x48, 0x50, 0x57, 0x6f,
	0x13, 0x19, 0x39, 0x51, 0x53, 0x5c, 0x5f, 0x62, 0x63, 0x64, 0x65, 0x67, 0x68, 0x6a, 0x6d, 0x6e,
}

// translation is what the controller makes of each byte from the keyboard: set2
// backwards. What is no code of set 2 passes.
var translation = func() (t [256]uint8) {
	for b := range t {
		t[b] = uint8(b)
	}
	for one, two := range set2 {
		t[two] = uint8(one)
	}
	t[0x00], t[0x02], t[0x7f] = 0xff, 0x41, 0x54 // overrun, and second codes of F7 and SysRq
	return t
}()

// translated is what the guest reads for a key or an answer when the controller
// translates. As on a PC, that makes nonsense of set 1.
func translated(p []byte) (out []byte) {
	for i := 0; i < len(p); i++ {
		if p[i] == scanSet2Break && i+1 < len(p) {
			i++
			out = append(out, translation[p[i]]|scanSet1Break)
		} else {
			out = append(out, translation[p[i]])
		}
	}
	return out
}

// Keyboard is the state of a PS/2 keyboard (MF2) with scan code sets 1 and 2. It
// is part of an I8042. The guest gets Rest first, then Answer, then Backlog.
type Keyboard struct {
	Set      uint8 // of scan codes
	Scanning bool
	LEDs     uint8    // bit 0 Scroll Lock, 1 Num Lock, 2 Caps Lock
	Awaits   uint8    // the command that waits for its parameter; 0: none
	Last     uint8    // what the guest read last, for a resend
	Rest     []byte   `json:",omitempty"` // of a key that the guest has begun to read
	Answer   []byte   `json:",omitempty"` // to the last command
	Backlog  [][]byte `json:",omitempty"` // presses and releases, each as its bytes in set 1
	Held     []byte   `json:",omitempty"` // keys whose press was accepted, the oldest first
}

func (k *Keyboard) reset() { *k = Keyboard{Set: 2, Scanning: true, Last: ps2Passed} }

func (k *Keyboard) key(code uint8, down bool) {
	switch low := code &^ keyExtended; {
	case code == 0 && !down:
		for len(k.Held) > 0 {
			k.release(k.Held[len(k.Held)-1])
		}
	case low == 0 || low|scanSet1Break == scanPrefix || low|scanSet1Break == scanPause:
		// No keyboard has these: their releases would read as prefixes.
	case down:
		k.press(code)
	case code == keyPrint || code == keySysRq: // whichever form it took
		k.release(keySysRq, keyPrint, keyFakeShift)
	default:
		k.release(code)
	}
}

func (k *Keyboard) holds(codes ...uint8) bool {
	return slices.ContainsFunc(k.Held, func(c uint8) bool { return slices.Contains(codes, c) })
}

func (k *Keyboard) press(code uint8) {
	// There must be room for the press and for the two releases that Print Screen can owe.
	if !k.Scanning || len(k.Backlog)+len(k.Held)+3 > KeyBacklog {
		return
	}
	ctrl := k.holds(keyCtrl, keyExtended|keyCtrl)
	var p []byte
	switch {
	case code == keyPause && ctrl: // Break. Like the next two, it has no release
		p = []byte{scanPrefix, 0x46, scanPrefix, 0xc6}
	case code == keyPause:
		p = []byte{scanPause, 0x1d, 0x45, scanPause, 0x9d, 0xc5}
	case code == keyHanja || code == keyHangul:
		p = []byte{code | 0x80}
	case code != keyPrint && code != keySysRq:
		p = k.hold(code)
	case k.holds(keyAlt, keyExtended|keyAlt):
		p = k.hold(keySysRq)
	case ctrl || k.holds(keyLeftShift, keyRightShift):
		p = k.hold(keyPrint)
	default:
		p = k.hold(keyFakeShift, keyPrint)
	}
	k.Backlog = append(k.Backlog, p)
}

// hold notes keys as held and returns their make codes.
func (k *Keyboard) hold(codes ...uint8) (p []byte) {
	for _, code := range codes {
		if !k.holds(code) {
			k.Held = append(k.Held, code)
		}
		p = appendKey(p, code, 0)
	}
	return p
}

// release lets go of those keys that are held. Other releases are left out:
// Linux takes that of a left Shift which it hasn't seen pressed for a self-test.
func (k *Keyboard) release(codes ...uint8) {
	var p []byte
	for _, code := range codes {
		if i := slices.Index(k.Held, code); i >= 0 {
			k.Held = slices.Delete(k.Held, i, i+1)
			p = appendKey(p, code, scanSet1Break)
		}
	}
	if p != nil {
		k.Backlog = append(k.Backlog, p)
	}
}

func appendKey(p []byte, code, breakBit uint8) []byte {
	if code&keyExtended != 0 {
		p = append(p, scanPrefix)
	}
	return append(p, code&^keyExtended|breakBit)
}

// encode is what the guest reads for an entry of the backlog. That is decided
// late, since the guest can change set and translation while keys wait.
func (k *Keyboard) encode(p []byte, translate bool) []byte {
	korean := len(p) == 1 && (p[0] == keyHanja|0x80 || p[0] == keyHangul|0x80) // the same in both sets
	if k.Set == 2 && !korean {
		var two []byte
		for _, b := range p {
			switch {
			case b == scanPrefix || b == scanPause:
				two = append(two, b)
			case b&scanSet1Break != 0:
				two = append(two, scanSet2Break, set2[b&^scanSet1Break])
			default:
				two = append(two, set2[b])
			}
		}
		p = two
	}
	if translate {
		return translated(p)
	}
	return p
}

func (k *Keyboard) waiting(translate bool) int {
	n := len(k.Rest)
	for _, p := range k.Backlog {
		n += len(k.encode(p, translate))
	}
	return n
}

// ready says whether there is a byte to read. While scanning is off the backlog
// is kept, unlike a real keyboard's, since it may have releases.
func (k *Keyboard) ready() bool {
	return len(k.Rest)+len(k.Answer) > 0 || len(k.Backlog) > 0 && k.Scanning && k.Awaits == 0
}

// answering says whether the next byte is an answer's.
func (k *Keyboard) answering() bool { return len(k.Rest) == 0 && len(k.Answer) > 0 }

// read takes the next byte of a keyboard that is ready.
func (k *Keyboard) read(translate bool) uint8 {
	if k.answering() {
		k.Last, k.Answer = k.Answer[0], k.Answer[1:]
		return k.Last
	}
	if len(k.Rest) == 0 {
		k.Rest, k.Backlog = k.encode(k.Backlog[0], translate), k.Backlog[1:]
	}
	k.Last, k.Rest = k.Rest[0], k.Rest[1:]
	return k.Last
}

// write takes a byte from the guest, and always leaves an answer. A command ends
// the one before it, even in place of a parameter.
func (k *Keyboard) write(v uint8, translate bool) {
	if v == ps2Resend {
		k.Answer = []byte{k.Last}
		return
	}
	awaits := k.Awaits
	k.Awaits = 0
	var p []byte
	if awaits != 0 && v < keyboardSetLEDs {
		p = k.parameter(awaits, v)
	} else {
		k.Answer = nil
		p = k.command(v)
	}
	if translate {
		p = translated(p)
	}
	k.Answer = append(k.Answer, p...)
}

func (k *Keyboard) command(v uint8) (answer []byte) {
	switch v {
	case keyboardSetLEDs, keyboardSelectSet, ps2SetRate, keyboardOneKey, keyboardOneKey + 1, keyboardOneKey + 2:
		k.Awaits = v
	case keyboardEcho:
		return []byte{keyboardEcho}
	case ps2Identify:
		return []byte{ps2Ack, 0xab, 0x83}
	case ps2Enable:
		k.Scanning = true
	case ps2Disable, ps2Defaults:
		k.Set, k.Scanning = 2, v == ps2Defaults
	case keyboardAllKeys, keyboardAllKeys + 1, keyboardAllKeys + 2, keyboardAllKeys + 3:
	case ps2Reset:
		k.reset()
		return []byte{ps2Ack, ps2Passed}
	default:
		return []byte{ps2Resend}
	}
	return []byte{ps2Ack}
}

// parameter ends a command. Set 3 is acknowledged but not chosen, as by many
// keyboards: drivers ask which set they got.
func (k *Keyboard) parameter(command, v uint8) (answer []byte) {
	switch {
	case command == keyboardSetLEDs:
		k.LEDs = v & 7
	case command != keyboardSelectSet:
	case v == 0:
		return []byte{ps2Ack, k.Set}
	case v <= 2:
		k.Set = v
	case v > 3:
		return []byte{ps2Resend}
	}
	return []byte{ps2Ack}
}

func (k *Keyboard) validate() error {
	if k.Set != 1 && k.Set != 2 {
		return errors.New("keyboard: unknown scan code set")
	}
	if len(k.Backlog)+len(k.Held) > KeyBacklog || len(k.Rest) > 2*longestKey || len(k.Answer) > 3 {
		return errors.New("keyboard: more waits than fits")
	}
	if slices.ContainsFunc(k.Backlog, func(p []byte) bool { return len(p) == 0 || len(p) > longestKey }) {
		return errors.New("keyboard: a key with no bytes or too many")
	}
	return nil
}
