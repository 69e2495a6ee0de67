package hostset

import (
	"cmp"
	"crypto/sha256"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"

	"github.com/duet-ft/duet/hvd/hostcfg"
)

// inherited are the fields that a new host takes from its first partner if it lacks them. Networks
// are excluded, as they depend on the host's cables and could cut it off. So are the password and
// the token, which somebody is using to set the host up.
var inherited = []string{Alerts, Backup, "ntp", "plain_http", Proxy, "stall_limit_ms", "syslog", "ups"}

// Profile is a summary of a host's settings, which its partner compares with its own.
type Profile struct {
	// Traits describe per-host fields that should match on both hosts. Digests are hashes of the
	// pair's fields. Both omit fields that differ on purpose.
	Traits  map[string]string `json:"traits"`
	Digests map[string]string `json:"digests"`
	Chosen  bool              `json:"password_chosen,omitempty"`
	New     bool              `json:"new,omitempty"`
	// UPS is kept by the partner, for a host that replaces this one.
	UPS Values `json:"ups,omitempty"`
	// Offer has the inherited fields, if the partner is new.
	Offer Values `json:"offer,omitempty"`
}

// MarkNew notes that the host is getting its first partner.
func (s *Store) MarkNew() error {
	next := s.state
	next.New = true
	return s.save(next)
}

// Profile describes the settings as they will be once the staged ones apply.
func (s *Store) Profile(offer bool) Profile {
	v := s.Wanted()
	p := Profile{Traits: traits(v), Digests: map[string]string{}, Chosen: s.Chosen, New: s.New, UPS: v.only("ups")}
	for _, name := range Shared {
		if name != "volume" { // the hosts may reach it by different paths
			p.Digests[name] = fmt.Sprintf("%x", sha256.Sum256(v.only(name).object()))
		}
	}
	for _, name := range s.Deliberate {
		delete(p.Traits, name)
		delete(p.Digests, name)
	}
	if offer {
		p.Offer = v.only(inherited...).without(s.Deliberate...)
		if len(s.PartnerUPS) > 0 {
			p.Offer = p.Offer.without("ups").with(s.PartnerUPS)
		}
	}
	return p
}

func traits(v Values) map[string]string {
	cfg, err := v.Config()
	if err != nil {
		return nil
	}
	t := map[string]string{"vlan": cmp.Or(v["vlan"], "none"), "mtu": strconv.Itoa(cmp.Or(cfg.MTU, hostcfg.UsualMTU))}
	for _, name := range []string{"bond", Certificate, "storage", "ups"} {
		t[name] = "none"
		if v.Has(name) {
			t[name] = "set"
		}
	}
	var mtus []int
	for _, port := range cfg.Storage {
		mtus = append(mtus, cmp.Or(port.MTU, hostcfg.UsualMTU))
	}
	if len(mtus) > 0 {
		t["storage"] = fmt.Sprintf("%d with MTU %d", len(mtus), slices.Min(mtus))
	}
	return t
}

// Differences names the fields in which two hosts differ, in the same words on both.
func Differences(hostA string, a Profile, hostB string, b Profile) (list []string) {
	if hostA > hostB {
		return Differences(hostB, b, hostA, a)
	}
	for name, ours := range a.Traits {
		if theirs, ok := b.Traits[name]; ok && ours != theirs {
			list = append(list, fmt.Sprintf("%s (%s: %.40s, %s: %.40s)", name, hostA, ours, hostB, theirs))
		}
	}
	for name, ours := range a.Digests {
		generated := name == Password && !a.Chosen && !b.Chosen // each host makes its own
		if theirs, ok := b.Digests[name]; ok && ours != theirs && !generated {
			list = append(list, name)
		}
	}
	slices.Sort(list)
	return list
}

// RememberUPS stores the partner's UPS, unless the partner is new and has yet to inherit it.
func (s *Store) RememberUPS(theirs Profile) error {
	next := s.state
	next.PartnerUPS = theirs.UPS.only("ups")
	if theirs.New || maps.Equal(next.PartnerUPS, s.PartnerUPS) {
		return nil
	}
	return s.save(next)
}

// Inherit gives a new host the offered fields that nobody has set or removed on it, and returns the
// paths that changed. The host stays new until it has them all.
func (s *Store) Inherit(offer Values, f Facts) (changed Values, errs error) {
	if !s.New {
		return nil, nil
	}
	changed = Values{}
	offer = offer.without(s.Deliberate...)
	for path := range s.Versions {
		offer = offer.without(field(path))
	}
	for _, name := range inherited {
		if !offer.Has(name) || s.Wanted().Has(name) {
			continue
		}
		paths, err := s.adopt(offer.only(name), s.Versions, f)
		if err != nil {
			errs = errors.Join(errs, fmt.Errorf("%s: %w", name, err))
		}
		maps.Copy(changed, paths)
	}
	if errs != nil {
		return changed, errs
	}
	next := s.state
	next.New = false
	return changed, s.save(next)
}
