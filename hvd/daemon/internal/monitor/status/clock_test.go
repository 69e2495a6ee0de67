package status

import (
	"testing"

	"github.com/duet-ft/duet/hvd/api"
)

func TestBothHostsTellClockLag(t *testing.T) {
	primary := api.VM{Name: "db", Role: "primary", Live: true, Protected: true, VMState: api.VMState{ClockBehindSeconds: 6}}
	secondary := api.VM{Name: "db", Role: "secondary"}
	for _, copies := range [][2]api.VM{{primary, secondary}, {secondary, primary}} {
		f := good()
		f.VMs, f.Partner.VMs = copies[:1], []api.Copy{copies[1].Copy()}
		if v := Of(f).VMs[0]; v.ClockBehindSeconds != 6 || v.Line != "is protected (its clock is 6 s behind its host's)" {
			t.Errorf("the %s says %d s, %q", copies[0].Role, v.ClockBehindSeconds, v.Line)
		}
	}
}
