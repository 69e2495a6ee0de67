package hostcfg

import (
	"bytes"
	"encoding/json"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
)

const key = "d75a980182b10ab7d54bfed3c964073a0ee172f3daa62325af021a68f707511a"

func TestParseFull(t *testing.T) {
	got, err := Parse([]byte(`{"name": "a", "peer": {"name": "b", "key": "` + key + `"},
		"volume": {"portal": "192.0.2.1", "target": "iqn.2026-01.example:duet", "lun": 1, "user": "u", "secret": "s",
			"portal2": "[2001:db8::1]", "target_user": "v", "target_secret": "w", "digests": true},
		"management": "eth2", "direct": "eth3", "token": "0123456789abcdef",
		"static": {"address": "192.0.2.10/24", "gateway": "192.0.2.1", "dns": ["192.0.2.2"],
			"address6": "2001:db8::10/64", "gateway6": "fe80::1"},
		"vlan": 42, "bond": {"nics": ["52:54:00:d1:e7:0b", "eth4"], "lacp": true},
		"storage": [{"nic": " 52-54-00-D1-E7-0C", "address": "198.51.100.10/25", "mtu": 9000}, {"nic": "eth6", "address": "198.51.100.11/25"}, {"nic": "eth7"}],
		"ntp": ["192.0.2.3", "0.pool.ntp.org"], "syslog": {"server": "logs.example.org", "fingerprint": "` + strings.Repeat("AB:", 31) + `AB"}}`))
	if err != nil {
		t.Fatal(err)
	}
	want := &Config{
		Name: "a", Peer: &Peer{Name: "b", Key: key},
		Volume: &Volume{
			Portal: "192.0.2.1:3260", Target: "iqn.2026-01.example:duet", LUN: 1, User: "u", Secret: "s",
			Portal2: "[2001:db8::1]:3260", TargetUser: "v", TargetSecret: "w", Digests: true,
		},
		Management: "eth2", Direct: "eth3", Token: "0123456789abcdef",
		Static: &Static{
			Address: netip.MustParsePrefix("192.0.2.10/24"), Gateway: netip.MustParseAddr("192.0.2.1"),
			Address6: netip.MustParsePrefix("2001:db8::10/64"), Gateway6: netip.MustParseAddr("fe80::1"),
			DNS: []netip.Addr{netip.MustParseAddr("192.0.2.2")},
		},
		VLAN: 42, Bond: &Bond{NICs: []string{"52:54:00:d1:e7:0b", "eth4"}, LACP: true},
		Storage: []Storage{
			{NIC: "52:54:00:d1:e7:0c", Address: netip.MustParsePrefix("198.51.100.10/25"), MTU: 9000},
			{NIC: "eth6", Address: netip.MustParsePrefix("198.51.100.11/25")},
			{NIC: "eth7"},
		},
		NTP:    []string{"192.0.2.3", "0.pool.ntp.org"},
		Syslog: &Syslog{Server: "logs.example.org:6514", Fingerprint: strings.Repeat("ab", 32)},
	}
	if d := cmp.Diff(want, got, cmp.Comparer(func(a, b netip.Addr) bool { return a == b }),
		cmp.Comparer(func(a, b netip.Prefix) bool { return a == b })); d != "" {
		t.Error(d)
	}
	if pub, err := got.Peer.PublicKey(); err != nil || len(pub) != 32 || pub[0] != 0xd7 {
		t.Errorf("PublicKey: %x, %v", pub, err)
	}
}

