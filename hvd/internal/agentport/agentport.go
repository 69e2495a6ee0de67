// Package agentport is a virtio console device (VIRTIO 1.2, section 5.3) with one port, on which
// qemu-guest-agent listens. It moves bytes; hvd/internal/guestagent knows what they mean. Pure.
//
//	driver            device
//	DEVICE_READY  ->  DEVICE_ADD
//	PORT_READY    ->  PORT_NAME, PORT_OPEN
//	PORT_OPEN         a program has opened or closed the port
//
// The port is number 1, as in QEMU, and is never announced as a console. The host's end is always
// open: otherwise the agent would poll the port ten times a second. Linux spins until its output is
// taken, so no queue goes without notifications.
package agentport

import (
	"encoding/binary"
	"errors"
	"slices"

	"github.com/duet-ft/duet/hvd/virtio"
)

const (
	// Name is the port's name, by which the guest finds it.
	Name = "org.qemu.guest_agent.0"
	// MaxQueued is how many bytes may wait for the guest's buffers.
	MaxQueued = 4 << 10

	deviceID         = 3
	class            = 0x078000 // communication, other
	featureMultiport = 1 << 1
	port             = 1
	controlSize      = 8
	// chainMax bounds a buffer. Linux writes up to 32 KiB at once, or splices a pipe's 64 KiB.
	chainMax = 64 << 10
)

// The queues. Those of port 0 exist though the port doesn't.
const (
	unusedRx = iota
	unusedTx
	controlRx
	controlTx
	portRx
	portTx
	queues
)

// The events of control messages.
const (
	deviceReady = 0
	deviceAdd   = 1
	portReady   = 3
	portOpen    = 6
	portName    = 7
)

// Host is where the guest's output goes.
type Host struct {
	Data   func(p []byte) // it owns p, which isn't empty
	Opened func(open bool)
}

// Device is the serial device. The exported fields are its state.
type Device struct {
	Transport virtio.Transport
	Open      bool     `json:",omitempty"` // a program in the guest has the port open
	Queued    []byte   `json:",omitempty"` // for the guest
	Control   []uint16 `json:",omitempty"` // events for the driver, each at most once
	// Frozen is the host's note that it may have frozen the guest's file systems. It is kept here so
	// that every replica whose guest has received the request also has the note.
	Frozen bool `json:",omitempty"`

	host Host
}

// New returns a device. spec names its place on the bus.
func New(spec virtio.Spec, bus virtio.Bus, host Host) *Device {
	d := &Device{host: host}
	spec.DeviceID, spec.Class, spec.Queues, spec.Features = deviceID, class, queues, featureMultiport
	spec.Config = make([]byte, 12)
	binary.LittleEndian.PutUint32(spec.Config[4:], port+1) // max_nr_ports
	d.Transport.Init(spec, bus, d)
	return d
}

// Receive sets Frozen, and gives the guest p. That is dropped as a whole if the port is closed or
// too much waits.
func (d *Device) Receive(p []byte, frozen bool) {
	if d.Frozen = frozen; d.Open && len(d.Queued)+len(p) <= MaxQueued {
		d.Queued = append(d.Queued, p...)
		d.deliver()
	}
}

// Notify implements virtio.Handler.
func (d *Device) Notify(queue int) {
	switch queue {
	case unusedRx:
		d.Transport.AskNotify(queue, false)
	case unusedTx:
		d.drain(queue, func([]byte) {})
	case controlRx:
		d.announce()
	case controlTx:
		d.drain(queue, d.control)
		d.announce()
	case portRx:
		d.deliver()
	case portTx:
		d.drain(queue, d.host.Data)
	}
}

// Reset implements virtio.Handler.
func (d *Device) Reset() {
	d.Control = nil
	d.setOpen(false)
}

func (d *Device) setOpen(open bool) {
	if open != d.Open {
		d.Open, d.Queued = open, nil
		d.host.Opened(open)
	}
}

// drain takes all that the driver has sent on a queue.
func (d *Device) drain(queue int, take func([]byte)) {
	t := &d.Transport
	for {
		c, ok := t.Next(queue, chainMax)
		if !ok {
			break
		}
		p, err := virtio.Gather(t.Mem(), c.Readable)
		if err != nil {
			t.Break(err)
			return
		}
		if t.Use(queue, virtio.Elem{Head: c.Head}); len(p) > 0 {
			take(p)
		}
	}
	t.AskNotify(queue, true)
	t.Signal(queue)
}

// control handles a control message. Unknown ones are ignored.
func (d *Device) control(p []byte) {
	if len(p) < controlSize {
		return
	}
	le := binary.LittleEndian
	id, event, yes := le.Uint32(p), le.Uint16(p[4:]), le.Uint16(p[6:]) == 1
	switch {
	case event == deviceReady && yes:
		d.queue(deviceAdd)
	case event == portReady && yes && id == port:
		d.queue(portName)
		d.queue(portOpen)
	case event == portOpen && id == port:
		d.setOpen(yes)
	}
}

func (d *Device) queue(event uint16) {
	if !slices.Contains(d.Control, event) {
		d.Control = append(d.Control, event)
	}
}

// announce moves control messages into the driver's buffers.
func (d *Device) announce() {
	le := binary.LittleEndian
	for len(d.Control) > 0 {
		message := le.AppendUint16(le.AppendUint16(le.AppendUint32(nil, port), d.Control[0]), 1)
		if d.Control[0] == portName {
			message = append(message, Name...)
		}
		if _, ok := d.fill(controlRx, message); !ok {
			break
		}
		d.Control = d.Control[1:]
	}
	d.Transport.AskNotify(controlRx, len(d.Control) > 0)
	d.Transport.Signal(controlRx)
}

// deliver moves queued bytes into the driver's buffers.
func (d *Device) deliver() {
	for len(d.Queued) > 0 {
		n, ok := d.fill(portRx, d.Queued)
		if !ok {
			break
		}
		d.Queued = d.Queued[n:]
	}
	d.Transport.AskNotify(portRx, len(d.Queued) > 0)
	d.Transport.Signal(portRx)
}

// fill writes as much of p as fits into a queue's next buffer, if there is one.
func (d *Device) fill(queue int, p []byte) (n int, ok bool) {
	t := &d.Transport
	c, ok := t.Next(queue, chainMax)
	if !ok {
		return 0, false
	}
	n, err := virtio.Scatter(t.Mem(), c.Writable, p)
	if err != nil {
		t.Break(err)
		return 0, false
	}
	t.Use(queue, virtio.Elem{Head: c.Head, Len: uint32(n)})
	return n, true
}

// Validate checks a restored state.
func (d *Device) Validate() error {
	if len(d.Queued) > MaxQueued || len(d.Control) > 3 {
		return errors.New("agent port: more waits for the guest than can")
	}
	return d.Transport.Validate()
}
