package warden

import (
	"context"
	"os"
	"path/filepath"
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
