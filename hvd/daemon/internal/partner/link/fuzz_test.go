package link

import (
	"encoding/json"
	"testing"

	"github.com/duet-ft/duet/ftlink/wire"
	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/volume"
)

// FuzzHear: whatever the partner tells, what is kept of it is bounded.
func FuzzHear(f *testing.F) {
	f.Add([]byte(`{"state":{"name":"b","addresses":["192.0.2.2","x"],"link_local":["fe80::1"],"mac":"m","vms":[{"name":"db","error":"e","waits":{},"record":{},"disk_work":{}}]}}`))
	f.Add([]byte(`{"outages":[{"vms":["db","web"],"importance":"x"}],"outcome":{"n":1,"status":409}}`))
	f.Add([]byte(`{"fitness":{"reason":"no-carrier","why":"two\nlines","missed":-1}}`))
	f.Add([]byte(`{"part":"e30=","outcome":{"n":1,"status":200}}`))
	f.Fuzz(func(t *testing.T, b []byte) {
		frame := wire.Frame{Type: wire.TypeControl, Payload: b}
		if w, err := wire.ParseHostControl[api.Partner, api.Outage](frame); err == nil && w.Order != nil {
			return // it takes a session to answer on
		}
		l := testLink()
		l.caller.Store(&caller{})
		if l.hear("b", frame) != nil {
			return
		}
		s := l.State()
		if _, err := json.Marshal(s.Partner); err != nil || len(s.Outages) > maxOutages {
			t.Fatalf("%d outages; %v", len(s.Outages), err)
		}
		if why := s.Fitness.Why; why != api.OneLine(why) {
			t.Fatalf("%q", why)
		}
		if p := s.Partner; p != nil && (p.Name != "b" || len(p.VMs) > volume.MaxVMs || len(p.Addresses)+len(p.LinkLocal) > 2*maxAddresses || p.MAC != short(p.MAC)) {
			t.Fatalf("%+v", p)
		}
	})
}