func TestParseRefuses(t *testing.T) {
	for _, c := range []struct{ name, in, want string }{
		{"unknown field", `{"nmae": "a"}`, `line 1, column 2: nmae: there is no such field; did you mean name?`},
		{"unknown nested field", `{"volume": {"portal": "192.0.2.1", "size": 1}}`, `volume.size: there is no such field; there are `},
		{"wrong type", `{"volume": {"lun": "0"}}`, `volume.lun is "0", and must be a whole number, without quotes, for example 0`},
		{"syntax", "{\n\"name\": }", "line 2, column 9: something is missing in front of }"},
		{"empty", ``, "there is nothing in it"},
		{"trailing", `{} {}`, "after the closing bracket"},
		{"name", `{"name": "A b"}`, "not a host name"},
		{"own peer", `{"name": "a", "peer": {"name": "a", "key": "` + key + `"}}`, "its own peer"},
		{"short key", `{"peer": {"name": "b", "key": "d75a"}}`, "64 hex digits"},
		{"portal", `{"volume": {"portal": "storage", "target": "iqn.x", "lun": 0}}`, "not an IP address"},
		{"target", `{"volume": {"portal": "192.0.2.1", "target": "x", "lun": 0}}`, "not an iSCSI name"},
		{"lun", `{"volume": {"portal": "192.0.2.1", "target": "iqn.x", "lun": -1}}`, "volume.lun -1"},
		{"half CHAP", `{"volume": {"portal": "192.0.2.1", "target": "iqn.x", "user": "u"}}`, "belong together"},
		{"second portal", `{"volume": {"portal": "192.0.2.1", "portal2": "x", "target": "iqn.x"}}`, "volume.portal2 \"x\" is not an IP address"},
		{"portal with two ports", `{"volume": {"portal": "127.0.0.1:34209:55", "target": "iqn.x"}}`, "not an IP address"},
		{"same portal", `{"volume": {"portal": "192.0.2.1", "portal2": "192.0.2.1:3260", "target": "iqn.x"}}`, "two ways to the target"},
		{"half mutual CHAP", `{"volume": {"portal": "192.0.2.1", "target": "iqn.x", "user": "u", "secret": "s", "target_user": "v"}}`, "target_secret belong together"},
		{"mutual CHAP alone", `{"volume": {"portal": "192.0.2.1", "target": "iqn.x", "target_user": "v", "target_secret": "w"}}`, "needs volume.user"},
		{"one secret", `{"volume": {"portal": "192.0.2.1", "target": "iqn.x", "user": "u", "secret": "s", "target_user": "v", "target_secret": "s"}}`, "must differ"},
		{"interface", `{"management": "a/b"}`, "not the name of a network interface"},
		{"same interface", `{"management": "eth0", "direct": "eth0"}`, "two interfaces"},
		{"control character", `{"token": "a\u000ab"}`, "control character"},
		{"no object", `[]`, "must be an object in braces, {...}, and is a list"},
		{"static", `{"static": {"address": "192.0.2.10"}}`, `static.address is "192.0.2.10", and must look like "192.0.2.10/24"`},
		{"gateway's name", `{"static": {"address": "192.0.2.10/24", "gateway": "router"}}`, `static.gateway is "router", and must look like "192.0.2.1"`},
		{"static v6", `{"static": {"address": "2001:db8::1/64"}}`, "IPv4 address with its prefix length"},
		{"gateway", `{"static": {"address": "192.0.2.10/24", "gateway": "198.51.100.1"}}`, "not in the network"},
		{"static v4 as v6", `{"static": {"address6": "192.0.2.10/24"}}`, "static.address6 an IPv6 one"},
		{"gateway6", `{"static": {"address6": "2001:db8::1/64", "gateway6": "2001:db9::1"}}`, "static.gateway6 2001:db9::1 is not in the network"},
		{"gateway6 alone", `{"static": {"gateway6": "fe80::1"}}`, "static.address6 an IPv6 one"},
		{"static without address", `{"static": {"dns": ["192.0.2.1"]}}`, "static.address must be"},
		{"hardware address", `{"management": "52:54:00:D1:E7"}`, "nor its hardware address"},
		{"capitals", `{"name": "Server1"}`, `name "Server1" is not a host name (1 to 63 of a-z, 0-9 and inner hyphens), such as server1`},
		{"address with a port", `{"ntp": ["192.0.2.1:123"]}`, `ntp: "192.0.2.1:123" is neither a name nor an IP address, without a port`},
		{"secret of another type", `{"volume": {"secret": 47110815}}`, "volume.secret is a number, and must be a text in quotes"},
		{"vlan", `{"vlan": 4095}`, "vlan 4095 is not between"},
		{"bond of nothing", `{"bond": {"nics": []}}`, "bond.nics names 0 interfaces"},
		{"bond with the direct link", `{"direct": "eth1", "bond": {"nics": ["eth1"]}}`, "direct and bond.nics are both"},
		{"storage without a NIC", `{"storage": [{"address": "192.0.2.1/24"}]}`, "storage.nic is missing: give the name"},
		{"storage on the direct link", `{"direct": "eth2", "storage": [{"nic": "eth2"}]}`, `direct and storage.nic are both "eth2"`},
		{"storage on the usual direct link", `{"storage": [{"nic": "eth1"}]}`, `unless "direct" names another one: add that`},
		{"storage in the bond", `{"bond": {"nics": ["eth2"]}, "storage": [{"nic": "eth2"}]}`, `bond.nics and storage.nic are both "eth2"`},
		{"storage twice", `{"storage": [{"nic": "eth2"}, {"nic": "eth2"}]}`, `storage.nic is "eth2" twice`},
		{"storage's address without a prefix", `{"storage": [{"nic": "eth2", "address": "192.0.2.1"}]}`, `must look like "192.0.2.130/25"`},
		{"storage's address alone", `{"storage": [{"nic": "eth2", "address": "192.0.2.1/32"}]}`, "storage.address 192.0.2.1/32 of eth2 has no network around it"},
		{"the network's own address", `{"storage": [{"nic": "eth2", "address": "192.0.2.0/24"}]}`, "192.0.2.0/24 of eth2 is the network's own or its broadcast address"},
		{"a broadcast address", `{"storage": [{"nic": "eth2", "address": "192.0.2.127/25"}]}`, "is the network's own or its broadcast address"},
		{"storage's link-local address", `{"storage": [{"nic": "eth2", "address": "fe80::1/64"}]}`, "fe80::1/64 of eth2 is no address that a host can have"},
		{"storage networks overlap", `{"storage": [{"nic": "eth2", "address": "10.0.0.1/16"}, {"nic": "eth3", "address": "10.0.1.1/24"}]}`, "storage.address 10.0.1.1/24 of eth3 and of storage.address of eth2 10.0.0.1/16 overlap"},
		{"storage and management overlap", `{"static": {"address": "10.0.0.1/24"}, "storage": [{"nic": "eth3", "address": "10.0.0.2/25"}]}`, "and of static.address 10.0.0.1/24 overlap"},
		{"storage has the host's address", `{"static": {"address": "10.0.0.1/24"}, "storage": [{"nic": "eth3", "address": "10.0.0.1/24"}]}`, "is the same as static.address"},
		{"stall limit in seconds", `{"stall_limit_ms": 2}`, "stall_limit_ms 2 is not between 50 and 2000"},
		{"long stall limit", `{"stall_limit_ms": 2001}`, "stall_limit_ms 2001 is not between 50 and 2000"},
		{"storage's MTU", `{"storage": [{"nic": "eth2", "mtu": 900}]}`, "storage.mtu 900 of eth2 is not between 1280 and 9216"},
		{"time server", `{"ntp": ["http://time"]}`, "ntp: \"http://time\" is neither a name"},
		{"time servers", `{"ntp": ["a","a","a","a","a","a","a","a","a"]}`, "at most 8"},
		{"syslog", `{"syslog": {"server": "192.0.2.1:0"}}`, "syslog.server \"192.0.2.1:0\" is neither"},
		{"syslog's certificate", `{"syslog": {"server": "192.0.2.1", "fingerprint": "ab"}}`, "must be 64 hex digits"},
	} {
		t.Run(c.name, func(t *testing.T) {
			_, err := Parse([]byte(c.in))
			if err == nil {
				t.Fatalf("accepted %s", c.in)
			}
			if !strings.Contains(strings.ToLower(err.Error()), strings.ToLower(c.want)) || strings.Contains(err.Error(), "\n") {
				t.Errorf("error %q, want one line with %q", err, c.want)
			}
		})
	}
}

