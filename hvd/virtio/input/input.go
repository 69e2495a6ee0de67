// Package input is a virtio input device (VIRTIO 1.2 section 5.8): a tablet, so
// that the guest's pointer is where the user's is.
//
// # Place
//
// hvd/board makes one for a machine with a screen. Of ours it imports
// hvd/virtio. It is pure: the pointer goes in by Point, and nothing comes out.
//
// # What the guest sees
//
// The events are those of Linux's evdev: the absolute axes X and Y, a mouse's
// three buttons and a relative wheel. With no pen, no touch and no properties,
// udev and libinput take that for a mouse with absolute coordinates.
//
// # Exits
//
// The guest is asked to notify when it refills the event queue only while a
// report waits for room.
package input

import (
	"encoding/binary"
	"errors"

	"github.com/duet-ft/duet/hvd/virtio"
)

// Max is the largest coordinate: the right edge of the screen, and the lower one.
const Max = 32767

const (
	deviceID = 18
	class    = 0x098000 // input, other
	name     = "Duet Virtio Tablet"

	eventQueue  = 0
	statusQueue = 1

	eventSize = 8       // struct virtio_input_event
	chainMax  = 1 << 16 // bytes of a buffer; drivers post one event's

	// Bits of Point's buttons.
	realButtons = 7
	wheelUp     = 8
	wheelDown   = 16
)

// struct virtio_input_config, and what its select can be (section 5.8.4).
const (
	atSelect   = 0
	atSubsel   = 1
	atSize     = 2
	atData     = 8
	configSize = atData + 128

	selectName   = 0x01
	selectIDs    = 0x03
	selectEvents = 0x11
	selectAxis   = 0x12
)

// Types and codes of events (Linux's input-event-codes.h).
const (
	evSyn, evKey, evRel, evAbs   = 0, 1, 2, 3
	absX, absY                   = 0, 1
	relWheel                     = 8
	btnLeft, btnRight, btnMiddle = 0x110, 0x111, 0x112
)

// buttonCodes are in the order of Point's bits.
var buttonCodes = [3]uint16{btnLeft, btnMiddle, btnRight}

// Device is a tablet. The exported fields are its state.
type Device struct {
	Transport      virtio.Transport
	Select, Subsel uint8  // what the configuration shows
	X, Y           uint16 // of the last Point
	Buttons        uint8  // of the last Point
	Told           uint8  // the buttons as the driver knows them
	Owed           bool   // the last Point found no room in the queue
}

// New returns a tablet. spec names its place on the bus.
func New(spec virtio.Spec, bus virtio.Bus) *Device {
	d := &Device{}
	spec.DeviceID, spec.Class, spec.Queues, spec.Config = deviceID, class, 2, make([]byte, configSize)
	d.Transport.Init(spec, bus, d)
	return d
}

// Point puts the pointer at x and y, from 0 to Max. buttons is the mask of RFB
// (RFC 6143 section 7.5.5): left, middle, right, and two bits that turn the wheel
// a notch up or down as they come on. taken is false if no driver listens.
//
// A report goes whole or not at all. If the queue has no room, place and buttons
// are made up for as soon as it has; the wheel's notch is lost.
func (d *Device) Point(x, y uint16, buttons uint8) (taken bool) {
	if !d.Transport.Ready(eventQueue) {
		return false
	}
	wheel, pressed := int32(0), buttons&^d.Buttons
	if pressed&wheelUp != 0 {
		wheel++
	}
	if pressed&wheelDown != 0 {
		wheel--
	}
	d.X, d.Y, d.Buttons = min(x, Max), min(y, Max), buttons
	d.report(wheel)
	return d.Transport.Live()
}

func event(kind, code uint16, value int32) []byte {
	le := binary.LittleEndian
	return le.AppendUint32(le.AppendUint16(le.AppendUint16(nil, kind), code), uint32(value))
}

