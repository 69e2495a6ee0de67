package hostset

import (
	"cmp"
	"crypto/ed25519"
	"crypto/tls"
	"encoding/binary"
	"encoding/hex"
	"encoding/pem"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/hostcfg"
	"github.com/duet-ft/duet/hvd/hostkey"
)

const (
	minPassword = 8   // characters
	maxPassword = 255 // bytes
	// maxCertificate bounds a chain with its key, in bytes, so that a call can carry it.
	maxCertificate = 24 << 10
)

// Facts are what a change is checked against.
type Facts struct {
	Now time.Time
	// DefaultName is the host's name where none is set.
	DefaultName string
	Ports       []api.NetworkPort
	// Taken are the partner's addresses.
	Taken []string
}

// Check validates a change from old to next, and returns next in canonical form. Problems that old
// already has don't prevent changes to other fields.
func Check(old, next Values, f Facts) (Values, error) {
	next = next.with(nil)
	next.setText("name", cmp.Or(strings.TrimSpace(next.Text("name")), f.DefaultName))
	cfg, err := next.Config()
	if err != nil {
		return nil, err
	}
	before, _ := old.Config()
	for _, w := range cfg.Warnings {
		if before == nil || !slices.Contains(before.Warnings, w) {
			return nil, errors.New(w)
		}
	}
	apart, err := next.checkedSections()
	if err != nil {
		return nil, err
	}
	checked := valuesOf(cfg).with(apart)
	for name, check := range map[string]func(string) (string, error){
		Password:    checkPassword,
		Certificate: func(s string) (string, error) { return checkCertificate(s, f.Now) },
		UpdateKey:   func(s string) (string, error) { return checkUpdateKey(old.Text(UpdateKey), s) },
	} {
		text := next.Text(name)
		if text != old.Text(name) {
			if text, err = check(text); err != nil {
				return nil, err
			}
		}
		checked.setText(name, text)
	}
	return checked, checkNetwork(cfg, old.to(checked), f)
}

func checkPassword(s string) (string, error) {
	switch s = strings.TrimSpace(s); { // reading its file trims it, too
	case utf8.RuneCountInString(s) < minPassword:
		return "", fmt.Errorf("password must have %d characters or more", minPassword)
	case len(s) > maxPassword:
		return "", fmt.Errorf("password is longer than %d bytes", maxPassword)
	case strings.ContainsFunc(s, unicode.IsControl):
		return "", errors.New("password holds a control character")
	}
	return s, nil
}

// checkUpdateKey accepts a key only once, since replacing it would let any program be installed.
func checkUpdateKey(old, s string) (string, error) {
	s = strings.ToLower(strings.TrimSpace(strings.TrimPrefix(s, "\ufeff")))
	if old != "" && s != old {
		return "", errors.New("update_key is set already, and only flashing the host anew changes it")
	}
	if key, err := hex.DecodeString(s); err != nil || len(key) != ed25519.PublicKeySize {
		return "", fmt.Errorf("update_key must be the %d hex digits of the file root.pub", 2*ed25519.PublicKeySize)
	}
	return s, nil
}

func checkCertificate(s string, now time.Time) (string, error) {
	if strings.TrimSpace(s) == "" {
		return "", nil // back to the host's own
	}
	if len(s) > maxCertificate {
		return "", fmt.Errorf("certificate has %d bytes, and may have %d", len(s), maxCertificate)
	}
	chain, key := splitPEM(s)
	switch {
	case chain == "":
		return "", errors.New("certificate must be PEM text that begins with -----BEGIN CERTIFICATE-----")
	case key == "":
		return "", errors.New("certificate lacks its private key: append the key's PEM text, or give its file, too")
	case strings.Contains(key, "ENCRYPTED"):
		return "", errors.New("the certificate's key has a passphrase: remove it with openssl pkey")
	}
	pair, err := tls.X509KeyPair([]byte(chain), []byte(key))
	if err != nil {
		return "", fmt.Errorf("certificate: %s; the first certificate must be the host's, and the key must be its own",
			strings.TrimPrefix(err.Error(), "tls: "))
	}
	if now.After(pair.Leaf.NotAfter) {
		return "", fmt.Errorf("certificate expired on %s", pair.Leaf.NotAfter.Format(time.DateOnly))
	}
	return chain + key, hostkey.CheckForBrowsers(pair)
}

