package moving

import (
	"regexp"
	"strings"
)

// lvmFilter is a setting of lvm.conf(5) that says which disks LVM looks at: a list of expressions in quotes, each with "a" (accept) or "r" (reject)
// before it, and any sign around it. The first one that fits decides, and disks that none fits are accepted.
var (
	lvmFilter = regexp.MustCompile(`(?m)^\s*(?:global_)?filter\s*=\s*(\[(?:[^\]"]|"[^"]*")*\])`)
	lvmRule   = regexp.MustCompile(`"([ar])([^"]{2,200})"`)
)

// volumeManager finds out whether LVM in the guest will look at the VM's disks.
//
// RHEL 9 and Fedora have a list of disks. lvmdevices(8): LVM uses the disks in it alone, knows them by their hardware's serial numbers where they
// have one, and uses all disks if there is no list.
func (s *system) volumeManager(disks string) []Finding {
	const list, config = "/etc/lvm/devices/system.devices", "/etc/lvm/lvm.conf"
	f := Finding{Reason: LVMDevices, Effect: Hint}
	const again = "If the guest doesn't find its volumes, type in the old system, as root, and copy its disk again: "
	if text := s.text(list) + "\n" + s.ramdisk.devices; strings.Contains(text, "IDTYPE=sys_wwid") || strings.Contains(text, "IDTYPE=sys_serial") {
		f.Text = "LVM in the guest knows its disks by their old hardware (" + list + "), and may not find its volumes in the VM"
		f.Cure = again + "mv " + list + " /root/" + s.rebuild("", " && ")
		return []Finding{f}
	}
	for _, m := range lvmFilter.FindAllStringSubmatch(s.text(config), 8) {
		if !accepted(m[1], disks+"a") && !accepted(m[1], disks+"a2") {
			f.Text = "LVM in the guest looks at some disks only (filter in " + config + "), and " + disks + "a isn't among them: it may not find its volumes in the VM"
			f.Cure = again + `sed -i 's!^\([[:space:]]*\(global_\)\?filter[[:space:]]*=[[:space:]]*\[\)!\1 "a|^` + disks + `|",!' ` + config + s.rebuild("", " && ")
			return []Finding{f}
		}
	}
	return nil
}

// accepted tells whether a filter lets LVM look at a device.
func accepted(filter, device string) bool {
	for _, r := range lvmRule.FindAllStringSubmatch(filter, 64) {
		expression := strings.TrimSpace(r[2])
		end := expression[:1]
		switch end { // brackets have a partner
		case "(":
			end = ")"
		case "[":
			end = "]"
		case "{":
			end = "}"
		}
		re, err := regexp.Compile(strings.TrimSuffix(expression[1:], end))
		if err != nil {
			return true // nobody knows
		}
		if re.MatchString(device) {
			return r[1] == "a"
		}
	}
	return true
}
