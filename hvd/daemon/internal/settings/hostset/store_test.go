package hostset

import (
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/hostcfg"
)

const (
	someKey = "3b6a27bcceb6a42d62a3a8d02a6f0d73653215771de243a63ac048a18b59da29"
	first   = `{"name": "a", "token": "short", "static": {"address": "192.0.2.10/24"},
		"volume": {"portal": "192.0.2.1", "target": "iqn.2026-01.example:duet", "user": "duet", "secret": "hush-hush"}}`
)

var facts = Facts{
	Now: time.Unix(1e9, 0), Taken: []string{"192.0.2.11"},
	Ports: []api.NetworkPort{{Name: "eth0", Use: "management"}, {Name: "eth1"}, {Name: "eth2", MAC: "52:54:00:00:00:02"}, {Name: "eth3"}},
}

func must(t testing.TB, errs ...error) {
	t.Helper()
	if err := errors.Join(errs...); err != nil {
		t.Fatal(err)
	}
}

func newFiles(t testing.TB, config string) Files {
	dir := t.TempDir()
	f := Files{Config: filepath.Join(dir, "host.json"), Password: filepath.Join(dir, "pw"), Certificates: filepath.Join(dir, "ssl")}
	f.Write = func(path string, b []byte) error { return os.WriteFile(path, b, 0o600) }
	must(t, f.Write(f.Config, []byte(config)))
	return f
}

func open(t testing.TB, f Files, name string) *Store {
	s, _, err := Open(f, name)
	must(t, err)
	return s
}

func (s *Store) set(patch string, f Facts) error {
	p, err := s.Plan([]byte(patch), f)
	if err != nil {
		return err
	}
	return s.Commit(p, Terms{}, f.Now)
}

const everything = `{"name": "c", "peer": {"name": "d", "key": "` + someKey + `"}, "token": "0123456789abcdef", "plain_http": true,
	"volume": {"portal": "192.0.2.2:3260", "target": "iqn.2026-01.example:other", "lun": 1, "user": "u", "secret": "secret-one",
		"portal2": "192.0.2.3:3260", "target_user": "t", "target_secret": "secret-two", "digests": true},
	"management": "eth0", "direct": "eth1", "bond": {"nics": ["52:54:00:00:00:02"], "lacp": true}, "vlan": 4, "mtu": 9000,
	"static": {"address": "192.0.2.12/24", "gateway": "192.0.2.1"}, "storage": [{"nic": "eth3"}], "ntp": ["192.0.2.1"],
	"syslog": {"server": "192.0.2.9:6514"}, "stall_limit_ms": 500,
	"mirror": {"id": "8f14e45fceea167a5a36dedd4bea2543", "witness": {"address": "192.0.2.7:7444", "code": "secret-four"}},
	"ups": {"server": "192.0.2.7:3493", "name": "ups", "user": "u", "password": "secret-three"}}`

func TestEveryFieldChanges(t *testing.T) {
	f := newFiles(t, first)
	old := hostcfg.Pairing{Name: "a", Peer: &hostcfg.Peer{Name: "b", Key: someKey}, Direct: "eth2"}
	must(t, old.Store(hostcfg.PairingPath(f.Config)))
	s := open(t, f, "a")
	must(t, s.set(everything, facts), s.Apply(), s.Confirm(facts.Now))
	want, err := hostcfg.Parse([]byte(everything))
	got, loadErr := hostcfg.Load(f.Config)
	must(t, err, loadErr)
	if diff := valuesOf(got).to(valuesOf(want)); len(diff) > 0 {
		t.Errorf("these didn't arrive: %v", diff)
	}
	for field, value := range reflect.ValueOf(*want).Fields() {
		if value.IsZero() && field.Tag.Get("json") != "-" {
			t.Errorf("the test doesn't change %s", field.Name)
		}
	}
	shown := s.Describe(nil, facts.Now)
	if text := string(shown.Fields); strings.Contains(text, "secret-") || strings.Contains(text, "0123456789") || len(shown.Secrets) != 5 {
		t.Errorf("it shows %s and %v", text, shown.Secrets)
	}
}