// splitPEM separates certificates from keys, and drops the text around them.
func splitPEM(s string) (chain, key string) {
	// Files that were joined may have byte-order marks, and no line end between them.
	s = strings.ReplaceAll(strings.ReplaceAll(s, "\ufeff", ""), "-----BEGIN", "\n-----BEGIN")
	for block, rest := pem.Decode([]byte(s)); block != nil; block, rest = pem.Decode(rest) {
		switch text := string(pem.EncodeToMemory(block)); {
		case block.Type == "CERTIFICATE":
			chain += text
		case strings.HasSuffix(block.Type, "PRIVATE KEY"):
			key += text
		}
	}
	return chain, key
}

// checkNetwork refuses changed ports that the host lacks, and changed addresses that it can't have.
func checkNetwork(cfg *hostcfg.Config, changed Values, f Facts) error {
	ports := map[string][]string{"management": {cfg.Management}, "direct": {cfg.Direct}}
	addresses := map[string][]netip.Prefix{}
	if cfg.Bond != nil {
		ports["bond"] = cfg.Bond.NICs
	}
	if s := cfg.Static; s != nil {
		addresses["static"] = []netip.Prefix{s.Address, s.Address6}
	}
	for _, s := range cfg.Storage {
		ports["storage"], addresses["storage"] = append(ports["storage"], s.NIC), append(addresses["storage"], s.Address)
	}
	var names []string
	for _, p := range f.Ports {
		names = append(names, p.Name)
	}
	for _, name := range network {
		if !changed.Has(name) {
			continue
		}
		for _, port := range ports[name] {
			i := slices.IndexFunc(f.Ports, func(p api.NetworkPort) bool { return p.Name == port || p.MAC == port })
			switch {
			case port == "":
			case i < 0:
				return fmt.Errorf("%s: the host has no port %s; it has %s", name, port, strings.Join(names, ", "))
			case f.Ports[i].Use == "management" && cfg.Management == "" && !changed.Has("management", "bond"):
				return fmt.Errorf("%s: %s is the port to your network: to move that, set management, too", name, port)
			}
		}
		for _, a := range addresses[name] {
			if why := unusable(a, cfg, f.Taken); why != "" {
				return fmt.Errorf("%s: %s is %s", name, a, why)
			}
		}
	}
	return nil
}

// unusable returns why a host can't have an address, or "".
func unusable(p netip.Prefix, cfg *hostcfg.Config, taken []string) string {
	a := p.Addr()
	switch s, v := cfg.Static, cfg.Volume; {
	case !p.IsValid():
		return ""
	case a.IsLoopback() || a.IsMulticast() || a.IsUnspecified():
		return "no address for a host"
	case slices.Contains(taken, a.String()):
		return "the other host's address"
	case v != nil && slices.ContainsFunc([]string{v.Portal, v.Portal2}, func(portal string) bool {
		at, _ := netip.ParseAddrPort(portal) // there may be no second one
		return at.Addr() == a
	}):
		return "the target's address"
	case s != nil && (a == s.Gateway || a == s.Gateway6):
		return "the gateway's address"
	case !a.Is4() || p.Bits() >= 31: // RFC 3021
		return ""
	}
	hostBits := ^uint32(0) >> p.Bits()
	if n := binary.BigEndian.Uint32(a.AsSlice()) & hostBits; n == 0 || n == hostBits {
		return "the address of the network or of its broadcasts"
	}
	return ""
}
