package nativetest

import (
	"fmt"
	"slices"
	"testing"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/image/internal/modelguest"
	"github.com/duet-ft/duet/image/pairlab"
	"github.com/duet-ft/duet/image/target/proxy"
	"github.com/duet-ft/duet/image/tier"
)

// TestStatusIsTrue follows the components through a full storage, pulled cables and a dead host.
func TestStatusIsTrue(t *testing.T) {
	tier.In(t, "ci")
	t.Parallel()
	r := newPowerRig(t, 1, nil, nil)
	component := func(seenBy, kind, host, state string, why api.Reason) {
		t.Helper()
		r.await(fmt.Sprintf("host %s to show %s %q as %s %s", seenBy, kind, host, state, why), func() (bool, any) {
			s, _ := r.API(seenBy).Status(r.ctx)
			return slices.ContainsFunc(s.Components, func(c api.Component) bool {
				return c.Kind == kind && c.Host == host && c.State == state && c.Reason == why
			}), s.Components
		})
	}
	roles := func() (primary, secondary string) {
		t.Helper()
		primary, err := r.WaitProtected(r.ctx)
		check(t, err)
		return primary, r.Peer(primary)
	}
	for _, host := range pairlab.Names {
		r.await("all components to be ok on host "+host, func() (bool, any) {
			s, err := r.API(host).Status(r.ctx)
			// /perm and the volume are as small as the test needs, and may be in memory.
			bad := slices.DeleteFunc(s.Components, func(c api.Component) bool { return c.State == api.StateOK || c.Kind == api.ComponentSpace })
			return err == nil && len(bad) == 0, bad
		})
	}

	primary, secondary := roles()
	check(t, r.SetLoad(r.ctx, modelguest.Load{Blocks: 1}))
	r.Proxy(primary).Set(proxy.Mode{Refuse: proxy.Full})
	component(secondary, api.ComponentSpace, "", api.StateFailed, api.ReasonStorageFull)
	r.Proxy(primary).Set(proxy.Mode{})
	check(t, r.SetLoad(r.ctx, modelguest.Load{}))
	r.await("the storage's error to be over", func() (bool, any) {
		s, err := r.API(secondary).Status(r.ctx)
		return err == nil && s.Grade == api.Fine && s.VMs[0].Reason != api.ReasonStorageFull, s.VMs
	})

	primary, secondary = roles()
	check(t, r.Host(secondary).Plug(r.ctx, pairlab.DirectNIC, false))
	component(primary, api.ComponentCable, "", api.StateFailed, api.ReasonCableDown)
	check(t, r.Host(secondary).Plug(r.ctx, pairlab.DirectNIC, true))
	component(primary, api.ComponentCable, "", api.StateOK, "")

	primary, secondary = roles()
	check(t, r.Host(secondary).Plug(r.ctx, pairlab.ManagementNIC, false))
	component(primary, api.ComponentNetwork, secondary, api.StateFailed, api.ReasonNoCarrier)

	check(t, r.Kill(secondary))
	for dead := false; !dead; { // no pause: the hosts' session outlives the VM's only by seconds
		s, err := r.API(primary).Status(r.ctx)
		check(t, err)
		v := s.VMs[0]
		if v.Is == api.IsCopying {
			t.Fatalf("host %s is dead, and the VM %s", secondary, v.Line)
		}
		dead = s.Host.Session != "ok" && v.Label == "unprotected"
	}
	component(primary, api.ComponentHost, secondary, api.StateFailed, api.ReasonPartnerDown)
	component(primary, api.ComponentNetwork, secondary, api.StateUnknown, "")
}
