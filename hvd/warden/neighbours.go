package warden

import (
	"context"
	"net"
	"net/netip"
	"slices"
	"time"

	"github.com/vishvananda/netlink"

	"github.com/duet-ft/duet/hvd/hostcfg"
	"github.com/duet-ft/duet/hvd/tap/filter"
	"github.com/duet-ft/duet/hvd/volume"
)

// learnEvery is how often the warden looks whose the addresses on the network are. DHCP may change them.
const learnEvery = 10 * time.Second

// watchNetwork keeps the filter's rules up to date until ctx ends, so that a failover needn't wait for them.
func (w *Warden) watchNetwork(ctx context.Context) {
	for tick := time.Tick(learnEvery); ; {
		w.learnNetwork()
		select {
		case <-ctx.Done():
			return
		case <-tick:
		}
	}
}

// learnNetwork makes the filter's rules. What the kernel doesn't tell now is left out until the next time.
func (w *Warden) learnNetwork() {
	w.network.learning.Lock()
	defer w.network.learning.Unlock()
	def := w.def.Load()
	// Beside an older partner no definition can say that its guest is a router.
	router := def.Router || !w.now().Partner.Jails
	var strict *filter.Rules
	if def.RouterUndecided && !router {
		strict = w.filterRules(def, false)
	}
	w.network.rules.Store(&frameRules{w.filterRules(def, router || def.RouterUndecided), strict})
}

func (w *Warden) filterRules(def *volume.Definition, router bool) *filter.Rules {
	r := &filter.Rules{Router: router, Own: def.Networks(), Storage: w.portals()}
	for _, n := range w.share.Definition.NICs() {
		r.Cards = append(r.Cards, filter.Card{MAC: parseMAC(n.MAC), VLAN: uint16(n.VLAN)})
	}
	partner := hostcfg.PartnerStation(w.cfg.HostConfig, w.host.Load().Peer)
	if partner.MAC != "" {
		r.HostMACs = append(r.HostMACs, parseMAC(partner.MAC))
	}
	for _, text := range partner.Addresses {
		if a, err := netip.ParseAddr(text); err == nil {
			r.Hosts = append(r.Hosts, a)
		}
	}
	own, _ := netlink.AddrList(nil, netlink.FAMILY_ALL)
	for _, a := range own {
		r.Hosts = append(r.Hosts, addressOf(a.IP))
	}
	if bridge, err := netlink.LinkByName(hostcfg.Bridge); err == nil {
		r.HostMACs = append(r.HostMACs, parseMAC(bridge.Attrs().HardwareAddr.String()))
		routes, _ := netlink.RouteList(bridge, netlink.FAMILY_ALL)
		neighbours, _ := netlink.NeighList(bridge.Attrs().Index, netlink.FAMILY_ALL)
		addNeighbours(r, routes, neighbours)
	}
	return r
}

// addNeighbours adds the hosts' routers and the storage, as far as the host has heard them answer from another MAC address than the guest's.
func addNeighbours(r *filter.Rules, routes []netlink.Route, neighbours []netlink.Neigh) {
	for _, n := range neighbours {
		a, mac := addressOf(n.IP), parseMAC(n.HardwareAddr.String())
		if n.State&(netlink.NUD_FAILED|netlink.NUD_INCOMPLETE) != 0 || slices.ContainsFunc(r.Cards, func(c filter.Card) bool { return c.MAC == mac }) {
			continue
		}
		if slices.Contains(r.Storage, a) {
			r.Others = append(r.Others, mac)
		}
		// A guest that is a router may be the hosts' one, by any MAC address.
		if !r.Router && slices.ContainsFunc(routes, func(route netlink.Route) bool { return route.Gw.Equal(n.IP) }) {
			r.Gateways, r.Others = append(r.Gateways, a), append(r.Others, mac)
		}
	}
}

// portals are the addresses of the target and of a mirror's witness.
// One that host.json gives by a name is known while the gate uses it.
func (w *Warden) portals() (list []netip.Addr) {
	if w.gate == nil {
		return nil
	}
	for _, portal := range append(w.host.Load().Mirror.Addresses(), w.cfg.Host.Volume.Portal, w.cfg.Host.Volume.Portal2) {
		if at, err := netip.ParseAddrPort(portal); err == nil {
			list = append(list, at.Addr().Unmap().WithZone(""))
		}
	}
	return append(list, w.gate.Target().WithZone(""))
}

func addressOf(ip net.IP) netip.Addr {
	a, _ := netip.AddrFromSlice(ip) // the zero Addr is nobody's
	return a.Unmap()
}

func parseMAC(text string) (mac filter.MAC) {
	b, _ := net.ParseMAC(text) // zeros are nobody's
	copy(mac[:], b)
	return mac
}