// report tells the driver where the pointer is and which buttons changed.
func (d *Device) report(wheel int32) {
	events := [][]byte{event(evAbs, absX, int32(d.X)), event(evAbs, absY, int32(d.Y))}
	for i, code := range buttonCodes {
		if (d.Buttons^d.Told)>>i&1 == 1 {
			events = append(events, event(evKey, code, int32(d.Buttons>>i&1)))
		}
	}
	if wheel != 0 {
		events = append(events, event(evRel, relWheel, wheel))
	}
	if d.Owed = !d.send(append(events, event(evSyn, 0, 0))); !d.Owed {
		d.Told = d.Buttons & realButtons
	}
}

// send puts each event into a buffer of its own, if there are enough.
func (d *Device) send(events [][]byte) (sent bool) {
	t := &d.Transport
	chains := make([]virtio.Chain, len(events))
	for i := range chains {
		var ok bool
		if chains[i], ok = t.Next(eventQueue, chainMax); !ok {
			t.AskNotify(eventQueue, true) // before Undo, so that it means the next buffer that the driver adds
			t.Undo(eventQueue, i)
			return false
		}
	}
	used := make([]virtio.Elem, len(events))
	for i, c := range chains {
		n, err := virtio.Scatter(t.Mem(), c.Writable, events[i])
		if err == nil && n < eventSize {
			err = errors.New("buffer is too small for an event")
		}
		if err != nil {
			t.Break(err)
			return false
		}
		used[i] = virtio.Elem{Head: c.Head, Len: eventSize}
	}
	t.Use(eventQueue, used...)
	t.AskNotify(eventQueue, false)
	t.Signal(eventQueue)
	return true
}

// Notify sends a report that is owed, or gives back what is in the status
// queue: a tablet has no lights.
func (d *Device) Notify(queue int) {
	t := &d.Transport
	if queue == eventQueue {
		if d.Owed {
			d.report(0)
		} else {
			t.AskNotify(eventQueue, false)
		}
		return
	}
	for range t.Available(statusQueue) {
		c, ok := t.Next(statusQueue, chainMax)
		if !ok {
			return
		}
		t.Use(statusQueue, virtio.Elem{Head: c.Head})
	}
	t.AskNotify(statusQueue, true)
	t.Signal(statusQueue)
}

// Reset forgets what the driver was told: the next one starts with no button down.
func (d *Device) Reset() {
	d.Select, d.Subsel, d.X, d.Y, d.Buttons, d.Told, d.Owed = 0, 0, 0, 0, 0, 0, false
}

// WriteConfig takes the driver's choice of what the configuration shows.
func (d *Device) WriteConfig(off int, p []byte) {
	for i, b := range p {
		switch off + i {
		case atSelect:
			d.Select = b
		case atSubsel:
			d.Subsel = b
		}
	}
}

// ReadConfig shows what the driver chose; of size 0 if there is no such thing.
func (d *Device) ReadConfig(config []byte) {
	config[atSelect], config[atSubsel] = d.Select, d.Subsel
	config[atSize] = uint8(copy(config[atData:], describe(d.Select, d.Subsel)))
}

func describe(what, sub uint8) []byte {
	switch [2]uint8{what, sub} {
	case [2]uint8{selectName, 0}:
		return []byte(name)
	case [2]uint8{selectIDs, 0}: // BUS_VIRTUAL, vendor and product as on PCI, version 1
		return []byte{0x06, 0, 0xf4, 0x1a, 0x52, 0x10, 1, 0}
	case [2]uint8{selectEvents, evKey}:
		return bitmap(buttonCodes[:]...)
	case [2]uint8{selectEvents, evRel}:
		return bitmap(relWheel)
	case [2]uint8{selectEvents, evAbs}:
		return bitmap(absX, absY)
	case [2]uint8{selectAxis, absX}, [2]uint8{selectAxis, absY}:
		axis := make([]byte, 20) // minimum, maximum, fuzz, flat, resolution
		binary.LittleEndian.PutUint32(axis[4:], Max)
		return axis
	}
	return nil
}

func bitmap(codes ...uint16) (p []byte) {
	for _, c := range codes {
		for len(p) <= int(c/8) {
			p = append(p, 0)
		}
		p[c/8] |= 1 << (c % 8)
	}
	return p
}

// Validate checks a restored state.
func (d *Device) Validate() error {
	if d.X > Max || d.Y > Max || d.Told > realButtons {
		return errors.New("tablet: place or button out of range")
	}
	return d.Transport.Validate()
}
