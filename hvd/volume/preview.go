package volume

import (
	"encoding/json"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
)

// Preview is what a Copy would lose or duplicate.
type Preview struct {
	// Original is the VM that the source was made of, if that goes on beside the copy.
	Original string
	// Lines name each loss and duplicate, in sentences for people.
	Lines []string
}

// Preview returns what the copy would do on a volume with those VMs, or why it can't be stored.
// source is the VM's name in the snapshot or backup. It is pure, and decides as Commit does.
func (c Copy) Preview(vms []Definition, source string) (p Preview, err error) {
	c.From = ""
	for n := 0; c.Definition.Name == ""; n++ { // A dialog asks before its user has chosen a name.
		if name := fmt.Sprint("copy", n); !slices.ContainsFunc(vms, func(o Definition) bool { return o.Name == name }) {
			c.Definition.Name = name
		}
	}
	u := new(update)
	u.vms = vms
	d, err := c.settle(u)
	if err != nil {
		return p, err
	}
	for _, o := range vms {
		switch same := strings.EqualFold(o.UUID, c.Definition.UUID); {
		case c.Replaces != "" && strings.EqualFold(o.UUID, c.Replaces):
			p.Lines = slices.Concat(c.diskLines(o, d), settingLines(o, d))
			if o.Pending != nil {
				p.Lines = append(p.Lines, "Its pending changes are dropped.")
			}
		case same, p.Original == "" && o.Name == source && !strings.EqualFold(c.Replaces, c.Definition.UUID):
			p.Original = o.Name // One with only the name was probably rebuilt, with the same addresses.
		}
	}
	if p.Original == "" {
		return p, nil
	}
	if list := d.identity(); len(list) > 0 {
		p.Lines = append(p.Lines, fmt.Sprintf("The copy gets these from %s: %s.", p.Original, strings.Join(list, "; ")))
	}
	p.Lines = append(p.Lines, fmt.Sprintf("A static IP address or host name that is set inside the guest is the same as in %s.", p.Original))
	return p, nil
}

// diskLines name what becomes of each disk of old, which d replaces.
func (c Copy) diskLines(old, d Definition) (lines []string) {
	for _, k := range old.Disks {
		fate := "is overwritten"
		switch then := d.Disks[d.find(k.Name)]; {
		case slices.Contains(c.Added, k.Name) && k.Name == old.CD && k.Name != d.CD:
			fate = "isn't in the saved state, and is kept, but no longer as the CD"
		case slices.Contains(c.Added, k.Name):
			fate = "isn't in the saved state, and is kept as it is"
		case slices.Contains(c.Kept, k.Name):
			fate = "was left out of the backup, and is kept as it is"
		case then.SizeBytes != k.SizeBytes:
			fate += ", and has " + roundSize(then.SizeBytes) + " then"
		}
		lines = append(lines, fmt.Sprintf("Disk %s (%s) %s.", k.Name, roundSize(k.SizeBytes), fate))
	}
	for _, k := range d.Disks {
		if old.find(k.Name) < 0 {
			lines = append(lines, fmt.Sprintf("Disk %s (%s) is added.", k.Name, roundSize(k.SizeBytes)))
		}
	}
	return lines
}

// roundSize is a disk's size in the largest unit that loses nothing.
func roundSize(bytes uint64) string {
	switch {
	case bytes%(1<<30) == 0:
		return fmt.Sprint(bytes>>30, " GiB")
	case bytes%(1<<20) == 0:
		return fmt.Sprint(bytes>>20, " MiB")
	}
	return size(bytes)
}

// maxShown is the length of the longest value of a setting that a preview shows.
const maxShown = 100

// settingLines name the settings of old that differ in d.
func settingLines(old, d Definition) (lines []string) {
	now, then := old.settings(), d.settings()
	all := maps.Clone(now)
	maps.Copy(all, then)
	for _, name := range slices.Sorted(maps.Keys(all)) {
		switch a, b := now[name], then[name]; {
		case a == b:
		case name == "cloud_init" || len(a) > maxShown || len(b) > maxShown: // cloud-init may have passwords.
			lines = append(lines, fmt.Sprintf("Setting %s changes.", name))
		case b == "":
			lines = append(lines, fmt.Sprintf("Setting %s is removed; it is %s now.", name, a))
		case a == "":
			lines = append(lines, fmt.Sprintf("Setting %s becomes %s.", name, b))
		default:
			lines = append(lines, fmt.Sprintf("Setting %s changes from %s to %s.", name, a, b))
		}
	}
	return lines
}

// settings returns the fields as JSON by their names, with the buses in place of the disks.
func (d Definition) settings() map[string]string {
	var fields map[string]json.RawMessage
	text, _ := json.Marshal(d) // It has only plain types.
	_ = json.Unmarshal(text, &fields)
	delete(fields, "disks")
	values := map[string]string{}
	for name, value := range fields {
		values[name] = string(value)
	}
	for _, k := range d.Disks {
		if k.Bus != "" {
			values[k.Name+".bus"] = k.Bus
		}
	}
	return values
}

// identity lists what the definition gives its guest that no two machines on a network may share.
func (d Definition) identity() (list []string) {
	add := func(what string, values ...string) {
		if text := strings.TrimSpace(strings.Join(values, ", ")); text != "" {
			list = append(list, what+" "+text)
		}
	}
	if c := d.CloudInit; c != nil {
		add("cloud-init's static IP address", append(strings.Fields(c.Address), staticAddresses(c.Network)...)...)
		add("cloud-init's host name", c.Hostname)
	}
	add("addresses", d.Addresses...)
	add("up_address", d.UpAddress)
	return list
}

var (
	yamlComment = regexp.MustCompile(`(?m)(^|\s)#.*`)
	// ownAddress matches an address with the length of its prefix, or behind the key "address".
	ownAddress = regexp.MustCompile(`([0-9A-Fa-f]*[.:][0-9A-Fa-f.:]+/[0-9]+)|\baddress["']?\s*:\s*["']?([0-9A-Fa-f.:]+(?:/[0-9]+)?)`)
)

// staticAddresses finds the machine's own addresses in a network-config of version 1 or 2. Routes
// lead to whole networks, and version 2 writes gateways and name servers without a prefix.
func staticAddresses(config string) (list []string) {
	for _, m := range ownAddress.FindAllStringSubmatch(yamlComment.ReplaceAllString(config, ""), -1) {
		text := m[1] + m[2]
		p, ok := network(text)
		if ok && (p != p.Masked() || p.IsSingleIP()) && !slices.Contains(list, text) && len(list) < maxAddresses {
			list = append(list, text)
		}
	}
	return list
}