func TestRefusals(t *testing.T) {
	s := open(t, newFiles(t, first), "a")
	must(t, s.set(`{"UPDATE_KEY": "\ufeff`+strings.ToUpper(someKey)+`\r\n"}`, facts)) // the old token's warning is no obstacle
	before := s.Wanted()
	for patch, want := range map[string]string{
		`{"vlna": null}`:                            "vlan",
		`{"static": {"adress": "x"}}`:               "address",
		`{"vlan": "seven"}`:                         "vlan",
		`{"token": "tiny"}`:                         "16 or more",
		`{"password": "1234567 "}`:                  "8 characters",
		`{"password": null, "vlan": 3, "mtu": 1}`:   "mtu 1",
		`{"password": "two\nlong lines"}`:           "control character",
		`{"password": 12345678}`:                    "text in quotes",
		`{"update_key": null}`:                      "set already",
		`{"certificate": "hello"}`:                  "PEM",
		`{"volume": {"secret": null}}`:              "belong together",
		`{"direct": "eth0"}`:                        "set management, too",
		`{"static": {"address": "192.0.2.1/24"}}`:   "the target's address",
		`{"direct": "eth9"}`:                        "no port eth9",
		`{"static": {"address": "192.0.2.11/24"}}`:  "the other host's address",
		`{"static": {"address": "192.0.2.255/24"}}`: "broadcasts",
		`{"static": {"gateway": "192.0.2.10"}}`:     "gateway's address",
	} {
		if err := s.set(patch, facts); err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "column") {
			t.Errorf("%s: %v, want %q", patch, err, want)
		}
	}
	if now := s.Wanted(); !maps.Equal(now, before) || now.Text(UpdateKey) != someKey {
		t.Errorf("changed: %v", before.to(now))
	}
}

// Wherever the power fails, and however often, the host comes back with the old network, or with
// the new one on trial, or confirmed.
func TestPowerCuts(t *testing.T) {
	const patch = `{"static": {"address": "192.0.2.12/24"}, "vlan": 4}`
	for cut, done := 0, false; !done; cut++ {
		for again := range 3 {
			f := newFiles(t, first)
			write, left := f.Write, cut
			f.Write = func(path string, b []byte) error {
				if left--; left < 0 {
					return errors.New("no power")
				}
				return write(path, b)
			}
			s := open(t, f, "a")
			old := s.Active()
			done = s.set(patch, facts) == nil && s.Apply() == nil && s.Confirm(facts.Now) == nil
			left = again
			_, _, _ = Open(f, "a")
			left = 100
			s = open(t, f, "a")
			must(t, s.Apply())
			if changed := len(old.to(s.Active())); changed != 0 && changed != 2 || (changed == 2) != (done || s.OnTrial()) {
				t.Errorf("cut at write %d, then %d: confirmed %v, on trial %v, with %v", cut, again, done, s.OnTrial(), old.to(s.Active()))
			}
		}
	}
}

// Whatever is changed on either host while they are apart, and whatever their clocks say, they
// agree once they have met. A change made after that is never lost.
func TestHostsAgree(t *testing.T) {
	for seed := range uint64(20) {
		r := rand.New(rand.NewPCG(seed, 0))
		hosts := []*Store{open(t, newFiles(t, first), "a"), open(t, newFiles(t, first), "b")}
		meet := func() {
			for i, s := range hosts {
				_, err := s.Adopt(hosts[1-i].Entries(), facts)
				must(t, err, s.Apply(), s.Confirm(facts.Now))
			}
		}
		for n := range 12 {
			s, f := hosts[r.IntN(2)], facts
			f.Now = f.Now.Add(time.Duration(r.IntN(3)) * time.Hour)
			patches := []string{`{"ntp": ["192.0.2.%d"]}`, `{"password": "password %d"}`, `{"volume": {"portal": "192.0.2.%d"}}`, `{"mtu": 15%02d}`}
			met := r.IntN(2) == 0
			if met {
				meet()
			}
			must(t, s.set(fmt.Sprintf(patches[r.IntN(len(patches))], 20+n), f), s.Apply(), s.Confirm(f.Now))
			if wanted := s.Active(); met {
				if meet(); !maps.Equal(s.Active(), wanted) {
					t.Fatalf("seed %d: lost %v", seed, s.Active().to(wanted))
				}
			}
		}
		meet()
		if diff := hosts[0].Active().to(hosts[1].Active()).without("mtu"); len(diff) > 0 {
			t.Fatalf("seed %d: the hosts differ in %v", seed, diff)
		}
	}
}

func TestNewPartnerKeepsItsVolume(t *testing.T) {
	a, b := open(t, newFiles(t, first), "a"), open(t, newFiles(t, `{}`), "b")
	must(t, b.set(`{"volume": {"portal": "192.0.2.99", "target": "iqn.x"}, "password": "from host b", "update_key": "`+someKey+`"}`, facts), b.Meet("key of a"))
	changed, err := a.Adopt(b.Entries(), facts)
	if err != nil || !slices.Equal(changed.Paths(), []string{Password, UpdateKey}) || !a.Chosen {
		t.Errorf("adopted %v, %v", changed, err)
	}
}

