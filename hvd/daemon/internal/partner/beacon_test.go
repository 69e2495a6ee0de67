package partner

import (
	"bytes"
	"crypto/ed25519"
	"net/netip"
	"testing"
)

// TestKnownBeacons: a beacon that was signed or checked before counts only while all of it is the same.
func TestKnownBeacons(t *testing.T) {
	paired := false
	h, err := newSearch(searchConfig{Name: "a", Key: ed25519.NewKeyFromSeed(make([]byte, ed25519.SeedSize)), HasPeer: func() bool { return paired }})
	if err != nil {
		t.Fatal(err)
	}
	var last signedBeacon
	var known beaconCache
	from := netip.MustParseAddr("fe80::1")
	hear := func(shows bool) {
		t.Helper()
		if b, ok := known.parse(h.beacon(from, &last), from.WithZone("eth1")); !ok || b.Shows != shows || b.HasPeer != paired {
			t.Errorf("heard %+v, %t", b, ok)
		}
	}
	hear(true)
	hear(true)
	if len(known) != 1 {
		t.Errorf("the same beacon was checked %d times", len(known))
	}
	paired = true
	hear(true)
	h.Close()
	hear(false)
	for range 100 {
		from = from.Next()
		hear(false)
	}
	if len(known) > 2*maxAddresses {
		t.Errorf("%d beacons are kept", len(known))
	}
	if _, ok := known.parse(last.bytes, from.Next()); ok {
		t.Error("a known beacon counts from another address")
	}
	damaged := bytes.Clone(last.bytes)
	damaged[len(damaged)-1]++
	if _, ok := known.parse(damaged, from); ok {
		t.Error("a known beacon counts with another signature")
	}
}