// TestWarnings has files that a host of an earlier release came up with: it does so again, and nobody can make a new one.
func TestWarnings(t *testing.T) {
	const volume = `"volume": {"portal": "192.0.2.1", "target": "iqn.x", `
	for _, c := range []struct {
		name, in, want string
		kept           func(c *Config) bool
	}{
		{"weak token", `{"token": "abcd"}`, "token has 4 characters", func(c *Config) bool { return c.Token == "abcd" }},
		{"given twice", "{\"name\": \"a\",\n\"name\": \"b\"}", "line 2, column 1: name is given twice, here and in line 1", func(c *Config) bool { return c.Name == "b" }},
		{"Windows-1252", "{\"name\": \"a\", \"token\": \"0123456789abcde\xe4\"}", "isn't UTF-8", func(c *Config) bool { return c.Name == "a" }},
		{"CHAP name", `{` + volume + `"user": " duet ", "secret": "s"}}`, "volume.user begins or ends with a space", func(c *Config) bool { return c.Volume.User == " duet " }},
		{"CHAP secret", `{` + volume + `"user": "duet", "secret": "pass "}}`, "volume.secret begins or ends with a space", func(c *Config) bool { return c.Volume.Secret == "pass " }},
		{"address", `{"ntp": ["192.0.2.300"]}`, `ntp: "192.0.2.300" is no IP address`, func(c *Config) bool { return c.NTP[0] == "192.0.2.300" }},
		{"the target's address", `{"storage": [{"nic": "eth2", "address": "192.0.2.1/24"}], ` + volume + `"lun": 0}}`, "192.0.2.1/24 of eth2 is the target's own", func(c *Config) bool { return len(c.Storage) == 1 }},
		{"nothing", `null`, "it must be an object", func(c *Config) bool { return c.Name == "" }},
	} {
		got, err := Parse([]byte(c.in))
		if err != nil || !c.kept(got) || len(got.Warnings) != 1 || !strings.Contains(got.Warnings[0], c.want) || strings.Contains(got.Warnings[0], "pass") {
			t.Errorf("%s: %+v, %v", c.name, got, err)
		}
		if _, err := ParseNew([]byte(c.in)); err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%s, in a new file: %v", c.name, err)
		}
	}
}

