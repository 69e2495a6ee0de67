package board

import (
	"encoding/binary"
	"fmt"
	"iter"
	"slices"

	"github.com/duet-ft/duet/hvd/internal/offload"
	"github.com/duet-ft/duet/hvd/mem"
	"github.com/duet-ft/duet/hvd/virtio"
	"github.com/duet-ft/duet/hvd/virtio/net"
)

// MaxNICs is how many network cards a machine can have.
const MaxNICs = 8

// slotMoreNICs is the slot of the second card.
const slotMoreNICs = 22

// NIC is a network card. All cards of a machine hang on one wire, as on a switch whose uplink carries several VLANs: the board adds and removes the
// tags. So the host needs one tap for a VM, and the log has frames as they are on the wire.
type NIC struct {
	MAC [6]byte
	// VLAN is 1 to 4094. With 0 the card's frames pass as they are, also those that the guest has tagged itself.
	VLAN uint16 `json:",omitempty"`
	// MTU is the size of packets that the guest is told, in bytes; 0: it is told none.
	MTU uint16 `json:",omitempty"`
}

// card is a NIC on the board.
type card struct {
	NIC
	*net.Device
}

// Places in an Ethernet frame (IEEE 802.1Q, section 9), in bytes.
const (
	tagAt   = 12
	tagSize = 4
	tagType = 0x8100
)

// attachNICs adds the network cards.
func (d *devices) attachNICs(cfg Config, m *mem.Memory) error {
	spec := func(slot int) virtio.Spec {
		s := d.spec(slot)
		if cfg.Offloads {
			s.Features = net.Offloads
		}
		return s
	}
	switch {
	case cfg.NoNet:
		return nil
	case len(cfg.NICs) > MaxNICs:
		return fmt.Errorf("%d network cards: a machine has at most %d", len(cfg.NICs), MaxNICs)
	case len(cfg.NICs) == 0:
		c := card{NIC{MAC: cfg.MAC}, net.New(cfg.MAC, spec(slotNet), d.bus(m, slotNet), d.sender(0))}
		d.cards = []card{c}
		d.attach(slotNet, &c.Transport)
	}
	for i, n := range cfg.NICs {
		slot := slotNet
		if i > 0 {
			slot = slotMoreNICs + i - 1
		}
		c := card{n, net.NewAnnouncing(n.MAC, n.MTU, spec(slot), d.bus(m, slot), d.sender(n.VLAN))}
		d.cards = append(d.cards, c)
		d.attach(slot, &c.Transport)
	}
	for _, c := range d.cards {
		c.OnOffloaded(func(h offload.Header, frame []byte) {
			tagged := Tagged(frame, c.VLAN)
			d.effects = append(d.effects, Effect{Kind: Frame, Data: tagged, Offload: h.Moved(len(tagged) - len(frame))})
		})
	}
	return nil
}

// sender puts the frames of a card on the wire.
func (d *devices) sender(vlan uint16) func(frame []byte) {
	return func(frame []byte) { d.effects = append(d.effects, Effect{Kind: Frame, Data: Tagged(frame, vlan)}) }
}

// Tagged is an Ethernet frame in a VLAN; with 0 it is the frame itself.
func Tagged(frame []byte, vlan uint16) []byte {
	if vlan == 0 {
		return frame
	}
	return slices.Concat(frame[:tagAt], binary.BigEndian.AppendUint32(nil, tagType<<16|uint32(vlan)), frame[tagAt:])
}

// VLANOf is the VLAN in the outer tag of an Ethernet frame; 0 without one.
func VLANOf(frame []byte) uint16 {
	if len(frame) < net.MinFrame+tagSize || binary.BigEndian.Uint16(frame[tagAt:]) != tagType {
		return 0
	}
	return binary.BigEndian.Uint16(frame[tagAt+2:]) & 0xfff
}

// receivers are the cards that get a frame from the wire, with their numbers: the connected ones
// in its VLAN, or the one of them that it is addressed to.
func (b *Board) receivers(frame []byte) iter.Seq2[int, card] {
	return func(yield func(int, card) bool) {
		if len(frame) < net.MinFrame {
			return
		}
		vlan := VLANOf(frame)
		hears := func(c card) bool { return !c.Disconnected && (c.VLAN == 0 || c.VLAN == vlan) }
		addressed := slices.IndexFunc(b.d.cards, func(c card) bool { return hears(c) && c.MAC == [6]byte(frame) })
		for i, c := range b.d.cards {
			if hears(c) && (addressed < 0 || addressed == i) && !yield(i, c) {
				return
			}
		}
	}
}

// Cards is the number of network cards.
func (b *Board) Cards() int { return len(b.d.cards) }

// CardOf is the number of the first card that gets a frame from the wire, or -1.
func (b *Board) CardOf(frame []byte) int {
	for i := range b.receivers(frame) {
		return i
	}
	return -1
}

// NetFits says whether the guest can take a frame from the wire. It changes nothing.
func (b *Board) NetFits(h offload.Header, frame []byte) (fit net.Fit) {
	for _, c := range b.receivers(frame) {
		size := len(frame)
		if c.VLAN != 0 {
			size -= tagSize
		}
		fit = max(fit, c.Fits(h, size))
	}
	return fit
}

// NetReceive gives the guest a frame from the wire. It is lost where a card has no buffer.
func (b *Board) NetReceive(frame []byte) { b.NetReceiveOffloaded(offload.Header{}, frame) }

// NetReceiveOffloaded is NetReceive for a frame that may be unfinished.
func (b *Board) NetReceiveOffloaded(h offload.Header, frame []byte) {
	for _, c := range b.receivers(frame) {
		if c.VLAN == 0 {
			c.ReceiveOffloaded(h, frame)
		} else {
			c.ReceiveOffloaded(h.Moved(-tagSize), slices.Concat(frame[:tagAt], frame[tagAt+tagSize:]))
		}
	}
}

// Announce asks the guest to tell the network where it is. Only the cards of Config.NICs can.
func (b *Board) Announce() {
	for _, c := range b.d.cards {
		c.Announce()
	}
}

// CardSet is a set of network cards. Bit 0 stands for the first one.
type CardSet uint8

// Has reports whether the card with that number, from 0, is in the set.
func (s CardSet) Has(card int) bool { return s>>card&1 != 0 }

// SetLinks disconnects the cards of a set, and connects all others.
func (b *Board) SetLinks(down CardSet) {
	for i, c := range b.d.cards {
		c.SetLink(!down.Has(i))
	}
}

// LinksDown returns the cards that are disconnected.
func (b *Board) LinksDown() (down CardSet) {
	for i, c := range b.d.cards {
		if c.Disconnected {
			down |= 1 << i
		}
	}
	return down
}
