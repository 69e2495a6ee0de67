package matrix

import (
	"bytes"
	"context"
	"errors"
	"time"

	"github.com/duet-ft/duet/image/pairlab"
)

// unfits are faults that make a host unfit. They need a pair with a network for storage and with
// lab.PCIePort.
func unfits() []Cell {
	const noCarrier, noGateway = "has no carrier", "answers only its partner"
	return []Cell{
		single(cablePulled, Primary, Moves, soon, "").handsOver().shows(noCarrier),
		single(cablePulled, Secondary, Stays, soon, "").calm().shows(noCarrier),
		single(cablePulled, Both, Unseen, soon, "").calm(),
		single(cableFlaps, Primary, Moves, soon, "").handsOver(),
		single(cablesPulled, Primary, Moves, lost, unsafe).shows(noCarrier),
		single(clientsCut, Primary, Moves, lost, "").handsOver().shows(noGateway),
		single(clientsCut, Secondary, Stays, soon, "").calm().shows(noGateway),
		single(gatewayDown, Both, Unseen, lost, "").calm(),
		single(pcieFails, Primary, Moves, soon, "").handsOver().shows("uncorrected PCIe errors"),
	}
}

func (c Cell) handsOver() Cell {
	c.HandsOver = true
	return c
}

func (c Cell) shows(text string) Cell {
	c.Shows = text
	return c
}

// plug plugs in or pulls the cables of some NICs.
func plug(in bool, nics ...int) func(context.Context, *rig, string) error {
	return func(ctx context.Context, r *rig, host string) (err error) {
		for _, nic := range nics {
			err = errors.Join(err, r.Host(host).Plug(ctx, nic, in))
		}
		return err
	}
}

var (
	cablePulled = Fault{
		Name: "cable-pulled", Text: "client cable pulled on %s",
		apply: plug(false, pairlab.ManagementNIC), heal: plug(true, pairlab.ManagementNIC),
	}
	cablesPulled = Fault{
		Name: "cables-pulled", Text: "no carrier to clients and volume on %s", ofTarget: true,
		apply: plug(false, pairlab.ManagementNIC, pairlab.StorageNIC), heal: plug(true, pairlab.ManagementNIC, pairlab.StorageNIC),
	}
	cableFlaps = Fault{
		Name: "cable-flaps", Text: "client cable flaps ten times on %s",
		apply: func(ctx context.Context, r *rig, host string) (err error) {
			for i := 0; i < 20 && err == nil; i++ {
				err = errors.Join(r.Host(host).Plug(ctx, pairlab.ManagementNIC, i%2 == 1), pairlab.Sleep(ctx, 700*time.Millisecond))
			}
			return err
		},
		heal: cablePulled.heal,
	}
	clientsCut = Fault{
		Name: "clients-cut", Text: "%s loses clients and gateway, not carrier or volume",
		apply: func(_ context.Context, r *rig, host string) error {
			return r.passOnly(host, func([]byte) bool { return false })
		},
		heal: func(_ context.Context, r *rig, host string) error { return r.passOnly(host, nil) },
	}
	gatewayDown = Fault{
		Name: "gateway-down", Text: "gateway down for 10 s", lasts: 10 * time.Second,
		apply: func(_ context.Context, r *rig, host string) error {
			const headers = 42 // of Ethernet and ARP; IPv4 has its addresses within that, too
			return r.passOnly(host, func(f []byte) bool { return !bytes.Contains(f[:min(len(f), headers)], clientsIP[:]) })
		},
		heal: clientsCut.heal,
	}
	pcieFails = Fault{
		Name: "pcie-errors", Text: "uncorrected PCIe error on %s", reboots: true,
		apply: func(ctx context.Context, r *rig, host string) error { return r.Host(host).PCIeError(ctx) },
		heal: func(ctx context.Context, r *rig, host string) error {
			return errors.Join(r.Kill(host), r.Restart(ctx, host))
		},
	}
)
