package board

import (
	"bytes"
	"testing"

	"github.com/duet-ft/duet/hvd/internal/offload"
	"github.com/duet-ft/duet/hvd/virtio"
	"github.com/duet-ft/duet/hvd/virtio/net"
	"github.com/duet-ft/duet/hvd/virtio/virtiotest"
)

// A frame's offload header leaves with it, moved by the card's VLAN tag. Without the feature it is
// ignored, as in the machines before.
func TestSentHeader(t *testing.T) {
	said := offload.Header{Flags: offload.NeedsChecksum, Kind: offload.TCPv4, Segment: 1448, Start: 34, Offset: 16}
	for features, want := range map[uint64]offload.Header{net.Offloads: said.Moved(tagSize), 0: {}} {
		b, m := newPC(t, func(c *Config) { c.NICs, c.Offloads = testNICs, true })
		c := driven{b: b, slot: slotMoreNICs, tx: virtiotest.NewRing(t, m, 0x13000, 8)}
		virtiotest.Start(t, slotFunction(b, c.slot), virtio.FeatureVersion1|features, 0x40,
			virtiotest.NewRing(t, m, 0x10000, 8), c.tx, virtiotest.NewRing(t, m, 0x16000, 8))
		frame, buffer := frameTo([6]byte{2, 9}), m.Bytes()[0x20000:]
		said.Put(buffer, frame)
		c.tx.Add([]virtio.Segment{{Addr: 0x20000, Len: uint32(12 + copy(buffer[12:], frame))}}, nil)
		c.notify(1)
		if got := b.TakeEffects(); len(got) != 1 || got[0].Offload != want || !bytes.Equal(got[0].Data, Tagged(frame, 20)) {
			t.Errorf("features %#x: %+v, want the header %+v", features, got, want)
		}
	}
}
