package chipset

import "errors"

// IOAPICBase is where the I/O APIC's page lies.
const IOAPICBase = 0xfec00000

const (
	ioapicPins = 24

	// Offsets in the page.
	ioapicSelect = 0x00
	ioapicWindow = 0x10
	ioapicEOI    = 0x40

	// Registers behind the window. The table has two for each pin, the low half first.
	ioapicID          = 0x00
	ioapicVersion     = 0x01
	ioapicArbitration = 0x02
	ioapicTable       = 0x10
)

// Bits of a redirection entry (82093AA section 3.2.4). Its delivery status is
// always 0, since a message is out at once.
const (
	routeMessage   = 0x7ff // vector and delivery mode, placed as in a message's data
	routeLogical   = 1 << 11
	routeActiveLow = 1 << 13
	routeRemoteIRR = 1 << 14
	routeLevel     = 1 << 15
	routeMasked    = 1 << 16
	routeWritable  = 0xff<<56 | routeMasked | routeLevel | routeActiveLow | routeLogical | routeMessage
)

// IOAPIC is an I/O APIC with 24 pins (Intel 82093AA data sheet), of version 20h:
// it has the EOI register of Intel's later chipsets. It turns what happens at
// its pins into interrupt messages. The exported fields are its state.
type IOAPIC struct {
	ID       uint8 // 4 bits
	Select   uint8 // the register behind the window
	Asserted uint32
	Routes   [ioapicPins]uint64 // the redirection table

	send func(addr uint64, data uint32)
}

// NewIOAPIC returns one as reset leaves it, with all pins masked. send takes
// its messages, as APIC.MSI does: bit 15 of data says level-triggered.
func NewIOAPIC(send func(addr uint64, data uint32)) *IOAPIC {
	a := &IOAPIC{send: send}
	for pin := range a.Routes {
		a.Routes[pin] = routeMasked
	}
	return a
}

// Set says whether a pin's device wants an interrupt. That is no voltage, so
// the polarity that the guest chose plays no role. An edge at a masked pin is lost.
func (a *IOAPIC) Set(pin int, asserted bool) {
	if pin < 0 || pin >= ioapicPins {
		return
	}
	rose := asserted && a.Asserted>>pin&1 == 0
	a.Asserted &^= 1 << pin
	if asserted {
		a.Asserted |= 1 << pin
	}
	if r := a.Routes[pin]; levelTriggered(r) {
		a.serveLevel(pin)
	} else if rose && r&routeMasked == 0 {
		a.deliver(r)
	}
}

// Masked says whether a pin can't interrupt.
func (a *IOAPIC) Masked(pin int) bool {
	return pin < 0 || pin >= ioapicPins || a.Routes[pin]&routeMasked != 0
}

// EOI ends the level-triggered interrupts with a vector. A pin that is still
// asserted interrupts again.
func (a *IOAPIC) EOI(vector uint8) {
	for pin, r := range a.Routes {
		if uint8(r) == vector && r&routeRemoteIRR != 0 {
			a.Routes[pin] &^= routeRemoteIRR
			a.serveLevel(pin)
		}
	}
}

// levelTriggered says whether an entry waits for an EOI. NMI, INIT, SMI and
// ExtINT get none, and are edges whatever the entry says.
func levelTriggered(route uint64) bool {
	return route&routeLevel != 0 && route>>8&7 <= modeLowest
}

// serveLevel interrupts if a level-triggered pin is asserted and may.
func (a *IOAPIC) serveLevel(pin int) {
	r := a.Routes[pin]
	if levelTriggered(r) && a.Asserted>>pin&1 == 1 && r&(routeMasked|routeRemoteIRR) == 0 {
		a.Routes[pin] |= routeRemoteIRR
		a.deliver(r)
	}
}

// Message is an interrupt message (SDM volume 3, "Message Signalled Interrupts").
type Message struct {
	Addr uint64
	Data uint32
}

func message(route uint64) Message {
	m := Message{APICBase | route>>56<<12, uint32(route & routeMessage)}
	if route&routeLogical != 0 {
		m.Addr |= 1 << 2
	}
	if levelTriggered(route) {
		m.Data |= 1<<15 | 1<<14 // level-triggered, asserted
	}
	return m
}

func (a *IOAPIC) deliver(route uint64) {
	m := message(route)
	a.send(m.Addr, m.Data)
}

// LevelMessages appends the messages of the level-triggered entries. Masked ones count: their last
// interrupt may still be in service.
func (a *IOAPIC) LevelMessages(to []Message) []Message {
	for _, r := range &a.Routes {
		if levelTriggered(r) {
			to = append(to, message(r))
		}
	}
	return to
}

// selected says which half of which entry is behind the window, if any is.
func (a *IOAPIC) selected() (pin, shift int, ok bool) {
	n := int(a.Select) - ioapicTable
	return n / 2, n % 2 * 32, n >= 0 && n < 2*ioapicPins
}

// Read returns the 4 bytes at an offset in the page.
func (a *IOAPIC) Read(off uint32) uint32 {
	switch {
	case off == ioapicSelect:
		return uint32(a.Select)
	case off != ioapicWindow:
		return 0
	case a.Select == ioapicID || a.Select == ioapicArbitration:
		return uint32(a.ID) << 24
	case a.Select == ioapicVersion:
		return (ioapicPins-1)<<16 | 0x20
	}
	if pin, shift, ok := a.selected(); ok {
		return uint32(a.Routes[pin] >> shift)
	}
	return 0
}

// Write stores 4 bytes at an offset in the page.
func (a *IOAPIC) Write(off, v uint32) {
	switch {
	case off == ioapicSelect:
		a.Select = uint8(v)
	case off == ioapicEOI:
		a.EOI(uint8(v))
	case off == ioapicWindow && a.Select == ioapicID:
		a.ID = uint8(v >> 24 & 0xf)
	case off == ioapicWindow:
		a.writeRoute(v)
	}
}

func (a *IOAPIC) writeRoute(v uint32) {
	pin, shift, ok := a.selected()
	if !ok {
		return
	}
	mask := uint64(0xffffffff) << shift & routeWritable
	r := a.Routes[pin]&^mask | uint64(v)<<shift&mask
	if !levelTriggered(r) { // how drivers that know no EOI register end an interrupt
		r &^= routeRemoteIRR
	}
	a.Routes[pin] = r
	a.serveLevel(pin)
}

// Validate checks a restored state.
func (a *IOAPIC) Validate() error {
	if a.ID > 0xf || a.Asserted>>ioapicPins != 0 {
		return errors.New("I/O APIC: ID or pin out of range")
	}
	for _, r := range a.Routes {
		if r&^(routeWritable|routeRemoteIRR) != 0 || r&routeRemoteIRR != 0 && !levelTriggered(r) {
			return errors.New("I/O APIC: redirection entry with bits that it can't have")
		}
	}
	return nil
}
