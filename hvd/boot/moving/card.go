package moving

import (
	"path"
	"regexp"
	"slices"
	"strings"
)

// What the guest sees of the VM's network card; see the package comment.
const (
	cardName   = "enp0s2" // by systemd, as it is in slot 2 of bus 0
	cardKernel = "eth0"   // by the kernel, as it is the only one
	cardBus    = "0000:00:02.0"
	cardDriver = "virtio_net"
)

// card is the VM's network card, with what the guest calls it.
type card struct{ name, mac string }

// rename is a rule of the guest that gives a card a name.
type rename struct {
	fits func(mac string) bool
	mac  string // the one card that it is for; empty if that isn't said
	to   string // empty: what the policy says
	// policy is the NamePolicy= of systemd's .link file. It counts before the name.
	policy []string
}

// naming is how the guest calls its network card.
type naming struct {
	rules   []rename // of udev, of netplan and of RHEL's ifcfg files. The first one that fits decides
	links   []rename // systemd's .link files, likewise, where no rule fits
	classic bool     // this system leaves such a card the kernel's name, whatever its policy
	suse    bool     // so does this one, unless net.ifnames=1 is given
	ifname  bool     // it obeys the kernel argument ifname=
}

// call is the name of a card with that address, if the kernel gets these arguments.
func (n *naming) call(mac string, args []string) string {
	if n.ifname {
		for _, a := range args {
			if v, ok := strings.CutPrefix(a, "ifname="); ok {
				if name, of, _ := strings.Cut(v, ":"); address(of) == mac {
					return name
				}
			}
		}
	}
	for _, r := range n.rules {
		if r.fits(mac) {
			return r.to
		}
	}
	ifnames, _ := last(args, "net.ifnames=")
	for _, l := range n.links {
		if !l.fits(mac) {
			continue
		}
		if !n.classic && ifnames != "0" && (!n.suse || ifnames == "1") {
			for _, p := range l.policy {
				switch p {
				case "path":
					return cardName
				case "mac":
					return "enx" + strings.ReplaceAll(mac, ":", "")
				}
			}
		}
		if l.to != "" {
			return l.to
		}
		break
	}
	return cardKernel
}

// naming reads the rules by which the guest names cards. Which of them comes first is told by RHEL 7's Networking Guide, section 11.2, and by
// systemd.link(5).
func (s *system) naming() *naming {
	n := &naming{classic: !s.systemd || s.old(), suse: strings.Contains(s.release["ID"]+" "+s.release["ID_LIKE"], "suse")}
	builtIn, _ := s.builtIn(cardDriver)
	n.ifname = s.ramdisk.renames && (builtIn || s.ramdisk.modules[cardDriver]) || s.generates()
	for _, file := range s.in("/etc/udev/rules.d", ".rules") {
		n.rules = append(n.rules, udevRules(s.text(file))...)
	}
	if s.has("/usr/lib/udev/rename_device") || s.has("/lib/udev/rename_device") {
		for _, file := range s.in(redHat, "") {
			if v := variables(s.text(file)); address(v["HWADDR"]) != "" && v["DEVICE"] != "" && strings.HasPrefix(path.Base(file), "ifcfg-") {
				n.rules = append(n.rules, forAddress(address(v["HWADDR"]), v["DEVICE"]))
			}
		}
	}
	for _, e := range s.netplan() {
		if e.SetName != "" && address(e.Match.MAC) != "" {
			n.rules = append(n.rules, forAddress(address(e.Match.MAC), e.SetName))
		}
	}
	if s.systemd && !s.masked("/etc/udev/rules.d/80-net-setup-link.rules") {
		n.links = s.links()
	}
	return n
}

// old tells whether the guest's systemd is older than 227, and so leaves virtio cards the kernel's name.
func (s *system) old() bool {
	major, _, _ := strings.Cut(s.release["VERSION_ID"], ".")
	id := s.release["ID"] + " " + s.release["ID_LIKE"]
	return (strings.Contains(id, "rhel") || s.release["ID"] == "ol") && major == "7" || s.release["ID"] == "debian" && major == "8" || s.release["ID"] == "amzn" && major == "2"
}

// masked tells whether a file is there to switch off another one of that name: it is empty, or a link to /dev/null.
func (s *system) masked(name string) bool { return s.has(name) && s.text(name) == "" }

// generates tells whether systemd turns ifname= into a .link file before it names cards: systemd-network-generator.service(8). Not all systems start
// that service, and early releases did it too late.
func (s *system) generates() bool {
	const unit = "systemd-network-generator.service"
	early := false
	for _, dir := range []string{"/usr/lib/systemd/system/", "/lib/systemd/system/"} {
		for _, u := range sections(s.text(dir + unit)) {
			early = early || strings.Contains(strings.Join(u.keys["before"], " "), "systemd-udevd.service")
		}
	}
	if !early || s.masked("/etc/systemd/system/"+unit) {
		return false
	}
	for _, dir := range []string{"/etc/systemd/system/", "/usr/lib/systemd/system/", "/lib/systemd/system/"} {
		for _, target := range []string{"sysinit.target.wants/", "network-pre.target.wants/"} {
			if s.has(dir + target + unit) {
				return true
			}
		}
	}
	return false
}

