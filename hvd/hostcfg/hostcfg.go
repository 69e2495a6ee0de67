// Package hostcfg reads host.json, the file in which its user tells a host who it is: its name, its peer, the shared volume
// and its network interfaces. It also keeps pair.json, what the host learned by being paired (see Pairing).
//
// Used by hvd (name, peer, volume, token) and by appliance/netcfg (interfaces, static addresses). Imports hvd/settings, which
// reads the file, and hvd/durable.
//
// The file is a single JSON object, at most [MaxSize] bytes, and every field is optional, so that a host without
// one still boots, gets its address by DHCP and shows its page:
//
//	{
//	  "name": "a",
//	  "peer": {"name": "b", "key": "<Ed25519 public key, 64 hex digits>"},
//	  "volume": {"portal": "192.0.2.1:3260", "target": "iqn.2026-01.example:duet", "lun": 0,
//	             "user": "duet", "secret": "...",
//	             "portal2": "192.0.2.129:3260", "target_user": "box", "target_secret": "...", "digests": true},
//	  "management": "eth0",
//	  "direct": "eth1",
//	  "token": "...",
//	  "static": {"address": "192.0.2.10/24", "gateway": "192.0.2.1",
//	             "address6": "2001:db8::10/64", "gateway6": "fe80::1", "dns": ["192.0.2.1"]},
//	  "vlan": 42,
//	  "mtu": 9000,
//	  "bond": {"nics": ["52:54:00:d1:e7:0b"], "lacp": true},
//	  "storage": [{"nic": "eth3", "address": "198.51.100.10/24", "mtu": 9000}, {"nic": "eth4"}],
//	  "ntp": ["192.0.2.1", "time.example.org"],
//	  "syslog": {"server": "192.0.2.9:6514", "fingerprint": "<SHA-256 of its certificate, 64 hex digits>"}
//	}
//
// A field that is not known is refused: a mistyped name must not become a silent default.
//
// Hosts take each file that an earlier release took, so that they come up after an update. What people should change
// in them is in Config.Warnings, which duet host check shows; [ParseNew] refuses it.
package hostcfg

import (
	"crypto/ed25519"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"strings"

	"github.com/duet-ft/duet/ftlink/wire"
)

const (
	// DefaultPath is where a host keeps its file: on the partition that updates never touch.
	DefaultPath = "/perm/duet/host.json"
	// MaxSize is the largest file that is read, in bytes.
	MaxSize = 64 << 10
	// DefaultPort is the TCP port of an iSCSI portal that names none (RFC 7143, section 4.2.7.2: 3260).
	DefaultPort = 3260
	// maxLUN is the largest logical unit number of the flat addressing that targets use in practice (SAM-5, 4.7.7.3).
	maxLUN = 16383
	// maxText bounds the strings that have no format of their own (user, secret, token, target).
	maxText = 255
)

// Config is the content of host.json. The zero value is a host with defaults: DHCP on the first interface, no peer,
// no volume.
type Config struct {
	// Name is the host's name within its pair, one DNS label; empty means the image's own host name.
	Name string `json:"name,omitempty" example:"\"a\""`
	// Peer is the other host of the pair; nil for a host that is alone.
	Peer *Peer `json:"peer,omitempty"`
	// Volume is the shared iSCSI logical unit; nil for a host that has none yet.
	Volume *Volume `json:"volume,omitempty"`
	// Mirror has the hosts mirror a disk each; nil means none. A Volume with the portal "mirror" uses it.
	Mirror *Mirror `json:"mirror,omitempty"`
	// Offered says that only a DHCP server has named the volume (see StoreOffer).
	Offered bool `json:"-"`
	// Management is the interface that carries the management network and the VMs' traffic, by its name or its hardware
	// address; empty means the first that is left.
	Management string `json:"management,omitempty" example:"\"eth0\""`
	// Direct is the interface that is cabled to the peer; empty means the second, if there is one.
	Direct string `json:"direct,omitempty" example:"\"eth1\""`
	// Bond joins further interfaces to the management one; nil means none.
	Bond *Bond `json:"bond,omitempty"`
	// VLAN is the management network's and the VMs' on that interface (IEEE 802.1Q); 0 means untagged.
	VLAN int `json:"vlan,omitempty" example:"42"`
	// MTU is the size of packets on the management network in bytes, and the most that VMs can have; 0 leaves the NICs their own.
	MTU int `json:"mtu,omitempty" example:"9000"`
	// Token authorizes clients of the host's API; empty means that the API is reachable locally only.
	Token string `json:"token,omitempty" settings:"secret"`
	// PlainHTTP has port 80 serve gokrazy's page without TLS; otherwise that port only leads to port 443.
	PlainHTTP bool `json:"plain_http,omitempty"`
	// Static replaces DHCP on the management network; nil means DHCP.
	Static *Static `json:"static,omitempty"`
	// Storage are NICs on the iSCSI target's own networks; none: the target is reached by the management network.
	Storage []Storage `json:"storage,omitempty" example:"[{\"nic\": \"eth2\"}]"`
	// NTP are the time servers, names or addresses; empty means those that the network names, or public ones.
	NTP []string `json:"ntp,omitempty" example:"[\"192.0.2.1\"]"`
	// Syslog is where copies of the host's logs go; nil means nowhere.
	Syslog *Syslog `json:"syslog,omitempty"`
	// UPS is the NUT server that watches the host's power; nil means none.
	UPS *UPS `json:"ups,omitempty"`
	// StallLimitMS is how long the partner may stand still before it is taken for dead; 0 means 400.
	StallLimitMS int `json:"stall_limit_ms,omitempty" example:"400"`

	// Warnings are what people should change in the file, which an earlier release took, one line each.
	Warnings []string `json:"-"`
}

