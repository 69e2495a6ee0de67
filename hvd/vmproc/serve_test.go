package vmproc

import (
	"encoding/hex"
	"testing"

	"github.com/duet-ft/duet/ftlink/pair"
	"github.com/duet-ft/duet/hvd/driver"
	"github.com/duet-ft/duet/hvd/warden"
)

func TestResting(t *testing.T) {
	if got := resting(nil); got != "" {
		t.Errorf("nothing rests, and it says %q", got)
	}
	want := "the guest's driver broke a rule, and the device rests until the guest resets it: net: a; root: b"
	if got := resting([]string{"net: a", "root: b"}); got != want {
		t.Errorf("%q, want %q", got, want)
	}
}

// TestAddress has a guest ask for its gateway: by that it says which address it has. One that runs elsewhere has none here.
func TestAddress(t *testing.T) {
	p := guarded(t, warden.Config{})
	p.peer.Store(&peerLink{})
	p.copy.Store(&driver.Status{Role: pair.Primary})
	r := newRim(p, nil)
	frame, err := hex.DecodeString("ffffffffffff525400123456" + "0806" + "00010800060400015254001234" + "56" + "c0000214" + "000000000000" + "c0000201")
	if err != nil {
		t.Fatal(err)
	}
	r.send(frame)
	if got := p.status().Address; got != "192.0.2.20" {
		t.Errorf("the guest's address is told as %q", got)
	}
	p.copy.Store(&driver.Status{Role: pair.Secondary})
	if got := p.status().Address; got != "" {
		t.Errorf("a copy that follows tells the address %q", got)
	}
}

func TestOwner(t *testing.T) {
	const self, peer, keeper = 5, 7, 8
	for _, c := range []struct {
		block pair.Block
		want  string
	}{
		{pair.Block{}, ""},
		{pair.Block{Epoch: 1, Kind: pair.Free}, "nobody"},
		{pair.Block{Epoch: 2, Kind: pair.Solo, Owner: keeper}, "nobody"},
		{pair.Block{Epoch: 3, Kind: pair.Solo, Owner: self}, "this"},
		{pair.Block{Epoch: 4, Kind: pair.Pair, Owner: peer, Secondary: self}, "other"},
	} {
		if got := owner(c.block, self); got != c.want {
			t.Errorf("%v: owner %q, want %q", c.block, got, c.want)
		}
	}
}

// TestVolumeLost: a live copy says that it can't reach the volume, for as long as it tells its peer so.
func TestVolumeLost(t *testing.T) {
	p := guarded(t, warden.Config{})
	p.pulse.send = func([]byte) error { return nil }
	p.peer.Store(&peerLink{})
	p.copy.Store(&driver.Status{Role: pair.Primary})
	for _, lost := range []bool{true, false} {
		network{p}.Beat(pair.Message{VolumeLost: lost})
		if got := p.status(); (got.ErrorReason == pair.ReasonVolumeLost) != lost || (got.Error != "") != lost {
			t.Errorf("lost: %t; it says %q", lost, got.Error)
		}
	}
}
