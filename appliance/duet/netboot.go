package main

import (
	"context"
	"fmt"
	"io"
	"strings"

	"github.com/duet-ft/duet/hvd/api"
)

// invite lets new servers boot from the host, shows which do, or ends it.
func invite(ctx context.Context, e env) error {
	how := e.arg(0)
	var n api.Netboot
	var err error
	switch how {
	case "", "lan":
		n, err = e.client.Invite(ctx, how == "lan")
	case "show":
		n, err = e.client.Netboot(ctx)
	case "stop":
		n, err = e.client.Disinvite(ctx)
	default:
		return fmt.Errorf("%w: it is duet host invite [lan|show|stop]", errUsage)
	}
	if err != nil {
		return err
	}
	if e.json {
		return e.print(n)
	}
	if n.Until == nil {
		fmt.Fprintln(e.out, "no server can boot from this host now")
	} else {
		fmt.Fprintf(e.out, "until %s new servers can boot from this host over %s\n", n.Until.Local().Format("15:04"), api.OneLine(strings.Join(n.NICs, ", ")))
	}
	if how == "" || how == "lan" {
		fmt.Fprintln(e.out, "Switch the new server on and have its firmware boot from the network: UEFI, IPv4, by PXE or HTTP. When its screen shows\n"+
			"a pairing code, say it to this host: duet host pair CODE")
	}
	if len(n.Machines) == 0 {
		return nil
	}
	return table(e.out, func(w io.Writer) {
		fmt.Fprintln(w, "SERVER\tADDRESS\tBOOTS BY\tLOADED")
		for _, m := range n.Machines {
			fmt.Fprintf(w, "%s\t%s\t%s\t%d %%\n", api.OneLine(m.MAC), api.OneLine(m.Address), api.OneLine(m.By), m.Percent)
		}
	})
}