// TestSpaces has names and addresses as people paste them.
func TestSpaces(t *testing.T) {
	got, err := ParseNew([]byte("\ufeff" + `{"name": " a ", "management": " 52-54-00-D1-E7-0B", "token": " 0123456789abcdef\n", "ntp": ["192.0.2.1 ", "time.example.org."],
		"peer": {"name": "b ", "key": " ` + key + `"}, "volume": {"portal": " 192.0.2.1 ", "target": "iqn.x ", "lun": 0}, "syslog": {"server": " logs "}}`))
	if err != nil {
		t.Fatal(err)
	}
	if got.Name != "a" || got.Management != "52:54:00:d1:e7:0b" || got.Token != "0123456789abcdef" || got.NTP[0] != "192.0.2.1" || got.Peer.Name != "b" ||
		got.Peer.Key != key || got.Volume.Portal != "192.0.2.1:3260" || got.Volume.Target != "iqn.x" || got.Syslog.Server != "logs:6514" {
		t.Errorf("%+v", got)
	}
}

func TestLoad(t *testing.T) {
	dir := t.TempDir()
	c, err := Load(filepath.Join(dir, "absent.json"))
	if err != nil || c.Name != "" {
		t.Errorf("absent file: %+v, %v; want defaults", c, err)
	}
	path := filepath.Join(dir, "host.json")
	if err := os.WriteFile(path, []byte(`{"name": "_"}`), 0o600); err != nil {
		t.Fatal(err)
	}
	if _, err := Load(path); err == nil || !strings.Contains(err.Error(), path) {
		t.Errorf("error %v does not name the file", err)
	}
	if err := os.WriteFile(path, bytes.Repeat([]byte(" "), MaxSize+1), 0o600); err != nil {
		t.Fatal(err)
	}
	if _, err := Load(path); err == nil || !strings.Contains(err.Error(), "larger than") {
		t.Errorf("oversized file: %v", err)
	}
}

func FuzzParse(f *testing.F) {
	f.Add([]byte(`{}`))
	f.Add([]byte(`{"name": "a", "peer": {"name": "b", "key": "` + key + `"}}`))
	f.Add([]byte(`{"volume": {"portal": "[2001:db8::1]:3260", "target": "iqn.x", "lun": 3}}`))
	f.Add([]byte(`{"static": {"address": "192.0.2.10/24", "gateway": "192.0.2.1", "dns": ["192.0.2.2"]}}`))
	f.Add([]byte(`{"ntp": ["2001:db8::1"], "syslog": {"server": "[2001:db8::1]"}}`))
	f.Add([]byte(`{"storage": [{"nic": "eth2", "address": "10.0.0.1/24", "mtu": 9000}, {"nic": "eth3"}]}`))
	f.Add([]byte(`{"token": "abcd", "name": "a", "Name": "b"}`))
	f.Fuzz(func(t *testing.T, b []byte) {
		c, err := Parse(b)
		var before Config
		if err != nil && decode(b, &before) == nil && before.check() == nil {
			t.Errorf("%s was accepted by an earlier release, and now: %v", b, err)
		}
		if err != nil {
			if strings.Contains(err.Error(), "\n") {
				t.Errorf("error of several lines: %q", err)
			}
			return
		}
		again, err := json.Marshal(c)
		if err != nil {
			t.Fatal(err)
		}
		if _, err := Parse(again); err != nil {
			t.Errorf("%s was accepted, but what it means, %s, is not: %v", b, again, err)
		}
	})
}
