package partner

import (
	"encoding/json"
	"fmt"
	"testing"

	"github.com/duet-ft/duet/ftlink/wire"
	"github.com/duet-ft/duet/hvd/daemon/internal/monitor/checkup"
	"github.com/duet-ft/duet/hvd/daemon/platform"
	"github.com/duet-ft/duet/hvd/hostcfg"
)

// TestStorageNICs: the partner isn't looked for on a network for storage, where the other host of another pair may be as well.
func TestStorageNICs(t *testing.T) {
	cfg := &hostcfg.Config{Storage: []hostcfg.Storage{{NIC: "eth2"}, {NIC: "52:54:00:00:00:03"}, {NIC: "eth9"}}}
	nics := func() []checkup.NIC {
		return []checkup.NIC{
			{Name: "eth0", MAC: "52:54:00:00:00:00", Use: platform.Management},
			{Name: "eth1", MAC: "52:54:00:00:00:01"},
			{Name: "eth2", MAC: "52:54:00:00:00:02"},
			{Name: "eth3", MAC: "52:54:00:00:00:03"},
		}
	}
	p := Service{cfg: ServiceConfig{Settings: func() *hostcfg.Config { return cfg }, NICs: nics}}
	if got := p.cabled(); len(got) != 1 || got[0].Name != "eth1" {
		t.Errorf("the partner is looked for on %v, want eth1 alone", got)
	}
	list, absent := platform.UsedNICs(cfg, nics())
	if list[2].Use != platform.Storage || list[3].Use != platform.Storage || fmt.Sprint(absent) != "[eth9]" {
		t.Errorf("%+v, absent %v", list, absent)
	}
}

// TestPartnerUnderstandsSettings pins what a host gives its new partner.
func TestPartnerUnderstandsSettings(t *testing.T) {
	b, err := json.Marshal(offered{PairingSettings: wire.PairingSettings[hostcfg.Volume]{Volume: &hostcfg.Volume{
		Portal: "192.0.2.1:3260", Target: "iqn.2026-01.example:duet", LUN: 1, User: "duet", Secret: "s", Portal2: "192.0.2.129:3260",
		TargetUser: "box", TargetSecret: "t", Digests: true,
	}}})
	want := `{"volume":{"portal":"192.0.2.1:3260","target":"iqn.2026-01.example:duet","lun":1,"user":"duet","secret":"s",` +
		`"portal2":"192.0.2.129:3260","target_user":"box","target_secret":"t","digests":true}}`
	if err != nil || string(b) != want {
		t.Errorf("%v:\n got %s\nwant %s", err, b, want)
	}
}
