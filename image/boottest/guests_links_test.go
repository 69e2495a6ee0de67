package boottest

import (
	"fmt"
	"testing"

	"github.com/duet-ft/duet/hvd/volume"
	"github.com/duet-ft/duet/image/pairlab"
	"github.com/duet-ft/duet/image/tier"
)

// TestGuestSeesItsLink has Linux lose its carrier while it is protected, stay without one through
// a failover, and get it back.
func TestGuestSeesItsLink(t *testing.T) {
	tier.In(t, "nightly", tier.Cost{Cores: 2, Minutes: 5})
	for _, method := range []string{volume.ProtectionLockstep, volume.ProtectionCheckpoints} {
		t.Run(method, func(t *testing.T) {
			p := startPair(t, pairlab.Config{Define: func(d *volume.Definition) { d.Protection = method }})
			p.logIn(t)
			primary := p.protected(t)
			other := p.pair.Peer(primary)
			before, err := p.look(primary)
			if err != nil {
				t.Fatal(err)
			}
			const carrier = "until grep -q %d /sys/class/net/eth0/carrier; do sleep 0.2; done; echo lost $(cat /sys/class/net/eth0/carrier_down_count) times"
			link := func(up int) {
				t.Helper()
				if _, err := p.pair.API(other).Redefine(p.ctx, pairlab.Guest, fmt.Appendf(nil, `{"disconnected": %t}`, up == 0)); err != nil {
					t.Fatal(err)
				}
				p.answers(t, fmt.Sprintf(carrier, up))
			}
			link(0)
			link(1)
			link(0)
			if after, err := p.look(p.protected(t)); err != nil || after.Epoch != before.Epoch {
				t.Errorf("the pair was harmed: epoch %d, and %d before; %v", after.Epoch, before.Epoch, err)
			}
			if p.noteDivergences(); len(p.found) > 0 {
				t.Errorf("the replicas have diverged: %v", p.found)
			}
			if err := p.pair.Kill(primary); err != nil {
				t.Fatal(err)
			}
			p.dead, p.primary = primary, other
			p.until(t, "the failover", func() (bool, string) {
				vm, err := p.look(other)
				return err == nil && vm.Live, pairlab.Describe(vm, err)
			})
			p.answers(t, "echo carrier=$(cat /sys/class/net/eth0/carrier)", "carrier=0")
			link(1)
			if err := p.pair.Keep(p.ctx, "connected"); err != nil {
				t.Fatal(err)
			}
			p.alive(t)
		})
	}
}
