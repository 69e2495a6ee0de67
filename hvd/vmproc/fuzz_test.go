package vmproc

import (
	"strings"
	"testing"

	"github.com/duet-ft/duet/ftlink/wire"
	"github.com/duet-ft/duet/hvd/machine"
)

// FuzzPeerJSON reads the JSON of a VM's link: the beginning of a state transfer, its state, and the report of a divergence. What people are told of
// them is one line, and a state that is read can be sent again.
func FuzzPeerJSON(f *testing.F) {
	begin, err := wire.SeedBegin{Memory: 64 << 20, Host: good}.Frame()
	if err != nil {
		f.Fatal(err)
	}
	state, err := wire.State[*machine.Snapshot]{Snapshot: &machine.Snapshot{}}.Encode()
	if err != nil {
		f.Fatal(err)
	}
	for _, b := range [][]byte{begin.Payload, state, []byte(`{"divergence":{"kind":"exit","detail":"a\nb","exits":[{"position":1,"reason":2,"addr":65537}]}}`)} {
		f.Add(b)
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		var told string
		if s, err := wire.ParseSeedBegin(wire.Frame{Type: wire.TypeSeedBegin, Payload: b}); err == nil {
			told += mismatch("a", good, "b", s.Host)
			if err := processorOf(s).Fits(nil); err != nil {
				told += plain(err.Error())
			}
		}
		if c, err := wire.ParseControl(wire.Frame{Type: wire.TypeControl, Payload: b}); err == nil && c.Divergence != nil {
			told += plain(c.Divergence.Detail)
			for _, x := range c.Divergence.Exits {
				told += machine.Crumb(x).String()
			}
		}
		if strings.ContainsAny(told, "\r\n") {
			t.Fatalf("%q", told)
		}
		if s, err := wire.DecodeState[*machine.Snapshot](b); err == nil {
			if _, err := s.Encode(); err != nil {
				t.Fatal(err)
			}
		}
	})
}
