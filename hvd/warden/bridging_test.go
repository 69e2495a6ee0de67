package warden

import (
	"strings"
	"testing"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/hostcfg"
	"github.com/duet-ft/duet/hvd/volume"
)

func TestOldBridgeKeepsItsTrafficUntilItsOwnerDecides(t *testing.T) {
	w, out := lonely(t), &strings.Builder{}
	w.cfg.Out, w.share.Definition.MAC = out, "02:00:00:00:00:01"
	const own, bridged, partner = 1, 2, 3
	old := volume.Definition{RouterUndecided: true}
	for _, c := range []struct {
		name    string
		updated bool // the partner
		def     volume.Definition
		from    byte
		passes  bool
		event   api.Reason
	}{
		{"one host is updated", false, old, bridged, true, ""},
		{"its own frame", true, old, own, true, ""},
		{"both are updated", true, old, bridged, true, api.ReasonFrameTolerated},
		{"reported once", true, old, bridged, true, ""},
		{"hosts stay guarded", true, old, partner, false, api.ReasonFrameDropped},
		{"router=yes", true, volume.Definition{Router: true}, bridged, true, ""},
		{"router=no", true, volume.Definition{}, bridged, false, api.ReasonFrameDropped},
	} {
		can, at := hostcfg.Abilities{Jails: c.updated}, hostcfg.Station{MAC: "02:00:00:00:00:03"}
		if err := hostcfg.StorePartnerAt(w.cfg.HostConfig, *w.cfg.Host.Peer, can, at); err != nil {
			t.Fatal(err)
		}
		w.def.Store(&c.def)
		w.learnNetwork()
		out.Reset()
		frame := []byte(experiment)
		frame[11] = c.from
		passes := w.passes(frame)
		if passes != c.passes || (out.Len() == 0) != (c.event == "") || !strings.Contains(out.String(), string(c.event)) {
			t.Errorf("%s: passes: %v, events: %q", c.name, passes, out)
		}
	}
}
