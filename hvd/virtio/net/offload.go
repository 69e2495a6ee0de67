package net

import "github.com/duet-ft/duet/hvd/internal/offload"

const (
	featureChecksum      = 1 << 0
	featureGuestChecksum = 1 << 1
	featureGuestTSO4     = 1 << 7
	featureGuestTSO6     = 1 << 8
	featureHostTSO4      = 1 << 11
	featureHostTSO6      = 1 << 12

	// Offloads, as the Features of an interface's Spec, has it offer checksum and TCP segmentation
	// offload in both directions. OnOffloaded is needed then.
	Offloads = featureChecksum | featureGuestChecksum | featureGuestTSO4 | featureGuestTSO6 | featureHostTSO4 | featureHostTSO6
)

// OnOffloaded has out take the frames that the guest sends unfinished. Nobody has validated their
// headers.
func (d *Device) OnOffloaded(out func(offload.Header, []byte)) { d.offloaded = out }

// send hands on a frame behind its virtio header, and reports whether it is a large one.
func (d *Device) send(p []byte) (large bool) {
	h := offload.Parse(p)
	if h.Flags &= offload.NeedsChecksum; h == (offload.Header{}) || !d.Transport.Has(featureChecksum) {
		d.out(p[headerSize:])
		return false
	}
	d.offloaded(h, p[headerSize:])
	return h.Large()
}

// takes reports whether the driver has agreed to frames with such a header.
func (d *Device) takes(h offload.Header) bool {
	t := &d.Transport
	switch h.Kind {
	case 0:
		return h.Flags == 0 || t.Has(featureGuestChecksum)
	case offload.TCPv4:
		return t.Has(featureGuestChecksum | featureGuestTSO4)
	case offload.TCPv6:
		return t.Has(featureGuestChecksum | featureGuestTSO6)
	}
	return false
}

// Fit says whether a guest can take a frame. Of several cards, the highest counts.
type Fit uint8

// The cases.
const (
	Never    Fit = iota // the card has no driver, or no buffers of that size
	Later               // when the driver has added buffers
	Now                 // it would be delivered
	Finished            // only as the frames of offload.Split
)

// Fits says what ReceiveOffloaded would do with a frame of size bytes. It changes nothing, so that
// only the live copy needs to ask.
func (d *Device) Fits(h offload.Header, size int) Fit {
	t := &d.Transport
	switch {
	case d.Disconnected || !t.Ready(rxQueue) || size < MinFrame:
		return Never
	case !d.takes(h):
		return Finished
	}
	chains := int(t.Queues[rxQueue].Size)
	if !t.Has(featureMrgRx) {
		chains = 1
	}
	switch found, enough := t.Room(rxQueue, chains, headerSize+size, rxChainMax); {
	case enough && size <= MaxFrame:
		return Now
	case !enough && found < chains:
		return Later
	case h.Large():
		return Finished
	}
	return Never
}
