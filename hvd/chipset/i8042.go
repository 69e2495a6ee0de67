package chipset

import "errors"

// Ports of the keyboard controller.
const (
	I8042Data    = 0x60
	I8042Command = 0x64 // reads as the status
)

const (
	keyboardLine = 1
	mouseLine    = 12

	// Bits of the status.
	kbcFull        = 0x01
	kbcSystem      = 0x04 // also in the command byte
	kbcWasCommand  = 0x08
	kbcNotLocked   = 0x10
	kbcIsFromMouse = 0x20

	// Bits of the command byte.
	kbcKeyboardInterrupt = 0x01
	kbcMouseInterrupt    = 0x02
	kbcKeyboardOff       = 0x10
	kbcMouseOff          = 0x20
	kbcTranslate         = 0x40

	// Bits of the output port.
	kbcRunning = 0x01 // the reset line, which is active when low
	kbcA20     = 0x02

	// kbcBurst is how many bytes of keys the guest reads before the status says "empty" for once.
	kbcBurst = 15
)

// Commands of the controller.
const (
	kbcReadMode        = 0x20 // up to 3fh: the rest of its RAM
	kbcWriteMode       = 0x60 // up to 7fh: the same
	kbcHasPassword     = 0xa4
	kbcDisableMouse    = 0xa7
	kbcEnableMouse     = 0xa8
	kbcTestMouse       = 0xa9
	kbcSelfTest        = 0xaa
	kbcTestKeyboard    = 0xab
	kbcDisableKeyboard = 0xad
	kbcEnableKeyboard  = 0xae
	kbcReadInput       = 0xc0
	kbcReadOutput      = 0xd0
	kbcWriteOutput     = 0xd1
	kbcLoopKeyboard    = 0xd2
	kbcLoopMouse       = 0xd3
	kbcWriteMouse      = 0xd4
	kbcDisableA20      = 0xdd
	kbcEnableA20       = 0xdf
	kbcReadTestInputs  = 0xe0
	kbcPulse           = 0xf0 // up to ffh: pulses the output port's low bits that are 0 here
)

// What keyboard and mouse have in common.
const (
	ps2Passed   = 0xaa // the self-test
	ps2Identify = 0xf2
	ps2SetRate  = 0xf3
	ps2Enable   = 0xf4
	ps2Disable  = 0xf5
	ps2Defaults = 0xf6
	ps2Ack      = 0xfa
	ps2Resend   = 0xfe // from a device: it doesn't know the command
	ps2Reset    = 0xff
)

// Whose byte the output buffer shows.
const (
	fromNobody = iota
	fromController
	fromMouseLoop // the controller's, marked as the mouse's
	fromKeyboard
	fromMouse
)

// I8042 is the keyboard controller of a PS/2 (IBM's Hardware Interface Technical
// Reference, "Keyboard and Auxiliary Device Controller") with a keyboard and a
// mouse. The exported fields are its state.
//
// Time plays no role: all commands are answered at once. A device keeps its byte
// until the guest reads it, so the controller's own answer can step in front of
// it, where drivers expect it, and nothing is lost. A20 is kept but gates nothing.
type I8042 struct {
	Mode       uint8 // the command byte
	Output     uint8 // the output port
	Awaits     uint8 // the command that waits for its parameter; 0: none
	WasCommand bool  // the last write went to the command port
	From       uint8 // whose byte can be read; what the host types or moves never takes its place
	Data       uint8 // the controller's answer, or else what was read last
	Burst      uint8 // bytes of keys that were read since the status last said "empty"
	High       int   // the interrupt line that is high; 0: none
	Keyboard   Keyboard
	Mouse      Mouse

	irq func(line int, high bool)
}

// NewI8042 returns a controller before its self-test. It translates from the
// start, since FreeBSD relies on the firmware for that. irq drives the lines 1
// and 12, which fall and rise again between two bytes.
func NewI8042(irq func(line int, high bool)) *I8042 {
	c := &I8042{Mode: kbcKeyboardInterrupt | kbcMouseInterrupt | kbcTranslate, Output: 0xcc | kbcA20 | kbcRunning, irq: irq}
	c.Keyboard.reset()
	c.Mouse.reset()
	return c
}

// Key presses or releases a key. code is its make code in scan code set 1, with
// bit 7 for the prefix e0h; Pause is c6h, Print Screen 54h or b7h (QEMU's key
// numbers). Key(0, false) releases all keys. A held key repeats only by being
// pressed again. A press is dropped while the guest has scanning off or
// KeyBacklog is reached; the release of a held key never is.
func (c *I8042) Key(code uint8, down bool) {
	c.Keyboard.key(code, down)
	c.offer()
}

// Waiting is how many bytes of keys the guest hasn't read.
func (c *I8042) Waiting() int { return c.Keyboard.waiting(c.translates()) }

// Move moves the mouse by dx counts to the right and dy counts down, turns its
// wheel by notches away from the user, and then sets its buttons: bit 0 is the
// left one, 1 the middle, 2 the right. Movements add up until the guest reads them,
// but not across a change of buttons, of which MouseBacklog can wait.
func (c *I8042) Move(dx, dy, wheel int, buttons uint8) {
	c.Mouse.move(dx, dy, wheel, buttons)
	c.offer()
}

func (c *I8042) translates() bool { return c.Mode&kbcTranslate != 0 }

// offer fills an empty output buffer, and drives the interrupt lines.
func (c *I8042) offer() {
	switch {
	case c.From != fromNobody:
	case c.Mode&kbcKeyboardOff == 0 && c.Keyboard.ready():
		c.From = fromKeyboard
	case c.Mode&kbcMouseOff == 0 && c.Mouse.ready():
		c.From = fromMouse
	default:
		c.Burst = 0
	}
	c.drive(c.line())
}

