package moving

import (
	"path"
	"regexp"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"
)

// The directories of ifcfg files. They say the same in other words: RHEL's name a card within, SUSE's by the file's name.
const (
	redHat = "/etc/sysconfig/network-scripts"
	suse   = "/etc/sysconfig/network"
)

// wired are names, or patterns, of cards with a cable. Bridges, bonds, tunnels and wireless cards are called otherwise.
var wired = regexp.MustCompile(`^(?:eth|en|em\d|p\d+p\d|e?\*)`)

// profiles reads all settings of wired cards. Each program that sets up networks has files of its own, and it doesn't matter here which one runs.
func (s *system) profiles(n *naming) []profile {
	all := slices.Concat(s.ifupdown(), s.netplanProfiles(), s.networkd(), s.networkManager(), s.ifcfg())
	given := map[string]bool{}
	for _, r := range slices.Concat(n.rules, n.links) {
		given[r.to] = true
	}
	return slices.DeleteFunc(all, func(p profile) bool {
		return strings.ContainsAny(p.name, ".:@") || // a VLAN, or a further address
			p.name != "" && !wired.MatchString(p.name) && !given[p.name]
	})
}

// called makes a profile for a card that is known by its name, address, or both. Empty ones don't count.
func called(file, name, mac string) profile {
	p := profile{file: file, name: name, mac: address(mac)}
	p.fits = func(c card) bool {
		return (name == "" || glob([]string{name}, c.name)) && (p.mac == "" || p.mac == c.mac)
	}
	return p
}

// ifupdown reads Debian's /etc/network/interfaces, and the files that it includes: interfaces(5).
func (s *system) ifupdown() []profile {
	var all []profile
	files := []string{"/etc/network/interfaces"}
	listed, included := map[string]bool{files[0]: true}, map[[2]string]bool{}
	for i := 0; i < len(files) && i < maxFiles; i++ {
		for _, line := range lines(strings.ReplaceAll(s.text(files[i]), "\\\n", " ")) {
			f := strings.Fields(line)
			switch {
			case len(f) < 2:
			case f[0] == "source" || f[0] == "source-directory":
				dir, pattern := path.Split(f[1])
				if f[0] == "source-directory" {
					dir, pattern = f[1], "*"
				}
				if included[[2]string{dir, pattern}] || len(included) == maxFiles {
					continue // each costs a directory's listing
				}
				included[[2]string{dir, pattern}] = true
				for _, name := range s.in(path.Join("/etc/network", relative(dir)), "") {
					if glob([]string{pattern}, path.Base(name)) && !listed[name] {
						listed[name] = true
						files = append(files, name)
					}
				}
			case f[0] == "iface":
				all = append(all, called(files[i], f[1], ""))
			case slices.Contains([]string{"bridge_ports", "bridge-ports", "bond-slaves", "slaves"}, f[0]):
				for _, name := range f[1:] {
					all = append(all, called(files[i], name, ""))
				}
			}
		}
	}
	return all
}

// relative makes a path one below /etc/network.
func relative(dir string) string {
	if path.IsAbs(dir) {
		return "../.." + dir
	}
	return dir
}

// ethernet is what netplan has of a wired card.
type ethernet struct {
	file, id string
	Match    struct {
		Name   string `yaml:"name"`
		MAC    string `yaml:"macaddress"`
		Driver any    `yaml:"driver"` // a pattern or a list of them
	} `yaml:"match"`
	SetName string `yaml:"set-name"`
}

// netplan reads the settings of Ubuntu: netplan-yaml(5). A file that is no YAML is one that netplan refuses, too.
func (s *system) netplan() []ethernet {
	var all []ethernet
	for _, file := range s.in("/etc/netplan", ".yaml") {
		var c struct {
			Network struct {
				Ethernets map[string]yaml.Node `yaml:"ethernets"`
			} `yaml:"network"`
		}
		var doc yaml.Node
		if yaml.Unmarshal([]byte(s.text(file)), &doc) != nil || prune(&doc).Decode(&c) != nil {
			continue
		}
		var ids []string
		for id := range c.Network.Ethernets {
			ids = append(ids, id)
		}
		slices.Sort(ids)
		for _, id := range ids[:min(len(ids), maxFiles)] {
			node := c.Network.Ethernets[id]
			e := ethernet{}
			if node.Decode(&e) == nil {
				e.file, e.id = file, id
				all = append(all, e)
			}
		}
	}
	return all
}

// prune cuts mappings to maxFiles keys, since package yaml compares each key with each other one, and makes an error for each pair that is equal. Of a
// mapping with such pairs one is left, for which it is still refused.
func prune(n *yaml.Node) *yaml.Node {
	for _, child := range n.Content {
		prune(child)
	}
	if n.Kind != yaml.MappingNode {
		return n
	}
	n.Content = n.Content[:min(len(n.Content), 2*maxFiles)]
	type key struct {
		kind  yaml.Kind
		value string
	}
	seen := map[key]bool{}
	for pair := range slices.Chunk(n.Content, 2) {
		k := key{pair[0].Kind, pair[0].Value}
		if seen[k] {
			n.Content = slices.Concat(pair, pair)
			break
		}
		seen[k] = true
	}
	return n
}

