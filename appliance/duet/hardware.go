package main

import (
	"fmt"
	"io"

	"github.com/duet-ft/duet/hvd/api"
)

// showHardware prints a VM's network cards and its CD, and whether cloud-init is told anything.
func showHardware(w io.Writer, v api.VM) {
	if v.Boot != "" && v.Cmdline != "" {
		row(w, "note", "kernel arguments have no effect with firmware: the guest's boot loader has its own")
	}
	if v.NICs != nil { // an older host doesn't tell
		for i, n := range *v.NICs {
			card := n.MAC
			if n.VLAN != 0 {
				card += fmt.Sprint(", VLAN ", n.VLAN)
			}
			if n.MTU != 0 {
				card += fmt.Sprint(", MTU ", n.MTU)
			}
			if n.Disconnected {
				card += ", disconnected"
			}
			if len(*v.NICs) > 1 || card != v.MAC { // else the row of the MAC address says it all
				row(w, fmt.Sprint("network card ", i+1), "%s", card)
			}
		}
	}
	if v.CD != "" {
		row(w, "CD", "disk %s", v.CD)
	}
	if v.CloudInit {
		row(w, "cloud-init", "is given settings; duet vm set %s prints them", v.Name)
	}
}