// Peer names the other host of a pair.
type Peer struct {
	// Name is the peer's own name; it must differ from the host's.
	Name string `json:"name" example:"\"b\""`
	// Key is the peer's Ed25519 public key in hexadecimal, 64 digits.
	Key string `json:"key" example:"\"d75a...\""`
}

// PublicKey decodes Key. [Parse] has checked it, so it fails only for a Peer that was made otherwise.
func (p *Peer) PublicKey() (ed25519.PublicKey, error) {
	b, err := hex.DecodeString(p.Key)
	if err != nil || len(b) != ed25519.PublicKeySize {
		return nil, fmt.Errorf("peer.key must be %d hex digits: the key that duet host shows of the other host", 2*ed25519.PublicKeySize)
	}
	return ed25519.PublicKey(b), nil
}

// Volume tells how to reach the shared logical unit.
type Volume struct {
	// Portal is the target's "address:port"; port 3260 is added when it is missing.
	// "mirror" means the hosts' own disks.
	Portal string `json:"portal" example:"\"192.0.2.1:3260\""`
	// Target is the iSCSI name of the target (RFC 7143, section 4.2.7: iqn., eui. or naa.).
	Target string `json:"target" example:"\"iqn.2026-01.example:duet\""`
	// LUN is the logical unit number.
	LUN int `json:"lun" example:"0"`
	// User and Secret are the CHAP name and secret (RFC 7143, section 12.1.3); both empty means no authentication.
	User   string `json:"user,omitempty" example:"\"duet\""`
	Secret string `json:"secret,omitempty" settings:"secret"`
	// Portal2 is another portal of the same target, written as Portal is: the way to the volume when the first one is cut.
	// Empty: there is one way.
	Portal2 string `json:"portal2,omitempty" example:"\"192.0.2.129:3260\""`
	// TargetUser and TargetSecret are what the target must prove itself with (mutual CHAP); both empty: it needn't.
	// They need User and Secret, and another secret than that.
	TargetUser   string `json:"target_user,omitempty" example:"\"box\""`
	TargetSecret string `json:"target_secret,omitempty" settings:"secret"`
	// Digests insists on CRC32C digests of headers and data on every session. Without it the daemon asks for them and
	// does without them where the target has none, and VMs' data go without.
	Digests bool `json:"digests,omitempty"`
}

// Load reads and checks the file at path, and adds what the host learned by being paired (see Pairing). A file that does
// not exist is no error: it gives the zero Config. Every error is one line that names the file and the field.
func Load(path string) (*Config, error) {
	c, err := load(path)
	if err != nil {
		return nil, err
	}
	nics, _ := net.Interfaces() // if they can't be listed, names are all there is
	c.resolved(nics)
	c.warnStorage(nics)
	return c.paired(PairingPath(path), nics).offered(offerPath(path)), nil
}

func load(path string) (*Config, error) {
	c, err := loadFile(path, Parse)
	if c == nil && err == nil {
		c = &Config{}
	}
	return c, err
}

