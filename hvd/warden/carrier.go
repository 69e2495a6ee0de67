package warden

import (
	"context"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/duet-ft/duet/hvd/hostcfg"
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

// cutOff reports whether the VMs' bridge has no port with a carrier, but for their own taps.
func cutOff(context.Context, none) (bool, error) {
	ports, err := os.ReadDir(filepath.Join("/sys/class/net", hostcfg.Bridge, "brif"))
	return !slices.ContainsFunc(ports, func(port os.DirEntry) bool {
		if strings.HasPrefix(port.Name(), tapPrefix) {
			return false
		}
		state, _ := os.ReadFile(filepath.Join("/sys/class/net", port.Name(), "carrier")) // none if down
		return string(state) == "1\n"
	}), err
}

// CutOff reports whether the host's port to the clients is known to have no carrier.
func (c *Client) CutOff() bool {
	yes, err := ask(atOnce, c, callCutOff, none{})
	return yes && err == nil
}