func (s *system) netplanProfiles() []profile {
	var all []profile
	for _, e := range s.netplan() {
		name := e.Match.Name
		if name == "" && e.Match.MAC == "" && e.Match.Driver == nil {
			name = e.id // there is no match: the settings' name is the card's
		}
		if e.SetName != "" && address(e.Match.MAC) != "" {
			name = "" // the card is found by its address, and gets another name then
		}
		p := called(e.file, name, e.Match.MAC)
		var drivers []string
		switch d := e.Match.Driver.(type) {
		case string:
			drivers = []string{d}
		case []any:
			for _, v := range d {
				text, _ := v.(string)
				drivers = append(drivers, text)
			}
		}
		if fits := p.fits; drivers != nil {
			p.fits = func(c card) bool { return fits(c) && glob(drivers, cardDriver) }
		}
		all = append(all, p)
	}
	return all
}

// networkd reads the .network files of systemd: systemd.network(5).
func (s *system) networkd() []profile {
	var all []profile
	for _, file := range s.in("/etc/systemd/network", ".network") {
		var match []section
		p := profile{file: file}
		for _, part := range sections(s.text(file)) {
			if part.name != "match" {
				continue
			}
			match = append(match, part)
			if names := strings.Fields(part.one("name")); len(names) > 0 {
				p.name = names[0]
			}
			if macs := strings.Fields(part.one("macaddress") + " " + part.one("permanentmacaddress")); len(macs) > 0 {
				p.mac = address(macs[0])
			}
		}
		if len(match) > 0 {
			p.fits = func(c card) bool { return matches(match, c) }
			all = append(all, p)
		}
	}
	return all
}

// readConnects tells whether NetworkManager asks a DHCP server for any card that has no settings: NetworkManager.conf(5), no-auto-default. Servers of
// RHEL switch that off.
func (s *system) readConnects() bool {
	if !s.has("/usr/sbin/NetworkManager") {
		return false
	}
	files := []string{"/etc/NetworkManager/NetworkManager.conf"}
	for _, dir := range []string{"/usr/lib/NetworkManager/conf.d", "/etc/NetworkManager/conf.d"} {
		files = append(files, s.in(dir, ".conf")...)
	}
	return !slices.ContainsFunc(files, func(file string) bool {
		return slices.ContainsFunc(sections(s.text(file)), func(p section) bool { return p.name == "main" && p.one("no-auto-default") != "" })
	})
}

// anyCard makes a profile fit the VM's card, whatever it is called.
func (p profile) anyCard() profile {
	p.fits = func(card) bool { return true }
	return p
}

// networkManager reads its own files, as RHEL 9 has them: nm-settings-keyfile(5).
func (s *system) networkManager() []profile {
	var all []profile
	for _, file := range s.in("/etc/NetworkManager/system-connections", "") {
		kind, name, mac, auto, dhcp := "", "", "", true, false
		for _, part := range sections(s.text(file)) {
			switch part.name {
			case "connection":
				kind, name, auto = part.one("type"), part.one("interface-name"), part.one("autoconnect") != "false"
			case "ethernet", "802-3-ethernet":
				mac = part.one("mac-address")
			case "ipv4":
				dhcp = part.one("method") == "auto"
			case "match":
				if names := part.one("interface-name"); names != "" && name == "" {
					name, _, _ = strings.Cut(names, ";")
				}
			}
		}
		if auto && (kind == "ethernet" || kind == "802-3-ethernet") {
			p := called(file, name, mac)
			if dhcp && s.connects() {
				p = p.anyCard()
			}
			all = append(all, p)
		}
	}
	return all
}

// ifcfg reads the files of RHEL up to 8 (its sysconfig.txt in initscripts, and nm-settings-ifcfg-rh(5)) and of SUSE (ifcfg(5)).
func (s *system) ifcfg() []profile {
	var all []profile
	for _, dir := range []string{redHat, suse} {
		for _, file := range s.in(dir, "") {
			name, ok := strings.CutPrefix(path.Base(file), "ifcfg-")
			if !ok || name == "lo" || strings.ContainsAny(name, ".:~") { // VLANs, further addresses, and copies that editors leave
				continue
			}
			v := variables(s.text(file))
			if len(v) == 0 || strings.EqualFold(v["ONBOOT"], "no") || strings.EqualFold(v["STARTMODE"], "off") || v["TYPE"] != "" && !strings.EqualFold(v["TYPE"], "ethernet") {
				continue
			}
			if dir == redHat {
				name = v["DEVICE"]
			}
			mac := v["HWADDR"]
			if dir == suse {
				mac = "" // LLADDR there sets an address, and doesn't look for one
			}
			p := called(file, name, mac)
			if dir == redHat && strings.EqualFold(v["BOOTPROTO"], "dhcp") && s.connects() {
				p = p.anyCard()
			}
			all = append(all, p)
		}
	}
	return all
}