// loadFile reads and parses the file at path; nil if there is none.
func loadFile[T any](path string, parse func([]byte) (*T, error)) (*T, error) {
	f, err := os.Open(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	defer f.Close()
	b, err := io.ReadAll(io.LimitReader(f, MaxSize+1))
	if err != nil {
		return nil, err
	}
	v, err := parse(b)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	return v, nil
}

func (c *Config) check() error {
	if c.Name != "" && !wire.IsHostName(c.Name) {
		return notLabel("name", c.Name)
	}
	if err := c.checkNetwork(); err != nil {
		return err
	}
	if err := checkText("token", c.Token); err != nil {
		return err
	}
	if err := c.checkStall(); err != nil {
		return err
	}
	if err := c.checkPeer(); err != nil {
		return err
	}
	if err := c.checkVolume(); err != nil {
		return err
	}
	if err := c.UPS.check(); err != nil {
		return err
	}
	return c.checkServices()
}

func (c *Config) checkPeer() error {
	if c.Peer == nil {
		return nil
	}
	if !wire.IsHostName(c.Peer.Name) {
		return notLabel("peer.name", c.Peer.Name)
	}
	if c.Peer.Name == c.Name {
		return fmt.Errorf("name and peer.name are both %q: a host cannot be its own peer", c.Name)
	}
	_, err := c.Peer.PublicKey()
	return err
}

func (v *Volume) check() error {
	var err error
	if v.Portal, err = withPort("portal", v.Portal); err != nil {
		return err
	}
	if v.Portal2 != "" {
		if v.Portal2, err = withPort("portal2", v.Portal2); err != nil {
			return err
		}
	}
	if v.Portal == v.Portal2 {
		return fmt.Errorf("volume.portal and volume.portal2 are both %s: they must be two ways to the target", v.Portal)
	}
	if !strings.HasPrefix(v.Target, "iqn.") && !strings.HasPrefix(v.Target, "eui.") && !strings.HasPrefix(v.Target, "naa.") {
		return fmt.Errorf("volume.target %q is not an iSCSI name (iqn., eui. or naa.), such as iqn.2026-01.example:duet", v.Target)
	}
	if v.LUN < 0 || v.LUN > maxLUN {
		return fmt.Errorf("volume.lun %d is not between 0 and %d", v.LUN, maxLUN)
	}
	if (v.User == "") != (v.Secret == "") {
		return errors.New("volume.user and volume.secret belong together: give both or none")
	}
	switch {
	case (v.TargetUser == "") != (v.TargetSecret == ""):
		return errors.New("volume.target_user and volume.target_secret belong together: give both or none")
	case v.TargetSecret != "" && v.Secret == "":
		return errors.New("volume.target_secret (mutual CHAP) needs volume.user and volume.secret, too")
	case v.TargetSecret != "" && v.TargetSecret == v.Secret:
		return errors.New("volume.target_secret must differ from volume.secret, or anybody could answer with it")
	}
	for _, t := range []struct{ field, text string }{
		{"volume.target", v.Target},
		{"volume.user", v.User},
		{"volume.secret", v.Secret},
		{"volume.target_user", v.TargetUser},
		{"volume.target_secret", v.TargetSecret},
	} {
		if err := checkText(t.field, t.text); err != nil {
			return err
		}
	}
	return nil
}

// withPort checks that s is an IP address, with or without a port, and returns it with one. Names are not accepted:
// a host must reach its volume while the network's name server is down.
func withPort(field, s string) (string, error) {
	if ap, err := netip.ParseAddrPort(s); err == nil && ap.Port() != 0 {
		return ap.String(), nil
	}
	if a, err := netip.ParseAddr(strings.Trim(s, "[]")); err == nil {
		return netip.AddrPortFrom(a, DefaultPort).String(), nil
	}
	return "", fmt.Errorf("volume.%s %q is not an IP address with an optional port, such as 192.0.2.1:3260; a name isn't taken, since the host must reach its volume without a name server", field, s)
}

// DrainedPath is the file that says, by being there, that the host of a host.json is drained: no VM is to be on it.
func DrainedPath(config string) string { return filepath.Join(filepath.Dir(config), "drained") }

// UpdateKeyPath is the file beside a host.json that has the root key for updates, as 64 hex digits.
func UpdateKeyPath(config string) string { return filepath.Join(filepath.Dir(config), "root.pub") }
