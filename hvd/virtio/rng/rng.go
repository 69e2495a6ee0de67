// Package rng is the virtio entropy device (VIRTIO 1.2 section 5.4).
//
// # Place
//
// hvd/board gives one to each machine with firmware, whose processor has no RDRAND and whose kernel the host can't hand a seed. It is pure: all
// that it gives follows from a key that the host draws when the guest boots, so both copies give the same bytes and the log has none of them.
//
// Each request makes the next key, and the former one is gone. So a state that is stolen doesn't tell what the guest got before.
package rng

import (
	"crypto/sha3"

	"github.com/duet-ft/duet/hvd/virtio"
)

const (
	deviceID = 4
	class    = 0x00ff00 // none of the known ones

	// most is how many bytes a request gets at most. A driver asks again for more.
	most = 256
	// chainMax bounds a request's buffers, in bytes.
	chainMax = 1 << 30
)

// Device is a source of random bytes. The exported fields are its state.
type Device struct {
	Transport virtio.Transport
	Key       [32]byte
}

// New returns a device whose bytes follow from key. spec names its place on the bus.
func New(key [32]byte, spec virtio.Spec, bus virtio.Bus) *Device {
	d := &Device{Key: key}
	spec.DeviceID, spec.Class, spec.Queues = deviceID, class, 1
	spec.Config = make([]byte, 4) // it has none, but Linux refuses a capability of no bytes
	d.Transport.Init(spec, bus, d)
	return d
}

// Notify answers the requests in the queue.
func (d *Device) Notify(int) {
	t := &d.Transport
	for {
		c, ok := t.Next(0, chainMax)
		if !ok {
			break
		}
		out := sha3.SumSHAKE256(d.Key[:], len(d.Key)+min(most, virtio.Bytes(c.Writable)))
		d.Key = [32]byte(out)
		n, err := virtio.Scatter(t.Mem(), c.Writable, out[len(d.Key):])
		if err != nil {
			t.Break(err)
			return
		}
		t.Use(0, virtio.Elem{Head: c.Head, Len: uint32(n)})
	}
	t.AskNotify(0, true)
	t.Signal(0)
}

// Reset has nothing to drop.
func (d *Device) Reset() {}

// Validate checks a restored state.
func (d *Device) Validate() error { return d.Transport.Validate() }
