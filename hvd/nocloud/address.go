package nocloud

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/netip"
	"strings"
)

// maxDNS is how many name servers glibc uses.
const maxDNS = 3

// subnet is a static address in version 1 of cloud-init's network configuration. Unlike version 2,
// that means the same to every distribution's renderer.
type subnet struct {
	Type    string       `json:"type"`
	Address netip.Prefix `json:"address"`
	Gateway netip.Addr   `json:"gateway,omitzero"`
	DNS     []netip.Addr `json:"dns_nameservers,omitempty"`
}

// subnet parses Address, Gateway and DNS. It returns nil if the Config has none of them.
func (c Config) subnet() (*subnet, error) {
	address, gateway := strings.TrimSpace(c.Address), strings.TrimSpace(c.Gateway)
	switch {
	case c.Address+c.Gateway+c.DNS == "":
		return nil, nil
	case c.Address == "":
		return nil, errors.New("cloud_init.gateway and dns need an address, such as address=192.0.2.20/24")
	case c.tidy().Network != "":
		return nil, errors.New("cloud_init.address and network both configure the network: give one of them")
	}
	prefix, err := netip.ParsePrefix(address)
	if err != nil || !prefix.Addr().IsGlobalUnicast() || prefix.Addr().Is4In6() {
		return nil, fmt.Errorf("cloud_init.address %.60q: expected an IP address with the length of its prefix, such as 192.0.2.20/24", address)
	}
	s := &subnet{Type: "static", Address: prefix}
	if prefix.Addr().Is6() {
		s.Type = "static6"
	}
	if gateway != "" {
		s.Gateway, _ = netip.ParseAddr(gateway) // No prefix contains the zero address.
		linkLocal := prefix.Addr().Is6() && s.Gateway.Is6() && s.Gateway.IsLinkLocalUnicast() && s.Gateway.Zone() == ""
		if !prefix.Contains(s.Gateway) && !linkLocal || s.Gateway == prefix.Addr() {
			return nil, fmt.Errorf("cloud_init.gateway %.60q: expected another address in %s", gateway, prefix.Masked())
		}
	}
	for text := range strings.FieldsFuncSeq(c.DNS, func(r rune) bool { return strings.ContainsRune(" ,;\t\r\n", r) }) {
		server, err := netip.ParseAddr(text)
		if err != nil || server.Zone() != "" || len(s.DNS) == maxDNS {
			return nil, fmt.Errorf("cloud_init.dns %.60q: expected up to %d IP addresses", c.DNS, maxDNS)
		}
		s.DNS = append(s.DNS, server)
	}
	return s, nil
}

// ForCard returns the Config with a Network in the place of Address, Gateway and DNS. That gives
// them to the card with the MAC address. A Config that Check refuses stays as it is.
func (c Config) ForCard(mac string) Config {
	s, err := c.subnet()
	if s == nil || err != nil {
		return c
	}
	card := map[string]any{"type": "physical", "name": "eth0", "mac_address": strings.ToLower(mac), "subnets": []*subnet{s}}
	text, _ := json.Marshal(map[string]any{"version": 1, "config": []any{card}}) // JSON is YAML, too.
	c.Network, c.Address, c.Gateway, c.DNS = string(text)+"\n", "", "", ""
	return c
}