func TestWhatThePartnerGets(t *testing.T) {
	a, b := open(t, newFiles(t, `{"ntp": ["192.0.2.1"]}`), "a"), open(t, newFiles(t, `{}`), "b")
	alone, err := a.Plan([]byte(`{"password": "only for a"}`), facts)
	must(t, err, a.Commit(alone, Terms{Alone: true}, facts.Now), a.set(`{"ntp": ["192.0.2.1"]}`, facts))
	if changed, err := b.Adopt(a.Entries(), facts); err != nil || !slices.Equal(changed.Paths(), []string{"ntp"}) || !a.Chosen || b.Chosen {
		t.Errorf("adopted %v, %v; password chosen: %v and %v", changed, err, a.Chosen, b.Chosen)
	}
}

func TestFullDisk(t *testing.T) {
	f, full := newFiles(t, first), ""
	write := f.Write
	f.Write = func(path string, b []byte) error {
		if full != "" && strings.HasSuffix(path, full) {
			return errors.New("no space left")
		}
		return write(path, b)
	}
	must(t, write(f.Password, []byte("the old one")))
	s := open(t, f, "a")
	old := s.Active()
	if full = "host.json"; s.set(`{"password": "the new one", "ntp": ["192.0.2.1"]}`, facts) == nil || !maps.Equal(s.Active(), old) {
		t.Errorf("half of a change is left: %v", old.to(s.Active()))
	}
	full = ""
	must(t, s.set(`{"vlan": 4}`, facts), s.Apply())
	full = ".json"
	for range 2 { // the second time, the state still has the trial
		if s, _, _ = Open(f, "a"); s.OnTrial() || !maps.Equal(s.Active(), old) {
			t.Errorf("the trial isn't undone: %v", old.to(s.Active()))
		}
	}
}

// netcfg takes all links down when the network's ID changes.
func TestLiveChangeLeavesTheNetwork(t *testing.T) {
	for _, config := range []string{`{"storage": []}`, `{"direct": " 52:54:00:AA:00:02", "static": {"address": "192.0.2.10/24", "dns": []}}`} {
		f := newFiles(t, config)
		before, _ := hostcfg.NetworkID(f.Config)
		must(t, open(t, f, "a").set(`{"ntp": ["192.0.2.1"]}`, facts))
		if after, _ := hostcfg.NetworkID(f.Config); after != before {
			t.Errorf("%s became %s", before, after)
		}
	}
}

func TestPrivateVolumeStaysPrivate(t *testing.T) {
	a, b := open(t, newFiles(t, first), "a"), open(t, newFiles(t, first), "b")
	private, err := a.Plan([]byte(`{"volume": {"secret": "only for a"}}`), facts)
	must(t, err, a.Commit(private, Terms{Alone: true}, facts.Now), a.set(`{"mtu": 9000}`, facts), a.Apply(), a.Confirm(facts.Now))
	if changed, err := b.Adopt(a.Entries(), facts); err != nil || len(changed) > 0 {
		t.Errorf("adopted %v, %v", changed, err)
	}
	must(t, a.set(`{"volume": {"lun": 1}}`, facts), a.Apply(), a.Confirm(facts.Now))
	_, err = b.Adopt(a.Entries(), facts)
	must(t, err, b.Apply())
	if _, err := b.Undo(); err != nil || !b.Missed {
		t.Errorf("nothing tells that b lacks the change: %v", err)
	}
}

func TestDamagedFileIsKept(t *testing.T) {
	f := newFiles(t, `{"name": `)
	paired := hostcfg.Pairing{Name: "a", Peer: &hostcfg.Peer{Name: "b", Key: someKey}}
	must(t, paired.Store(hostcfg.PairingPath(f.Config)), open(t, f, "duet-123456").set(`{"volume": {"portal": "192.0.2.1", "target": "iqn.x"}}`, facts))
	if cfg, err := hostcfg.Load(f.Config); err != nil || cfg.Name != "a" || cfg.Peer == nil || readText(f.Config+".damaged") != `{"name": ` {
		t.Errorf("got %+v, %v", cfg, err)
	}
}

func FuzzPatch(f *testing.F) {
	f.Add(everything)
	f.Add(allAlerts)
	f.Add(`{"static": null, "certificate": "-----BEGIN CERTIFICATE-----"}`)
	cfg, err := hostcfg.Parse([]byte(first))
	must(f, err)
	old := valuesOf(cfg)
	f.Fuzz(func(t *testing.T, patch string) {
		next, err := old.Patched([]byte(patch))
		if err == nil {
			next, err = Check(old, next, facts)
		}
		if err != nil {
			return
		}
		if again, err := Check(old, next, facts); err != nil || !maps.Equal(again, next) {
			t.Errorf("what was accepted doesn't read back: %v, %v", next.to(again), err)
		}
	})
}
