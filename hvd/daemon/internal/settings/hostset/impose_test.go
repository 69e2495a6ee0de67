package hostset

import (
	"slices"
	"strings"
	"testing"

	"github.com/duet-ft/duet/hvd/hostcfg"
)

const mirrorID = "8f14e45fceea167a5a36dedd4bea2543"

var (
	onMirror = &hostcfg.Volume{Portal: hostcfg.MirrorPortal}
	external = &hostcfg.Volume{Portal: "192.0.2.99", Target: "iqn.x"}
)

func (s *Store) impose(name string, value any) error {
	_, err := s.Impose(name, value, facts, facts.Now)
	return err
}

func loaded(t *testing.T, s *Store) *hostcfg.Config {
	t.Helper()
	cfg, err := hostcfg.Load(s.files.Config)
	must(t, err)
	return cfg
}

func TestWitnessIsSharedAndSecret(t *testing.T) {
	a, b := open(t, newFiles(t, first), "a"), open(t, newFiles(t, first), "b")
	lun := &hostcfg.Volume{Portal: "192.0.2.9", Target: "iqn.w", User: "u", Secret: "secret-one", TargetUser: "t", TargetSecret: "secret-two"}
	for _, c := range []struct {
		witness *hostcfg.Witness
		address string
		secrets []string
	}{
		{&hostcfg.Witness{LUN: lun}, "192.0.2.9:3260", []string{"mirror.witness.lun.secret", "mirror.witness.lun.target_secret"}},
		{&hostcfg.Witness{LUN: external}, "192.0.2.99:3260", nil},
		{&hostcfg.Witness{Address: "192.0.2.7", Code: "secret-three"}, "192.0.2.7:7444", []string{"mirror.witness.code"}},
		{nil, "", nil},
	} {
		must(t, a.impose("mirror", hostcfg.Mirror{ID: mirrorID, Witness: c.witness}))
		_, err := b.Adopt(a.Entries(), facts)
		if must(t, err); strings.Join(loaded(t, b).Mirror.Addresses(), "") != c.address || len(b.Staged) > 0 {
			t.Errorf("the partner has %+v, and has staged %v", loaded(t, b).Mirror, b.Staged)
		}
		shown := b.Describe(nil, facts.Now)
		secrets := slices.DeleteFunc(shown.Secrets, func(path string) bool { return field(path) != "mirror" })
		if text := string(shown.Fields); strings.Contains(text, "secret-") || !strings.Contains(text, c.address) || !slices.Equal(secrets, c.secrets) {
			t.Errorf("it shows %s and %v", text, secrets)
		}
	}
}

// TestPartnerMissesAMove: at no step may its host.json name a mirror that it lacks.
func TestPartnerMissesAMove(t *testing.T) {
	a, b := open(t, newFiles(t, first), "a"), open(t, newFiles(t, first), "b")
	follow := func() *hostcfg.Config {
		for range 2 {
			_, _ = b.Adopt(a.Entries(), facts) // the mirror's removal waits for the second round
			loaded(t, b)
			must(t, b.Apply())
			_, _ = b.Adopt(a.Entries(), facts)
			if undone, err := b.Active().with(b.Old).Config(); err != nil {
				t.Fatalf("an undo would give %+v, %v", undone, err)
			}
			must(t, b.Confirm(facts.Now))
		}
		return loaded(t, b)
	}
	must(t, a.impose("mirror", hostcfg.Mirror{ID: mirrorID}), a.impose("volume", onMirror))
	if cfg := follow(); *cfg.Volume != *cfg.MirrorVolume() || a.OnTrial() || len(a.Staged) > 0 {
		t.Errorf("%+v", cfg.Volume)
	}
	if a.impose("mirror", nil) == nil {
		t.Error("the volume's mirror was removed")
	}
	must(t, a.impose("volume", external), a.impose("mirror", nil))
	if cfg := follow(); cfg.Volume.Target != external.Target || cfg.Mirror != nil {
		t.Errorf("%+v, %+v", cfg.Volume, cfg.Mirror)
	}
}

// TestMirrorFromPairing changes a host that has its mirror in pair.json only.
func TestMirrorFromPairing(t *testing.T) {
	f := newFiles(t, `{}`)
	p := hostcfg.Pairing{Name: "a", Peer: &hostcfg.Peer{Name: "b", Key: someKey}, Volume: onMirror, Mirror: &hostcfg.Mirror{ID: mirrorID}}
	must(t, p.Store(hostcfg.PairingPath(f.Config)))
	s := open(t, f, "a")
	must(t, s.set(`{"ntp": ["192.0.2.1"]}`, facts), s.impose("mirror", hostcfg.Mirror{ID: mirrorID, Witness: &hostcfg.Witness{LUN: external}}))
	if cfg := loaded(t, s); !cfg.Volume.IsMirror() || cfg.Mirror.Witness == nil || cfg.Peer == nil {
		t.Errorf("%+v", cfg)
	}
	must(t, s.impose("mirror", hostcfg.Mirror{ID: mirrorID}), s.impose("volume", external), s.impose("mirror", nil))
	if cfg := loaded(t, s); cfg.Mirror != nil || cfg.Peer == nil {
		t.Errorf("%+v", cfg)
	}
}
