package nocloud

import (
	"bytes"
	"strings"
	"testing"
)

func TestAddressBecomesANetworkConfiguration(t *testing.T) {
	for _, c := range []struct {
		in   Config
		want string
	}{
		{
			Config{Address: " 192.0.2.20/24", Gateway: "192.0.2.1 ", DNS: "192.0.2.2, 2001:db8::2"},
			`{"config":[{"mac_address":"02:00:00:00:00:0a","name":"eth0","subnets":[{"type":"static","address":"192.0.2.20/24",` +
				`"gateway":"192.0.2.1","dns_nameservers":["192.0.2.2","2001:db8::2"]}],"type":"physical"}],"version":1}`,
		},
		{Config{Address: "2001:DB8::20/64", Gateway: "fe80::1"}, `{"type":"static6","address":"2001:db8::20/64","gateway":"fe80::1"}`},
		{Config{Address: "192.0.2.20/24"}, `{"type":"static","address":"192.0.2.20/24"}`},
	} {
		image, err := Image(c.in.ForCard("02:00:00:00:00:0A"), "i", "db")
		if err != nil || !bytes.Contains(image, []byte(c.want)) {
			t.Errorf("%+v: %v, %s", c.in, err, c.in.ForCard("").Network)
		}
		if _, err := Image(c.in, "i", "db"); err == nil {
			t.Errorf("%+v: an image without the address was made", c.in)
		}
	}
}

func TestBadAddressesNameTheirField(t *testing.T) {
	const good = "192.0.2.20/24"
	for _, c := range []struct {
		in   Config
		want string
	}{
		{Config{Address: "192.0.2.20"}, "length of its prefix"},
		{Config{Address: "224.0.0.1/24"}, "cloud_init.address"},
		{Config{Gateway: "192.0.2.1"}, "need an address"},
		{Config{Address: good, Network: "version: 2"}, "give one of them"},
		{Config{Address: good, Gateway: "192.0.3.1"}, "another address in 192.0.2.0/24"},
		{Config{Address: good, Gateway: "192.0.2.20"}, "another address"},
		{Config{Address: good, Gateway: "fe80::1"}, "another address"},
		{Config{Address: "2001:db8::20/64", Gateway: "fe80::1%x"}, "another address"},
		{Config{Address: good, DNS: "ns.example"}, "cloud_init.dns"},
		{Config{Address: good, DNS: "192.0.2.1 192.0.2.2 192.0.2.3 192.0.2.4"}, "up to 3"},
	} {
		if err := c.in.Check(); err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%+v: %v", c.in, err)
		}
	}
}
