package volume

import (
	"crypto/sha256"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strings"

	"github.com/duet-ft/duet/hvd/volume/vmfield"
)

// maxNICs is how many network cards a VM has at most.
const maxNICs = vmfield.MaxNICs

// NICDef is a network card.
type NICDef struct {
	// MAC is its address. Create derives one from the VM's UUID if it is empty.
	MAC string `json:"mac" example:"\"02:12:34:56:78:9b\""`
	// VLAN is 1 to 4094, and the guest sees no tags. With 0 its frames pass as they are.
	VLAN int `json:"vlan,omitempty" example:"20"`
	// MTU is the size of packets that the guest is told, 1280 to 9000 bytes; 0: it is told none, and takes 1500.
	MTU int `json:"mtu,omitempty" example:"9000"`
	// Disconnected is like a pulled cable: the guest sees no link, and no frame passes.
	Disconnected bool `json:"disconnected,omitempty"`
}

// NICs are all network cards of the VM, in the order in which the guest sees them.
func (d Definition) NICs() []NICDef {
	return append([]NICDef{{MAC: d.MAC, VLAN: d.VLAN, MTU: d.MTU, Disconnected: d.Disconnected}}, d.MoreNICs...)
}

// LinksDown has a bit for each card that is disconnected, bit 0 for the first.
func (d Definition) LinksDown() (down uint8) {
	for i, n := range d.NICs() {
		if n.Disconnected {
			down |= 1 << i
		}
	}
	return down
}

// WithLinks returns the definition with all cards connected, or all disconnected.
func (d Definition) WithLinks(up bool) Definition {
	d.Disconnected, d.MoreNICs = !up, slices.Clone(d.MoreNICs)
	for i := range d.MoreNICs {
		d.MoreNICs[i].Disconnected = !up
	}
	return d
}

// derivedMAC is a unicast address that is locally administered.
func derivedMAC(of string) string {
	sum := sha256.Sum256([]byte("duet mac " + of))
	sum[0] = sum[0]&^1 | 2
	return net.HardwareAddr(sum[:6]).String()
}

// completeNICs gives an address to each card that has none.
func (d *Definition) completeNICs() {
	if d.MAC == "" {
		d.MAC = derivedMAC(d.UUID)
	}
	d.MoreNICs = slices.Clone(d.MoreNICs)
	for i := range d.MoreNICs[:min(len(d.MoreNICs), maxNICs)] {
		for n := 2; d.MoreNICs[i].MAC == ""; n++ { // a card keeps its address when one before it goes
			if mac := derivedMAC(fmt.Sprint(d.UUID, " ", n)); !d.hasMAC(mac) {
				d.MoreNICs[i].MAC = mac
			}
		}
	}
}

// hasMAC says that one of the VM's cards has that address, however it is written.
func (d Definition) hasMAC(mac string) bool {
	want, err := net.ParseMAC(mac)
	return err == nil && slices.ContainsFunc(d.NICs(), func(n NICDef) bool {
		has, _ := net.ParseMAC(n.MAC)
		return slices.Equal(has, want)
	})
}

// checkNICs says what is wrong with the cards.
func (d Definition) checkNICs() error {
	if len(d.MoreNICs) >= maxNICs {
		return fmt.Errorf("%d network cards: expected at most %d", 1+len(d.MoreNICs), maxNICs)
	}
	for i, n := range d.NICs() {
		which := ""
		if i > 0 {
			which = fmt.Sprintf("network card %d: ", i+1)
		}
		badVLAN, badMTU := vmfield.CheckNumber("vlan", n.VLAN), vmfield.CheckNumber("mtu", n.MTU)
		switch mac, err := net.ParseMAC(n.MAC); {
		case err != nil || len(mac) != 6 || mac[0]&1 != 0 || isZero(mac):
			return fmt.Errorf("%smac %.40q: expected a unicast address such as 02:12:34:56:78:9a", which, n.MAC)
		case i > 0 && (Definition{MAC: d.MAC, MoreNICs: d.MoreNICs[:i-1]}).hasMAC(n.MAC):
			return fmt.Errorf("%smac %s: another card of the VM has it", which, n.MAC)
		case n.VLAN != 0 && badVLAN != nil:
			return fmt.Errorf("%s%w, or none", which, badVLAN)
		case n.MTU != 0 && badMTU != nil:
			return fmt.Errorf("%s%w, or none", which, badMTU)
		}
	}
	return nil
}

// maxAddresses is how many entries Definition.Addresses has at most.
const maxAddresses = vmfield.MaxAddresses

// filtered says that the definition has a field for the filter of the guest's frames.
func (d Definition) filtered() bool { return d.Router || len(d.Addresses) > 0 }

// Networks are the definition's Addresses, which were checked. An address is a network of one.
func (d Definition) Networks() (list []netip.Prefix) {
	for _, text := range d.Addresses {
		if p, ok := network(text); ok {
			list = append(list, p)
		}
	}
	return list
}

func network(text string) (netip.Prefix, bool) {
	if a, err := netip.ParseAddr(text); err == nil {
		return netip.PrefixFrom(a.Unmap(), a.Unmap().BitLen()), a.Zone() == ""
	}
	p, err := netip.ParsePrefix(text)
	return p, err == nil
}

// tidyAddresses brings what a person wrote into the form that is stored.
func (d *Definition) tidyAddresses() {
	var list []string
	for _, text := range d.Addresses {
		if text = strings.ToLower(strings.TrimSpace(text)); text != "" && len(list) <= maxAddresses && !slices.Contains(list, text) {
			list = append(list, text)
		}
	}
	d.Addresses = list
}

// checkAddresses says what is wrong with them.
func (d Definition) checkAddresses() error {
	if len(d.Addresses) > maxAddresses {
		return fmt.Errorf("addresses: expected at most %d; a network, such as 192.0.2.0/28, counts as one", maxAddresses)
	}
	for _, text := range d.Addresses {
		switch p, ok := network(text); {
		case !ok:
			return fmt.Errorf("addresses %.60q: expected an IP address or a network, such as 192.0.2.20 or 192.0.2.0/28", text)
		case p != p.Masked():
			return fmt.Errorf("addresses %s: write %s for that address alone, or %s for its whole network", p, p.Addr(), p.Masked())
		}
	}
	return nil
}