// line is the interrupt line that should be high, or 0.
func (c *I8042) line() int {
	switch c.From {
	case fromController, fromKeyboard:
		if c.Mode&(kbcKeyboardInterrupt|kbcKeyboardOff) == kbcKeyboardInterrupt {
			return keyboardLine
		}
	case fromMouseLoop, fromMouse:
		if c.Mode&kbcMouseInterrupt != 0 {
			return mouseLine
		}
	}
	return 0
}

// drive makes line the only one that is high.
func (c *I8042) drive(line int) {
	was := c.High
	if was == line {
		return
	}
	c.High = line
	if was != 0 {
		c.irq(was, false)
	}
	if line != 0 {
		c.irq(line, true)
	}
}

// Read returns the output buffer or the status.
func (c *I8042) Read(port uint16) uint8 {
	switch port {
	case I8042Data:
		return c.readData()
	case I8042Command:
		return c.readStatus()
	}
	return 0xff
}

func (c *I8042) showsKey() bool { return c.From == fromKeyboard && !c.Keyboard.answering() }

func (c *I8042) readData() uint8 {
	if c.showsKey() {
		c.Burst = min(c.Burst+1, kbcBurst)
	}
	switch c.From {
	case fromKeyboard:
		c.Data = c.Keyboard.read(c.translates())
	case fromMouse:
		c.Data = c.Mouse.read()
	}
	c.From = fromNobody
	c.drive(0)
	c.offer()
	return c.Data
}

func (c *I8042) readStatus() uint8 {
	v := kbcNotLocked | c.Mode&kbcSystem
	if c.WasCommand {
		v |= kbcWasCommand
	}
	switch {
	case c.showsKey() && c.Burst == kbcBurst:
		// A real keyboard is slower than its reader. Linux counts on that: if the buffer isn't empty after 16 bytes, it finds
		// "no controller", and keys typed while it starts would cost it the keyboard. The reader may be an interrupt handler
		// that now gives up, so it gets another edge.
		c.Burst = 0
		c.drive(0)
		c.drive(c.line())
	case c.From == fromMouse || c.From == fromMouseLoop:
		v |= kbcFull | kbcIsFromMouse
	case c.From != fromNobody:
		v |= kbcFull
	}
	return v
}

// Write stores a command or data, and says whether that resets the machine.
func (c *I8042) Write(port uint16, v uint8) (reset bool) {
	switch port {
	case I8042Data:
		reset = c.writeData(v)
	case I8042Command:
		reset = c.command(v)
	}
	c.offer()
	return reset
}

func (c *I8042) answer(v uint8) { c.From, c.Data = fromController, v }

func takesParameter(command uint8) bool {
	return command&0xe0 == kbcWriteMode || command >= kbcWriteOutput && command <= kbcWriteMouse
}

// command carries a command out; an unknown one gets no answer.
func (c *I8042) command(v uint8) (reset bool) {
	c.Awaits, c.WasCommand = 0, true
	switch v {
	case kbcReadMode:
		c.answer(c.Mode)
	case kbcHasPassword:
		c.answer(0xf1) // no
	case kbcDisableMouse:
		c.Mode |= kbcMouseOff
	case kbcEnableMouse:
		c.Mode &^= kbcMouseOff
	case kbcDisableKeyboard:
		c.Mode |= kbcKeyboardOff
	case kbcEnableKeyboard:
		c.Mode &^= kbcKeyboardOff
	case kbcSelfTest:
		c.Mode |= kbcSystem
		c.answer(0x55)
	case kbcTestMouse, kbcTestKeyboard, kbcReadTestInputs:
		c.answer(0)
	case kbcReadInput:
		c.answer(0x80) // the keyboard isn't locked
	case kbcReadOutput:
		c.answer(c.Output)
	case kbcDisableA20:
		c.Output &^= kbcA20
	case kbcEnableA20:
		c.Output |= kbcA20
	default:
		if takesParameter(v) {
			c.Awaits = v
		} else if v&0xe0 == kbcReadMode {
			c.answer(0)
		}
	}
	return v >= kbcPulse && v&kbcRunning == 0
}

// writeData takes a command's parameter, or else a byte for the keyboard. To
// send to a device, the controller must enable its port, and leaves it so.
func (c *I8042) writeData(v uint8) (reset bool) {
	command := c.Awaits
	c.Awaits, c.WasCommand = 0, false
	switch command {
	case 0:
		c.Mode &^= kbcKeyboardOff
		c.Keyboard.write(v, c.translates())
	case kbcWriteMouse:
		c.Mode &^= kbcMouseOff
		c.Mouse.write(v)
	case kbcWriteMode:
		c.Mode = v
	case kbcWriteOutput:
		c.Output = v | kbcRunning
		return v&kbcRunning == 0
	case kbcLoopKeyboard:
		c.answer(v)
	case kbcLoopMouse:
		c.From, c.Data = fromMouseLoop, v
	}
	return false
}

// Validate checks a restored state.
func (c *I8042) Validate() error {
	if err := errors.Join(c.Keyboard.validate(), c.Mouse.validate()); err != nil {
		return err
	}
	if c.From > fromMouse || c.From == fromKeyboard && !c.Keyboard.ready() || c.From == fromMouse && !c.Mouse.ready() {
		return errors.New("8042: a byte that nobody has sent")
	}
	if c.High != c.line() || c.Burst > kbcBurst || c.Awaits != 0 && !takesParameter(c.Awaits) {
		return errors.New("8042: interrupt line, count or command out of range")
	}
	return nil
}
