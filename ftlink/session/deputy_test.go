package session

import (
	"crypto/x509"
	"errors"
	"testing"
)

func deputyOf(t *testing.T, host, peer, vm string) *Deputy {
	t.Helper()
	d, err := NewDeputy(key(host), public(peer), vm)
	if err != nil {
		t.Fatal(err)
	}
	return d
}

// oldPeer has the host's key sign each handshake.
type oldPeer struct{ host string }

func (oldPeer) Needed() bool { return true }

func (o oldPeer) Sign(message []byte) ([]byte, error) { return SignHandshake(key(o.host), message) }

// TestDeputies: links whose ends lack the hosts' keys carry a stream and heartbeats.
func TestDeputies(t *testing.T) {
	for name, change := range map[string]func(a, b *Config){
		"both": func(*Config, *Config) {},
		"one":  func(_, b *Config) { b.Self.Key, b.Deputy = key("beta"), nil },
		"as their hosts": func(a, b *Config) {
			// No certificate of a deputy counts on this slot, as for a peer of an older release.
			a.Slot, b.Slot, a.HostSigner, b.HostSigner = HostSlot, HostSlot, oldPeer{"alpha"}, oldPeer{"beta"}
		},
	} {
		t.Run(name, func(t *testing.T) {
			a, b, ha, hb := configs()
			a.Self.Key, a.Deputy, b.Self.Key, b.Deputy = nil, deputyOf(t, "alpha", "beta", a.VM), nil, deputyOf(t, "beta", "alpha", b.VM)
			change(&a, &b)
			la, _ := start(t, a)
			lb, _ := start(t, b)
			ha.want(t, "up")
			hb.want(t, "up")
			until(t, "a heartbeat is authentic", func() bool {
				return la.SendHeartbeat([]byte("x")) == nil && lb.paths[0].snapshot().Received > 0
			})
		})
	}
}

// TestDeputyElsewhere: a deputy is worth nothing for another VM, for another host, or on the hosts' own link.
func TestDeputyElsewhere(t *testing.T) {
	for name, change := range map[string]func(a, b *Config){
		"another VM":      func(a, _ *Config) { a.Deputy = deputyOf(t, "alpha", "beta", "vm-2") },
		"another host":    func(a, _ *Config) { a.Deputy = deputyOf(t, "mallory", "beta", a.VM) },
		"the hosts' link": func(a, b *Config) { a.Deputy, a.Slot, b.Slot = deputyOf(t, "alpha", "beta", a.VM), HostSlot, HostSlot },
	} {
		t.Run(name, func(t *testing.T) {
			a, b, _, hb := configs()
			change(&a, &b)
			start(t, a)
			start(t, b)
			if e := hb.want(t, "trouble"); !errors.Is(e.err, ErrPeerKey) {
				t.Errorf("beta says %v", e.err)
			}
		})
	}
}

// TestSignsNoCertificate: a process whose handshakes the host signs can't make itself the deputy of another VM.
func TestSignsNoCertificate(t *testing.T) {
	c, err := x509.ParseCertificate(deputyOf(t, "mallory", "beta", "vm-2").Certificate)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := SignHandshake(key("alpha"), c.RawTBSCertificate); err == nil {
		t.Error("it is signed")
	}
}
