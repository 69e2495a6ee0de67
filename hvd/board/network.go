package board

import (
	"encoding/binary"
	"fmt"
	"slices"

	"github.com/duet-ft/duet/hvd/mem"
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

// NetReceive gives a frame from the wire to the cards in its VLAN, or to the one of them that it is addressed to. It is lost where the guest has no buffer.
func (b *Board) NetReceive(frame []byte) {
	if len(frame) < net.MinFrame {
		return
	}
	vlan := VLANOf(frame)
	hears := func(c card) bool { return c.VLAN == 0 || c.VLAN == vlan }
	addressed := slices.IndexFunc(b.d.cards, func(c card) bool { return hears(c) && c.MAC == [6]byte(frame) })
	for i, c := range b.d.cards {
		switch {
		case !hears(c) || addressed >= 0 && addressed != i:
		case c.VLAN == 0:
			c.Receive(frame)
		default:
			c.Receive(slices.Concat(frame[:tagAt], frame[tagAt+tagSize:]))
		}
	}
}

// Announce asks the guest to tell the network where it is. Only the cards of Config.NICs can.
func (b *Board) Announce() {
	for _, c := range b.d.cards {
		c.Announce()
	}
}
