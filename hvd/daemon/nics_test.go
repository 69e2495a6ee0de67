package daemon

import (
	"fmt"
	"testing"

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
	p := pairer{settings: &settings{cfg: cfg}, nics: nics}
	if got := p.cabled(); len(got) != 1 || got[0].Name != "eth1" {
		t.Errorf("the partner is looked for on %v, want eth1 alone", got)
	}
	list, absent := platform.UsedNICs(cfg, nics())
	if list[2].Use != platform.Storage || list[3].Use != platform.Storage || fmt.Sprint(absent) != "[eth9]" {
		t.Errorf("%+v, absent %v", list, absent)
	}
}
