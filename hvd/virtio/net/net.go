// Package net is the virtio network device (VIRTIO 1.2 section 5.1).
//
// # Place
//
// hvd/board makes one for each network card. Of ours it imports hvd/mem, hvd/virtio and
// hvd/internal/offload. It is pure: frames that the guest sends come out in order, frames for it
// go in by Receive and are dropped if the guest has no buffer for them.
//
// # Exits
//
// The guest isn't asked to notify when it refills the receive queue, and is told
// late that frames were sent (virtio.Transport.SignalLate): it mostly finds that
// out when the next frame arrives.
//
// Every frame starts with the 12 bytes of struct virtio_net_hdr. Without Offloads they are all
// zero but the number of buffers at 10.
package net

import (
	"encoding/binary"
	"errors"

	"github.com/duet-ft/duet/hvd/internal/offload"
	"github.com/duet-ft/duet/hvd/virtio"
)

const (
	// MinFrame is an Ethernet header: shorter frames are dropped.
	MinFrame = 14
	// MaxFrame is the largest frame of the largest MTU: longer ones are dropped.
	MaxFrame = 65535 + 18

	headerSize = 12
	rxQueue    = 0
	txQueue    = 1

	deviceID = 1
	class    = 0x020000 // network, Ethernet
	linkUp   = 1

	featureMAC    = 1 << 5
	featureMrgRx  = 1 << 15
	featureStatus = 1 << 16

	// rxChainMax bounds a receive buffer: drivers post at most 64 KiB and a bit.
	rxChainMax = 1 << 20
)

// Device is a network interface. The exported fields are its state.
type Device struct {
	Transport  virtio.Transport
	Announcing bool `json:",omitempty"` // the guest was asked to announce itself, and hasn't said that it has
	// Disconnected means that the link is down. A reset of the device doesn't change it.
	Disconnected bool `json:",omitempty"`

	out       func(frame []byte)
	offloaded func(offload.Header, []byte)
}

// New returns an interface. spec names its place on the bus; out takes the
// frames that the guest sends, and owns them.
func New(mac [6]byte, spec virtio.Spec, bus virtio.Bus, out func(frame []byte)) *Device {
	d := &Device{out: out}
	describe(&spec, mac)
	d.Transport.Init(spec, bus, d)
	return d
}

// describe says what each interface is.
func describe(spec *virtio.Spec, mac [6]byte) {
	spec.DeviceID, spec.Class, spec.Queues, spec.Quiet = deviceID, class, 2, 1<<txQueue
	spec.Features = spec.Features&Offloads | featureMAC | featureMrgRx | featureStatus
	spec.Config = make([]byte, 8) // struct virtio_net_config up to status
	copy(spec.Config, mac[:])
	spec.Config[6] = linkUp
}

// Notify sends what is in the transmit queue.
func (d *Device) Notify(queue int) {
	t := &d.Transport
	switch queue {
	case rxQueue:
		t.AskNotify(rxQueue, false)
		return
	case controlQueue:
		d.control()
		return
	}
	large := false
	for {
		c, ok := t.Next(txQueue, headerSize+MaxFrame)
		if !ok {
			break
		}
		p, err := virtio.Gather(t.Mem(), c.Readable)
		if err == nil && len(p) < headerSize {
			err = errors.New("frame without a header")
		}
		if err != nil {
			t.Break(err)
			return
		}
		t.Use(txQueue, virtio.Elem{Head: c.Head})
		if len(p) >= headerSize+MinFrame && !d.Disconnected {
			large = d.send(p) || large
		}
	}
	t.Looked(txQueue)
	if large { // a dozen of them fill the ring, and the driver would stop until the next tick
		t.Signal(txQueue)
	} else {
		t.SignalLate(txQueue)
	}
}

// Reset forgets what the driver was asked.
func (d *Device) Reset() { d.Announcing = false }

// Receive gives the guest a frame, and says whether it had room.
func (d *Device) Receive(frame []byte) (delivered bool) {
	return d.ReceiveOffloaded(offload.Header{}, frame)
}

// ReceiveOffloaded is Receive for a frame that may be unfinished. See Fits for when it is dropped.
func (d *Device) ReceiveOffloaded(h offload.Header, frame []byte) (delivered bool) {
	t := &d.Transport
	if d.Disconnected || len(frame) < MinFrame || len(frame) > MaxFrame || !d.takes(h) {
		return false
	}
	need := headerSize + len(frame)
	var chains []virtio.Chain
	for room := 0; room < need; {
		if len(chains) == 1 && !t.Has(featureMrgRx) {
			t.Undo(rxQueue, 1)
			return false
		}
		c, ok := t.Next(rxQueue, rxChainMax)
		if !ok {
			if t.Live() {
				t.Undo(rxQueue, len(chains))
			}
			return false
		}
		chains = append(chains, c)
		room += virtio.Bytes(c.Writable)
	}
	var header [headerSize]byte
	h.Put(header[:], frame)
	binary.LittleEndian.PutUint16(header[offload.Size:], uint16(len(chains)))
	parts, used := [][]byte{header[:], frame}, make([]virtio.Elem, len(chains))
	for i, c := range chains {
		used[i].Head = c.Head
		for _, s := range c.Writable {
			for s.Len > 0 && len(parts) > 0 {
				n := min(s.Len, uint32(len(parts[0])))
				if err := t.Mem().Write(s.Addr, parts[0][:n]); err != nil {
					t.Break(err)
					return false
				}
				s.Addr, s.Len, used[i].Len = s.Addr+uint64(n), s.Len-n, used[i].Len+n
				if parts[0] = parts[0][n:]; len(parts[0]) == 0 {
					parts = parts[1:]
				}
			}
		}
	}
	t.Use(rxQueue, used...)
	t.AskNotify(rxQueue, false)
	t.Signal(rxQueue)
	return true
}

// AwaitBuffers is virtio.Transport.AwaitMore for the buffers of received frames.
func (d *Device) AwaitBuffers() (added bool) { return d.Transport.AwaitMore(rxQueue) }

// Validate checks a restored state.
func (d *Device) Validate() error { return d.Transport.Validate() }
