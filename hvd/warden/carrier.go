package warden

import (
	"context"
	"os"
	"path/filepath"

	"github.com/duet-ft/duet/hvd/hostcfg"
	"github.com/duet-ft/duet/hvd/internal/sensors"
)

// unplugged reports whether the direct cable's NIC has lost its carrier. It reads sysfs, since
// netlink reports that up to a second later.
func (w *Warden) unplugged(context.Context, none) (bool, error) {
	state, err := os.ReadFile(filepath.Join("/sys/class/net", direct(w.host.Load()), "carrier"))
	return string(state) == "0\n", err
}

// Unplugged reports whether the direct cable is known to have lost its carrier.
func (c *Client) Unplugged() bool {
	yes, err := ask(atOnce, c, callUnplugged, none{})
	return yes && err == nil
}

var thisHost = sensors.Host{Root: os.DirFS("/"), Bridge: hostcfg.Bridge}

func cutOff(context.Context, none) (bool, error) {
	up := thisHost.Uplink()
	if up.Name == "" { // a dead card may vanish from its bridge
		_, err := os.Stat(filepath.Join("/sys/class/net", hostcfg.Bridge))
		return true, err
	}
	return !up.Carrier, nil
}

func gatewaySilent(ctx context.Context, _ none) (bool, error) {
	gateway, answered := thisHost.Probe(ctx)
	return gateway != "" && !answered, nil
}

// GatewaySilent reports whether the default gateway leaves a probe unanswered for a second.
func (c *Client) GatewaySilent(ctx context.Context) bool {
	yes, err := ask(ctx, c, callGateway, none{})
	return yes && err == nil
}

// CutOff reports whether the host's port to the clients is known to have no carrier.
func (c *Client) CutOff() bool {
	yes, err := ask(atOnce, c, callCutOff, none{})
	return yes && err == nil
}
