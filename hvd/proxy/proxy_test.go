package proxy

import (
	"context"
	"net"
	"net/netip"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestLANIsReachedDirectly(t *testing.T) {
	names, lookups := map[string]string{"nas.example.org": "::ffff:10.1.2.3", "chat.example.org": "203.0.113.1"}, 0
	r := &router{
		config: filepath.Join(t.TempDir(), "host.json"),
		lookup: func(_ context.Context, _, host string) ([]netip.Addr, error) {
			if lookups++; names[host] != "" {
				host = names[host]
			}
			a, err := netip.ParseAddr(host)
			return []netip.Addr{a}, err
		},
		networks: func() ([]net.Addr, error) {
			_, n, err := net.ParseCIDR("192.0.2.10/24")
			return []net.Addr{n}, err
		},
	}
	expect := func(file, hosts, want string) {
		t.Helper()
		if err := os.WriteFile(Path(r.config), []byte(file), 0o600); err != nil {
			t.Fatal(err)
		}
		for host := range strings.FieldsSeq(hosts) {
			got := "direct"
			if via, err := r.route(&url.URL{Scheme: "https", Host: host}); err != nil {
				got = "error"
			} else if via != nil {
				got = via.String()
			}
			if got != want {
				t.Errorf("%s with %s: %s, want %s", host, file, got, want)
			}
		}
	}
	const (
		set     = `{"url": "me:p%40ss@gate:3128/", "bypass": ["example.net", "198.51.100.0/255.255.255.0"]}`
		lan     = "nas nas.example.org:9000 192.168.1.1 [fd00::1] 192.0.2.77"
		outside = "chat.example.org unknown.example.org 203.0.113.9 [2001:db8::1]:443"
	)
	expect(`{}`, outside, "direct")
	expect(set, lan+" s3.example.net 198.51.100.3", "direct")
	expect(set, outside, "http://me:p%40ss@gate:3128")
	lookups = 0
	expect(`{"ur`, lan, "direct")
	expect(`{"ur`, outside, "error")
	if lookups > 0 {
		t.Errorf("%d names were looked up again", lookups)
	}
}

func FuzzParse(f *testing.F) {
	for _, text := range []string{
		`{"url": "http://me:hush#@gate:1"}`, `{"url": "me:1/hush@gate:1"}`, `{"url": "http://gate:80/proxy.pac"}`, `{"url": "gate"}`,
		`{"url": "gate:1", "password": "hush"}`, `{"user": "me"}`, `{"url": "gate:1", "bypass": ["10.*"]}`,
	} {
		if _, err := Parse([]byte(text)); err == nil || strings.Contains(err.Error(), "hush") {
			f.Errorf("%s: %v", text, err)
		}
		f.Add([]byte(text))
	}
	f.Add([]byte(`{"url": "me:hush@gate:1"}`))
	f.Fuzz(func(t *testing.T, b []byte) {
		if s, err := Parse(b); err == nil && strings.Contains(s.URL, "@") {
			t.Errorf("the URL keeps its login: %s", s.URL)
		}
	})
}
