package moving

import (
	"cmp"
	"fmt"
	"regexp"
	"slices"
	"strings"
)

// profile is what the guest's settings want to do with one wired network card.
type profile struct {
	file string
	name string // of the card that it is for; empty if any name will do, or one of a pattern
	mac  string // likewise
	fits func(c card) bool
}

// remedy is a change after which a profile may be for the VM's card.
type remedy struct {
	change
	link string // a name that a new .link file of systemd gives the card
}

// network finds out whether any of the guest's network settings is for the VM's card. If none is, it tries which change helps, by the guest's own rules.
//
// What is known of the changes:
//
//	mac in the VM's definition   the card has that address from the guest's next start on
//	net.ifnames=0                systemd-udevd.service(8): cards keep the kernel's names
//	ifname=NAME:MAC              dracut.cmdline(7), if the initrd has dracut's network module. Else systemd-network-generator(8) makes a .link file of
//	                             it, which was tried with systemd 252
//	a .link file                 systemd.link(5). It has to be in the initrd, too, if that has the card's driver: initramfs-tools copy it there, and
//	                             so does dracut with its network module. It wasn't tried in a guest
func (s *system) network(m Machine) []Finding {
	n := s.naming()
	mac := address(m.MAC)
	further := func(mac string) bool {
		return mac != "" && slices.ContainsFunc(m.MoreMACs, func(has string) bool { return address(has) == mac })
	}
	profiles := slices.DeleteFunc(s.profiles(n), func(p profile) bool { return further(p.mac) }) // those have their card
	works := func(r remedy) bool {
		c := card{r.link, mac}
		if r.mac != "" {
			c.mac = r.mac
		}
		if c.name == "" {
			c.name = n.call(c.mac, slices.Concat(s.args, r.args))
		}
		return slices.ContainsFunc(profiles, func(p profile) bool { return p.fits(c) })
	}
	if mac == "" || len(profiles) == 0 || works(remedy{}) {
		return nil
	}
	for _, r := range n.remedies(profiles, mac, s.systemd) {
		if !further(r.mac) && works(r) {
			return []Finding{s.networkFinding(m, profiles, card{n.call(mac, s.args), mac}, r)}
		}
	}
	return []Finding{s.networkFinding(m, profiles, card{n.call(mac, s.args), mac}, remedy{})}
}

// remedies are the changes to try, those first that change least. A card's old address helps most: DHCP servers and licences know it, too.
func (n *naming) remedies(profiles []profile, mac string, systemd bool) []remedy {
	var known []string
	for _, p := range profiles {
		known = append(known, p.mac)
	}
	for _, r := range slices.Concat(n.rules, n.links) {
		known = append(known, r.mac)
	}
	var list []remedy
	macs := []string{""}
	for _, old := range known {
		if old != "" && !slices.Contains(macs, old) && old != "00:00:00:00:00:00" && strings.Contains("02468ace", old[1:2]) && len(macs) < 16 {
			macs = append(macs, old)
			list = append(list, remedy{change: change{mac: old}})
		}
	}
	for _, to := range macs {
		list = append(list, remedy{change: change{mac: to, args: []string{"net.ifnames=0"}}})
	}
	for _, to := range macs {
		for _, p := range profiles[:min(len(profiles), 16)] {
			switch {
			case !cardNames.MatchString(p.name):
			case n.ifname:
				list = append(list, remedy{change: change{mac: to, args: []string{"ifname=" + p.name + ":" + cmp.Or(to, mac)}}})
			case systemd:
				list = append(list, remedy{change: change{mac: to}, link: p.name})
			}
		}
	}
	return list
}

// cardNames are those that Linux takes, and that a command can have as they are.
var cardNames = regexp.MustCompile(`^[A-Za-z][A-Za-z0-9_-]{0,14}$`)

func (s *system) networkFinding(m Machine, profiles []profile, now card, r remedy) Finding {
	p := profiles[0]
	for _, other := range profiles { // the one that the remedy is for
		if r.mac != "" && other.mac == r.mac || r.link != "" && other.name == r.link {
			p = other
			break
		}
	}
	f := Finding{Reason: NetworkName, Effect: NoNetwork, set: r.change}
	switch {
	case p.mac != "" && p.mac != now.mac:
		f.Reason = NetworkAddress
		f.Text = fmt.Sprintf("The network settings in %s are for a card with the address %s, and the VM's card has %s: the guest starts without its network", p.file, p.mac, now.mac)
	case p.name != "":
		f.Text = fmt.Sprintf("The network settings in %s are for a card called %.15s, and the guest will call the VM's card %s: it starts without its network", p.file, p.name, now.name)
	default:
		f.Text = fmt.Sprintf("The network settings in %s are for another card, and the guest will call the VM's card %s: it starts without its network", p.file, now.name)
	}
	switch {
	case r.link != "":
		f.Cure = fmt.Sprintf(`Give the card its old name. Type as root in the old system, or at the VM's console before a restart: printf '[Match]\nMACAddress=%s\n[Link]\nName=%s\n' > /etc/systemd/network/10-%s.link%s`,
			cmp.Or(r.mac, now.mac), r.link, r.link, s.rebuild("", " && "))
		if r.mac != "" {
			f.set = change{}
			f.Cure = fmt.Sprintf("Give the VM the old card's address (duet vm set %s mac=%s), and leave the old server off. %s", cmp.Or(m.Name, "NAME"), r.mac, f.Cure)
		}
	case r.mac != "":
		f.Cure = "Give the VM the old card's address, and leave the old server off"
	case len(r.args) > 0:
		f.Cure = "Have the guest call the card as before"
	default:
		f.Cure = fmt.Sprintf("Write %s into %s at the VM's console, and restart the guest", now.name, p.file)
	}
	return f
}
