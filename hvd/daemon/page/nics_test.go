package page_test

import (
	"testing"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/daemon/internal/monitor/status"
	"github.com/duet-ft/duet/image/tier"
)

func TestCardsHaveButtons(t *testing.T) {
	tier.In(t, "slow")
	c := newClinic()
	c.change(func(f *status.Facts) {
		f.VMs[2].NICs = &[]api.NIC{{MAC: f.VMs[2].MAC}, {MAC: "02:00:00:00:00:02", VLAN: 30, Disconnected: true}}
	})
	addr, cert, _ := serve(t, c)
	b := start(t, c, addr, cert)
	b.logIn()
	b.open("#/vms/training")
	b.see("#vm-hardware", "VLAN 30, disconnected")
	b.press("#vm-links", "Disconnect card 1")
	b.submit("Disconnect", `change training by {"disconnected":true}`)
	b.press("#vm-links", "Connect card 2")
	b.submit("Connect", `change training by {"more_nics":[{"mac":"02:00:00:00:00:02","vlan":30,"disconnected":false}]}`)
}
