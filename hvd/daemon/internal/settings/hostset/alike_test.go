package hostset

import (
	"slices"
	"strings"
	"testing"
)

func TestReplacementInherits(t *testing.T) {
	old := open(t, newFiles(t, `{"ups": {"server": "192.0.2.7", "name": "left"}}`), "a")
	b := open(t, newFiles(t, `{"ups": {"server": "192.0.2.7", "name": "right"}, "stall_limit_ms": 900, "ntp": ["192.0.2.1"],
		"vlan": 4, "mtu": 9000, "bond": {"nics": ["eth2"]}, "storage": [{"nic": "eth3"}]}`), "b")
	c := open(t, newFiles(t, `{"ntp": ["192.0.2.2"]}`), "c")
	must(t, b.RememberUPS(old.Profile(false)), c.MarkNew(), b.RememberUPS(c.Profile(false)))
	b, c = open(t, b.files, "b"), open(t, c.files, "c")
	inherit := func() string {
		changed, err := c.Inherit(b.Wanted().with(b.Profile(true).Offer), facts)
		must(t, err)
		return strings.Join(changed.Paths(), " ")
	}
	if got := inherit(); got != "stall_limit_ms ups.name ups.server" || c.Active().Text("ups.name") != "left" {
		t.Errorf("it took %s, and has %v", got, c.Wanted())
	}
	differ := func(want string) {
		t.Helper()
		if got := strings.Join(Differences("c", c.Profile(false), "b", b.Profile(false)), "; "); got != want {
			t.Errorf("they differ in %q, want %q", got, want)
		}
	}
	differ("bond (b: set, c: none); mtu (b: 9000, c: 1500); ntp; storage (b: 1 with MTU 1500, c: none); vlan (b: 4, c: none)")
	p, err := c.Plan([]byte(`{"bond": null, "MTU": null, "ntp": ["192.0.2.2"], "storage": null, "vlan": null}`), facts)
	must(t, err, c.Commit(p, Terms{Alone: true}, facts.Now), c.files.write(c.files.Password, []byte("generated")))
	differ("")
	must(t, c.set(`{"ups": null, "vlan": 5, "password": "my own password"}`, facts))
	inherit() // only once
	differ("password; ups (b: set, c: none); vlan (b: 4, c: 5)")
}

func TestProxyIsSharedAndItsPasswordHidden(t *testing.T) {
	a, b := open(t, newFiles(t, `{}`), "a"), open(t, newFiles(t, `{}`), "b")
	must(t, a.set(`{"proxy": {"url": "http://me:hush@gate:3128"}}`, facts))
	_, err := b.Adopt(a.Entries(), facts)
	must(t, err)
	shown := b.Describe(nil, facts.Now)
	if b.Active().Text("proxy.password") != "hush" || strings.Contains(string(shown.Fields), "hush") || !slices.Contains(shown.Secrets, "proxy.password") {
		t.Errorf("b has %v, and shows %s", b.Active(), shown.Fields)
	}
}

func TestNetmasks(t *testing.T) {
	s := open(t, newFiles(t, first), "a")
	must(t, s.set(`{"static": {"address": "192.0.2.12/255.255.255.128"}, "storage": [{"nic": "eth3", "address": "198.51.100.2 255.255.255.0"}]}`, facts))
	if v := s.Wanted(); v.Text("static.address") != "192.0.2.12/25" || !strings.Contains(v["storage"], "198.51.100.2/24") {
		t.Errorf("got %v", v)
	}
	if s.set(`{"static": {"address": "192.0.2.12/255.0.255.0"}}`, facts) == nil {
		t.Error("a netmask with a gap is taken")
	}
}
