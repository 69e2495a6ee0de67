package vmimport

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"golang.org/x/text/unicode/norm"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/volume/vmfield"
)

// cards returns copies of the network cards in Fields, with their own fields only.
func cards(fields object) []object {
	list := []object{WithoutNil(object{"mac": fields["mac"], "vlan": fields["vlan"]})}
	switch more := fields["more_nics"].(type) {
	case []object:
		for _, card := range more {
			list = append(list, WithoutNil(card))
		}
	case []any:
		for _, v := range more {
			card, ok := v.(object)
			if !ok { // the host refuses it
				return list[:1]
			}
			list = append(list, WithoutNil(card))
		}
	}
	return list
}

// oldNetworks are the names of the networks of the cards that a VM can keep.
func (p Plan) oldNetworks() []string {
	return p.was.Networks[:min(len(p.was.Networks), vmfield.MaxNICs)]
}

// networkOf returns the old network of one of the plan's cards, or "". The user may have removed
// cards, so that only a MAC address tells which one it was.
func (p Plan) networkOf(list []object, i int) string {
	old := p.oldNetworks()
	if mac, _ := list[i]["mac"].(string); mac != "" && slices.Contains(p.was.MACs, mac) {
		i = slices.Index(p.was.MACs, mac)
	} else if len(list) < len(old) {
		return ""
	}
	if i < len(old) {
		return old[i]
	}
	return ""
}

// findNetwork returns the name of an old network as the description spells it.
func (p Plan) findNetwork(typed string) (string, error) {
	var names, exact, similar []string
	for _, name := range p.oldNetworks() {
		if quoted := fmt.Sprintf("%.80q", name); name != "" && !slices.Contains(names, quoted) {
			names = append(names, quoted)
			if a, b := norm.NFC.String(name), norm.NFC.String(strings.TrimSpace(typed)); a == b {
				exact = append(exact, name)
			} else if strings.EqualFold(a, b) {
				similar = append(similar, name)
			}
		}
	}
	switch {
	case len(exact) > 0 || len(similar) == 1:
		return append(exact, similar...)[0], nil
	case len(names) == 0:
		return "", fmt.Errorf("%s names no networks, so none is %.80q: give each card its VLAN, such as vlan=20 nic2=vlan=30", p.Path, typed)
	}
	return "", fmt.Errorf("the VM was on no network %.80q, but on %s", typed, strings.Join(names, ", "))
}

// mapNetworks puts each card into the VLAN that the user has given for its old network, unless the
// user has given that card its own.
func (p *Plan) mapNetworks() error {
	list, vlans := cards(p.fields), map[string]int{}
	for _, typed := range slices.Sorted(maps.Keys(p.VLANs)) {
		name, err := p.findNetwork(typed)
		if err != nil {
			return err
		}
		vlan := p.VLANs[typed]
		if err := vmfield.CheckNumber("vlan", vlan); vlan != 0 && err != nil {
			return fmt.Errorf("network %.80q: %w", name, err)
		}
		if other, twice := vlans[name]; twice && other != vlan {
			return fmt.Errorf("network %.80q is given two VLANs", name)
		}
		vlans[name] = vlan
	}
	for i, card := range list {
		name := p.networkOf(list, i)
		switch vlan := vlans[name]; {
		case card["vlan"] != nil || i == 0 && p.told("vlan"):
		case name == "" && len(vlans) > 0 && len(list) < len(p.oldNetworks()):
			return fmt.Errorf("with cards removed, it isn't clear which network card %d was on: give that card its VLAN", i+1)
		case vlan != 0 && i == 0:
			card["vlan"], p.fields["vlan"], p.wished["vlan"] = vlan, vlan, vlan
		case vlan != 0:
			card["vlan"], p.fields["more_nics"], p.wished["more_nics"] = vlan, list[1:], list[1:]
		}
		if name != "" {
			_, mapped := vlans[name]
			p.nameNetwork(name, i+1, card["vlan"], mapped)
		}
	}
	return nil
}

// nameNetwork notes where a card was, and where it is now.
func (p *Plan) nameNetwork(name string, card int, vlan any, mapped bool) {
	now := "on the hosts' network here"
	if vlan != nil && fmt.Sprint(vlan) != "0" {
		now = fmt.Sprintf("in VLAN %.10s here", fmt.Sprint(vlan))
	} else if !mapped {
		now += "; duet vm import --map-network 'NAME=VLAN' puts a network's cards into a VLAN"
	}
	p.notes = append(p.notes, fmt.Sprintf("network card %d was on the network %.80q, and is %s", card, name, now))
	i := slices.IndexFunc(p.networks, func(n api.ImportNetwork) bool { return n.Name == name })
	if i < 0 {
		i, p.networks = len(p.networks), append(p.networks, api.ImportNetwork{Name: name})
	}
	p.networks[i].Cards = append(p.networks[i].Cards, card)
}

// MACs has the address of each network card of a definition; "" where the host chooses one.
func MACs(definition object) (list []string) {
	for _, card := range cards(definition) {
		mac, _ := card["mac"].(string) // the host judges values of other types
		list = append(list, mac)
	}
	return list
}
