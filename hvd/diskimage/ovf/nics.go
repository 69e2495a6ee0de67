package ovf

import (
	"cmp"
	"slices"
	"strings"
)

// macs returns the MAC address of each network card, in the order in which the guest saw them.
// VirtualBox, vCloud and Ganeti keep the addresses in sections of their own.
func (e envelope) macs(s system, items []item) (list []string) {
	for _, a := range s.VirtualBox.Adapters {
		if isTrue(a.Enabled) {
			list = append(list, mac(a.MAC))
		}
	}
	if len(list) > 0 {
		return list
	}
	cards := networkCards(items)
	vCloud := map[string]string{}
	for _, c := range s.Connections {
		vCloud[strings.TrimSpace(c.NetworkConnectionIndex)] = c.MACAddress
	}
	list = append(list, make([]string, max(len(cards), len(e.GanetiNICs)))...)
	for n, c := range e.GanetiNICs {
		list[n] = mac(c.MACAddress)
	}
	for n, c := range cards {
		list[n] = cmp.Or(mac(c.MACAddress), mac(c.Address), mac(vCloud[slot(c)]), list[n])
	}
	return list
}

func slot(i item) string { return strings.TrimSpace(i.AddressOnParent) }

// networkCards returns those among the items, in the order in which the guest saw them.
func networkCards(items []item) []item {
	cards := slices.DeleteFunc(slices.Clone(items), func(i item) bool { return number(i.ResourceType) != ethernet })
	if !slices.ContainsFunc(cards, func(i item) bool { return slot(i) == "" }) {
		slices.SortStableFunc(cards, func(a, b item) int { return number(slot(a)) - number(slot(b)) })
	}
	return cards
}

// connections returns the name of each card's network.
func connections(items []item) (names []string) {
	for _, c := range networkCards(items) {
		names = append(names, strings.TrimSpace(c.Connection))
	}
	return names
}

// nameNetworks keeps the networks' names, if there are any and it is clear whose they are.
func (m *Machine) nameNetworks(names []string) {
	if len(names) == len(m.MACs) && cmp.Or(names...) != "" {
		m.Networks = names
	}
}
