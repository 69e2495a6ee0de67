package page_test

import (
	"testing"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/daemon/internal/monitor/status"
	"github.com/duet-ft/duet/image/tier"
)

// TestUpkeep reads what a VM waits for, and sets when it starts and that it is restarted.
func TestUpkeep(t *testing.T) {
	tier.In(t, "slow")
	c := newClinic()
	c.change(func(f *status.Facts) {
		v := &f.VMs[2]
		v.Role, v.Owner, v.Live, v.Booting = "solo", api.OwnerThis, true, true
		v.Start, v.Waits = &api.Start{After: []string{"patients"}, Delay: "30s"}, &api.Wait{For: "patients", Reason: api.ReasonAgentSilent, Seconds: 300}
	})
	addr, cert, _ := serve(t, c)
	b := start(t, c, addr, cert)
	b.logIn()
	b.open("#/vms/training")
	b.see("#vm-line", "Waits for its turn to start: no agent answers in patients; it goes ahead within 5 minutes")
	b.see("#vm-actions", "Start")
	b.see("#vm", "patients, with a delay of 30s")
	b.press("#views", "Edit settings")
	b.press("dialog", "Start order and restart")
	b.write("dialog [name=start_after]", " patients,dns ")
	b.write("dialog [name=up_port]", "22")
	b.write("dialog [name=restart_hung]", "2m")
	b.picture("upkeep")
	b.press("dialog", "Save")
	b.closed()
	b.tells(`change training by {"start":{"after":["patients","dns"],"delay":null,"timeout":null},"up_port":22,"restart_hung":"2m"}`)
	b.clean()
}