// forAddress is a rule for one card.
func forAddress(mac, to string) rename {
	return rename{fits: func(m string) bool { return m == mac }, mac: mac, to: to}
}

// links reads the .link files. One in /etc hides one of that name elsewhere.
func (s *system) links() []rename {
	files := map[string]string{}
	found := false
	for _, dir := range []string{"/lib/systemd/network", "/usr/lib/systemd/network", "/etc/systemd/network"} {
		for _, file := range s.in(dir, ".link") {
			files[path.Base(file)] = file
			found = true
		}
	}
	if !found { // there is one in each system, so it is out of reach
		return []rename{{fits: func(string) bool { return true }, policy: []string{"path"}}}
	}
	var names []string
	for name := range files {
		names = append(names, name)
	}
	slices.Sort(names)
	var all []rename
	for _, name := range names {
		parts := sections(s.text(files[name]))
		r := rename{}
		var match []section
		for _, p := range parts {
			switch p.name {
			case "match":
				match = append(match, p)
			case "link":
				r.to, r.policy = p.one("name"), strings.Fields(strings.Join(p.keys["namepolicy"], " "))
			}
		}
		if len(match) > 0 {
			r.fits = func(mac string) bool { return matches(match, card{cardKernel, mac}) }
			r.mac = address(match[0].one("macaddress"))
			all = append(all, r)
		}
	}
	return all
}

// matches tells whether the [Match] of a file of systemd is for the VM's card: all lines have to fit. What isn't known here counts as fitting.
func matches(match []section, c card) bool {
	for _, m := range match {
		for key, values := range m.keys {
			list := strings.Fields(strings.Join(values, " "))
			fits := true
			switch key {
			case "name", "originalname":
				fits = glob(list, c.name)
			case "macaddress", "permanentmacaddress":
				fits = slices.ContainsFunc(list, func(m string) bool { return address(m) == c.mac })
			case "driver":
				fits = glob(list, cardDriver)
			case "path":
				fits = glob(list, "pci-"+cardBus) || glob(list, "virtio-pci-"+cardBus) // the latter by older releases
			case "type":
				fits = glob(list, "ether")
			case "kind", "ssid", "bssid", "wlaninterfacetype":
				fits = false // of other kinds of interfaces
			}
			if !fits {
				return false
			}
		}
	}
	return true
}

// glob tells whether one of the patterns fits, or none if the first one begins with an exclamation mark.
func glob(patterns []string, name string) bool {
	if len(patterns) > 0 && strings.HasPrefix(patterns[0], "!") {
		first := strings.TrimLeft(patterns[0], "!")
		negated := (len(patterns[0])-len(first))%2 == 1
		return glob(append([]string{first}, patterns[1:]...), name) != negated
	}
	return slices.ContainsFunc(patterns, func(p string) bool {
		ok, err := path.Match(p, name)
		return ok && err == nil
	})
}

var macAddress = regexp.MustCompile(`^(?:[0-9a-f]{2}:){5}[0-9a-f]{2}$`)

// address brings a MAC address into the form that Linux shows, or returns an empty text.
func address(text string) string {
	text = strings.ReplaceAll(strings.ToLower(strings.Trim(strings.TrimSpace(text), `"'`)), "-", ":")
	if !macAddress.MatchString(text) {
		return ""
	}
	return text
}

// udevPair is a condition or an action of a rule.
var udevPair = regexp.MustCompile(`([A-Z_]+(?:\{[^}]*\})?)\s*([=!:+-]?=)\s*"([^"]*)"`)

// udevRules reads rules that name network cards, as udev(7) has them. Before systemd, udev wrote one for each card that it met into
// 70-persistent-net.rules, and people still do.
func udevRules(text string) []rename {
	var all []rename
	for _, line := range lines(strings.ReplaceAll(text, "\\\n", " ")) {
		to, mac, fits := "", "", true
		for _, p := range udevPair.FindAllStringSubmatch(line, 256) {
			key, op, value := p[1], p[2], p[3]
			if key == "NAME" && (op == "=" || op == ":=") {
				to = value
			}
			if op != "==" {
				continue
			}
			switch key {
			case "SUBSYSTEM":
				fits = fits && value == "net"
			case "ATTR{address}", "ATTRS{address}", "SYSFS{address}":
				mac = value
			case "KERNELS", "ID":
				fits = fits && glob(strings.Split(value, "|"), cardBus)
			case "DRIVERS", "ENV{ID_NET_DRIVER}":
				fits = fits && (glob(strings.Split(value, "|"), cardDriver) || glob(strings.Split(value, "|"), "virtio-pci"))
			case "KERNEL":
				fits = fits && glob(strings.Split(value, "|"), cardKernel)
			}
		}
		if to == "" || strings.ContainsAny(to, "$%") || !fits {
			continue
		}
		r := rename{fits: func(string) bool { return true }, to: to}
		if mac != "" {
			r.fits = func(m string) bool { return glob(strings.Split(strings.ToLower(mac), "|"), m) }
			r.mac = address(mac)
		}
		all = append(all, r)
	}
	return all
}
