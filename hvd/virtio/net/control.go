package net

import (
	"encoding/binary"
	"errors"

	"github.com/duet-ft/duet/hvd/virtio"
)

const (
	controlQueue = 2

	featureMTU      = 1 << 3
	featureControl  = 1 << 17
	featureAnnounce = 1 << 21

	statusAnnounce = 2

	// A command begins with its class and its number (VIRTIO 1.2 section 5.1.6.5).
	ackAnnounce = "\x03\x00"
	commandMax  = 64 << 10
)

// NewAnnouncing is New for an interface that can ask its guest to announce itself. mtu is the size of packets that the guest is told, in bytes;
// 0 tells none.
func NewAnnouncing(mac [6]byte, mtu uint16, spec virtio.Spec, bus virtio.Bus, out func(frame []byte)) *Device {
	d := &Device{out: out}
	describe(&spec, mac)
	spec.Queues, spec.Features = 3, spec.Features|featureControl|featureAnnounce
	spec.Config = binary.LittleEndian.AppendUint16(append(spec.Config, 1, 0), mtu) // behind the number of pairs of queues
	if mtu > 0 {
		spec.Features |= featureMTU
	}
	d.Transport.Init(spec, bus, d)
	return d
}

// Announce asks the guest to tell the network where it is, for each of its addresses and VLANs (section 5.1.6.5.4). A driver that can't be
// asked notices nothing.
func (d *Device) Announce() {
	if t := &d.Transport; t.Live() && t.Has(featureAnnounce) && !d.Disconnected {
		d.Announcing = true
		t.ConfigChanged()
	}
}

// SetLink takes the link down or up, and interrupts the guest if that is a change (section 5.1.4).
// A guest whose link returns is asked to announce itself, as it may be on another host by now.
func (d *Device) SetLink(up bool) {
	if d.Disconnected != up {
		return
	}
	t := &d.Transport
	d.Disconnected, d.Announcing = !up, up && t.Live() && t.Has(featureAnnounce)
	t.ConfigChanged()
}

// ReadConfig implements virtio.ConfigReader.
func (d *Device) ReadConfig(config []byte) {
	if d.Disconnected {
		config[6] &^= linkUp
	}
	if d.Announcing {
		config[6] |= statusAnnounce
	}
}

// control answers the commands in the control queue. There is only one.
func (d *Device) control() {
	t := &d.Transport
	for {
		c, ok := t.Next(controlQueue, commandMax)
		if !ok {
			break
		}
		command, err := virtio.Gather(t.Mem(), c.Readable)
		outcome := []byte{1}
		if string(command) == ackAnnounce {
			d.Announcing, outcome[0] = false, 0
		}
		n := 0
		if err == nil {
			n, err = virtio.Scatter(t.Mem(), c.Writable, outcome)
		}
		if err == nil && n == 0 {
			err = errors.New("command without room for its outcome")
		}
		if err != nil {
			t.Break(err)
			return
		}
		t.Use(controlQueue, virtio.Elem{Head: c.Head, Len: 1})
	}
	t.AskNotify(controlQueue, true)
	t.Signal(controlQueue)
}
