// Package nicname keeps the names of a host's network interfaces the same from boot to boot. The kernel counts them in the
// order in which it finds them, so a card more or less would make another NIC eth1, and exchange the management network
// and the direct link.
//
// # Place
//
// appliance/init calls Keep before it starts any program, so nobody ever sees another name. Table and Rename are pure. It
// imports nothing of ours.
//
// # The names
//
// A name belongs to a hardware address. A NIC that is new takes over the name of one that is gone if it sits in its place:
// a card was replaced, or the disk was put into another server of the same model. Else it gets the least number that nobody
// has or had. At the first boot numbers follow the places on the bus. USB adapters come last, which is
// also where they end up if the kernel finds them only after Keep.
//
// # The file
//
// /perm/duet/nics.json: a list, by name, of
//
//	{"name": "eth0", "mac": "52:54:00:d1:e7:0a", "bus": "pci0000:00/0000:00:03.0"}
//
// A file that is missing or damaged is made anew, as at the first boot.
package nicname

import (
	"cmp"
	"encoding/json"
	"fmt"
	"slices"
	"strconv"
	"strings"
)

const (
	// maxEntries bounds the file: NICs that are gone are forgotten above it, those with the highest numbers first.
	maxEntries = 64
	prefix     = "eth"
)

// NIC is a physical network interface.
type NIC struct {
	Name string `json:"name"`
	MAC  string `json:"mac"` // the permanent one, six hex bytes with colons
	Bus  string `json:"bus"` // the device's place, below /sys/devices
}

// Table gives each of the NICs that are there its name, by what was known so far. It returns them with that name, and what
// is to be known from now on.
func Table(known, there []NIC) (named, table []NIC) {
	gone := slices.Clone(known)
	// take gives NICs the names of known ones that are the same in a way, and returns those that are left.
	take := func(list []NIC, same func(a, b NIC) bool) (left []NIC) {
		for _, n := range list {
			i := slices.IndexFunc(gone, func(o NIC) bool { return same(o, n) })
			if i < 0 {
				left = append(left, n)
				continue
			}
			n.Name = gone[i].Name
			gone = slices.Delete(gone, i, i+1)
			named = append(named, n)
		}
		return left
	}
	strangers := take(there, func(a, b NIC) bool { return a.MAC == b.MAC })
	slices.SortFunc(strangers, byPlace)
	for _, n := range take(strangers, func(a, b NIC) bool { return a.Bus == b.Bus }) {
		for i := 0; ; i++ {
			n.Name = prefix + strconv.Itoa(i)
			same := func(o NIC) bool { return o.Name == n.Name }
			if !slices.ContainsFunc(named, same) && !slices.ContainsFunc(gone, same) {
				break
			}
		}
		named = append(named, n)
	}
	slices.SortFunc(named, byName)
	slices.SortFunc(gone, byName)
	table = slices.Concat(named, gone[:min(len(gone), max(0, maxEntries-len(named)))])
	slices.SortFunc(table, byName)
	return named, table
}

// byPlace puts cards before USB adapters.
func byPlace(a, b NIC) int {
	usb := func(n NIC) int { return strings.Count(n.Bus, "/usb") }
	return cmp.Or(cmp.Compare(usb(a), usb(b)), cmp.Compare(a.Bus, b.Bus), cmp.Compare(a.MAC, b.MAC))
}

// byName puts eth2 before eth10.
func byName(a, b NIC) int {
	return cmp.Or(cmp.Compare(len(a.Name), len(b.Name)), cmp.Compare(a.Name, b.Name))
}

// Step is one change of a name.
type Step struct{ From, To string }

// Rename is how to give NICs their names, one after the other. now has the names by hardware address. No step takes a name
// that another NIC has at that moment.
func Rename(now map[string]string, named []NIC) []Step {
	var away, home []Step
	for _, n := range named {
		if from := now[n.MAC]; from != n.Name {
			between := "was-" + from
			away = append(away, Step{from, between})
			home = append(home, Step{between, n.Name})
		}
	}
	return append(away, home...)
}

// parse reads the file's content. What can't be meant is an error, and then nothing is known.
func parse(b []byte) ([]NIC, error) {
	var list []NIC
	if err := json.Unmarshal(b, &list); err != nil {
		return nil, err
	}
	if len(list) > maxEntries {
		return nil, fmt.Errorf("%d interfaces", len(list))
	}
	seen := map[string]bool{}
	for _, n := range list {
		digits, ok := strings.CutPrefix(n.Name, prefix)
		if i, err := strconv.Atoi(digits); !ok || err != nil || i < 0 || strconv.Itoa(i) != digits || i > 999 {
			return nil, fmt.Errorf("%q is no name that a NIC gets here", n.Name)
		}
		if seen[n.Name] || seen[n.MAC] {
			return nil, fmt.Errorf("%s, %s is there twice", n.Name, n.MAC)
		}
		seen[n.Name], seen[n.MAC] = true, true
	}
	return list, nil
}
