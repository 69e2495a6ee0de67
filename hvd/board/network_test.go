package board

import (
	"bytes"
	"slices"
	"testing"

	"github.com/duet-ft/duet/hvd/mem"
	"github.com/duet-ft/duet/hvd/virtio"
	"github.com/duet-ft/duet/hvd/virtio/virtiotest"
)

var testNICs = []NIC{{MAC: [6]byte{2, 1}}, {MAC: [6]byte{2, 2}, VLAN: 20, MTU: 9000}, {MAC: [6]byte{2, 3}, VLAN: 30}}

// driven is a card with its driver.
type driven struct {
	b               *Board
	m               *mem.Memory
	slot            int
	rx, tx, control *virtiotest.Ring
	buffer          uint64
}

// threeCards makes a board with testNICs, whose drivers take those features beside the usual one.
func threeCards(t *testing.T, features uint64) (cards []driven) {
	b, m := newPC(t, func(c *Config) { c.NICs = testNICs })
	for i, slot := range []int{slotNet, slotMoreNICs, slotMoreNICs + 1} {
		at := 0x10000 + uint64(i)*0x10000
		c := driven{b, m, slot, virtiotest.NewRing(t, m, at, 8), virtiotest.NewRing(t, m, at+0x3000, 8), virtiotest.NewRing(t, m, at+0x6000, 8), at + 0xa000}
		virtiotest.Start(t, slotFunction(b, slot), virtio.FeatureVersion1|features, 0x40, c.rx, c.tx, c.control)
		c.rx.Add(nil, []virtio.Segment{{Addr: c.buffer, Len: 100}})
		cards = append(cards, c)
	}
	return cards
}

// received is the frame that the card has got, or nil.
func (c driven) received() []byte {
	used := c.rx.Used()
	if len(used) == 0 {
		return nil
	}
	c.rx.Add(nil, []virtio.Segment{{Addr: c.buffer, Len: 100}})
	return c.m.Bytes()[c.buffer:][12:used[0].Len]
}

func (c driven) notify(queue uint16) {
	c.b.PortOut(ioBase+uint16(c.slot)*virtio.IOSize+2*queue, 2, uint32(queue))
}

func frameTo(mac [6]byte) []byte { return append(mac[:], "source\x08\x00payload"...) }

// TestVLANs: a card in a VLAN sees only that, and no tags. One without sees what passes by, as it is. What is addressed to a card goes to no other one.
func TestVLANs(t *testing.T) {
	cards := threeCards(t, 0)
	all := frameTo([6]byte{0xff, 0xff, 0xff, 0xff, 0xff, 0xff})
	second, third := frameTo(testNICs[1].MAC), frameTo(testNICs[2].MAC)
	for name, c := range map[string]struct {
		wire []byte
		want [3][]byte
	}{
		"untagged":           {all, [3][]byte{all, nil, nil}},
		"to all in a VLAN":   {Tagged(all, 20), [3][]byte{Tagged(all, 20), all, nil}},
		"with a priority":    {Tagged(third, 0xe000|30), [3][]byte{nil, nil, third}},
		"to one card":        {Tagged(second, 20), [3][]byte{nil, second, nil}},
		"in the wrong VLAN":  {Tagged(third, 20), [3][]byte{Tagged(third, 20), third, nil}},
		"too short to be it": {all[:5], [3][]byte{}},
	} {
		cards[0].b.NetReceive(c.wire)
		for i, card := range cards {
			if got := card.received(); !bytes.Equal(got, c.want[i]) {
				t.Errorf("%s: card %d got %x, want %x", name, i, got, c.want[i])
			}
		}
	}
	own := Tagged(all, 30) // which must not lead into that VLAN
	for i, card := range cards[:2] {
		_ = card.m.Write(card.buffer, append(make([]byte, 12), own...))
		card.tx.Add([]virtio.Segment{{Addr: card.buffer, Len: uint32(12 + len(own))}}, nil)
		card.notify(1)
		want := [][]byte{own, slices.Concat(own[:12], []byte{0x81, 0, 0, 20}, own[12:])}[i]
		if e := card.b.TakeEffects(); len(e) != 1 || !bytes.Equal(e[0].Data, want) {
			t.Errorf("card %d sent %v", i, e)
		}
	}
}

// TestAnnounce does what Linux does when it is asked (drivers/net/virtio_net.c, virtnet_config_changed_work).
func TestAnnounce(t *testing.T) {
	const control, announce, mtu, status, isr = 1 << 17, 1 << 21, 1 << 3, 0x2006, 0x1000
	cards := threeCards(t, control|announce)
	cards[0].b.Announce()
	for i, c := range cards {
		f := slotFunction(c.b, c.slot)
		if f.ReadMem(isr, 1)&2 == 0 || f.ReadMem(status, 2) != 3 {
			t.Fatalf("card %d isn't asked", i)
		}
		for _, command := range []struct {
			text            string
			outcome, status uint64
		}{{"\x01\x00other", 1, 3}, {"\x03\x00", 0, 1}} {
			_ = c.m.Write(c.buffer, []byte(command.text))
			c.control.Add([]virtio.Segment{{Addr: c.buffer, Len: uint32(len(command.text))}}, []virtio.Segment{{Addr: c.buffer + 50, Len: 1}})
			if c.notify(2); len(c.control.Used()) != 1 || uint64(c.m.Bytes()[c.buffer+50]) != command.outcome || f.ReadMem(status, 2) != command.status {
				t.Errorf("card %d, command %q: status %d", i, command.text, f.ReadMem(status, 2))
			}
		}
		f.WriteMem(0, 4, 0)
		if told := f.ReadMem(4, 4)&mtu != 0; told != (i == 1) || f.ReadMem(status+4, 2) != uint64(testNICs[i].MTU) {
			t.Errorf("card %d tells an MTU: %t", i, told)
		}
	}
	c := threeCards(t, 0)[0]
	if c.b.Announce(); slotFunction(c.b, c.slot).ReadMem(status, 2) != 1 {
		t.Error("a driver is asked that can't be")
	}
}

func TestLinks(t *testing.T) {
	const status, isr = 0x2006, 0x1000
	cards := threeCards(t, 0)
	b, all := cards[0].b, frameTo([6]byte{0xff, 0xff, 0xff, 0xff, 0xff, 0xff})
	for _, step := range []struct{ down, changed CardSet }{{2, 2}, {2, 0}, {5, 7}, {0, 5}} {
		b.SetLinks(step.down)
		b.TakeEffects()
		if err := b.Restore(binaryState(t, b)); err != nil || b.LinksDown() != step.down {
			t.Fatalf("cards %b are down after a restore, want %b: %v", b.LinksDown(), step.down, err)
		}
		for i, c := range cards {
			f, up := slotFunction(b, c.slot), !step.down.Has(i)
			if interrupted, link := f.ReadMem(isr, 1)&2 != 0, f.ReadMem(status, 2) == 1; interrupted != step.changed.Has(i) || link != up {
				t.Errorf("%b: card %d: interrupt %t, link %t", step.down, i, interrupted, link)
			}
			c.received()
			b.NetReceive(Tagged(all, testNICs[i].VLAN))
			got := c.received() != nil
			_ = c.m.Write(c.buffer, append(make([]byte, 12), all...))
			c.tx.Add([]virtio.Segment{{Addr: c.buffer, Len: uint32(12 + len(all))}}, nil)
			c.notify(1)
			if sent := len(b.TakeEffects()) > 0; sent != up || got != up || len(c.tx.Used()) != 1 {
				t.Errorf("%b: card %d: sent %t, received %t", step.down, i, sent, got)
			}
		}
	}
}
